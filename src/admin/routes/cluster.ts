import { clusterContract, type LeftBehind } from '../../api/cluster.ts'
import { healthContract } from '../../api/health.ts'
import { ControlError, type ClusterControl } from '../control.ts'
import { AdminProblem } from '../problem.ts'
import { bind, type Route } from '../route.ts'

/** For load balancers and orchestrators: these paths need no token. */
export function healthRoutes(control: ClusterControl): readonly Route[] {
  const ready = () => {
    const { state } = control.status()
    if (state === 'serving') return { ready: true, state }
    throw new AdminProblem(503, 'not-ready', `the node is ${state}`, {}, { ready: false, state })
  }
  return bind(healthContract, { ready, readyz: ready, live: () => ({ live: true as const }) })
}

/** Nodes of the cluster, and what can be done with them. @param hosted addresses of the queues and streams here */
export function clusterRoutes(control: ClusterControl, hosted: () => string[] = () => []): readonly Route[] {
  const staying = (): { sources?: string[] } => (hosted().length > 0 ? { sources: hosted() } : {})
  return bind(clusterContract, {
    status: () => control.status(),
    routes: async ({ query }) => {
      const tables = control.routes()
      return query.verify === undefined ? { tables } : { tables, verified: await control.verify() }
    },
    leave: async ({ body }) => {
      const lost = control.leftBehind()
      const why = [lossText(lost), destinationsText(hosted())].filter(Boolean).join('. ')
      if (why !== '' && !body.force) throw new ControlError('would-lose', why)
      await control.leave()
      return { left: true, lost, ...staying() }
    },
    drain: async ({ body }) => ({ ...(await control.drain(body.clientsPerSecond)), ...staying() }),
    evict: ({ body }) => ({ node: body.node, lost: control.evict(body.node) }),
  })
}

/** Describes what a leave would lose; empty for nothing. */
function lossText({ sessions, messages, waiting }: LeftBehind): string {
  const served = `${sessions} sessions with ${messages} messages are on this node and would not be available`
  const queues = waiting.map(
    ({ node, messages }) => `${messages} messages for ${node} are stored here and might not be delivered`,
  )
  const losses = [...(sessions > 0 ? [served] : []), ...queues]
  return losses.length === 0 ? '' : `${losses.join('; ')}; to move them first, use drain`
}

function destinationsText(addresses: readonly string[]): string {
  if (addresses.length === 0) return ''
  const names = addresses.slice(0, 10).join(', ') + (addresses.length > 10 ? ', …' : '')
  return `${names}: stored on this node, and would not be available; first give each another node (godwit queues add NAME --node OTHER, or streams add), or delete it`
}
