import { Reason } from '../../base/message/reason.ts'
import type { Session } from '../../sessions/session.ts'
import type { ClusterControl } from '../cluster/control.ts'
import { selectPage } from '../pages.ts'
import { notPossible } from '../http/problem.ts'
import type { AdminServices } from '../services.ts'

const tickMs = 50

/**
 * Sends clients to other nodes, to balance the load. Their sessions follow them when they connect there.
 * Disconnects clients with 0x9C and the address of another node. Those that connected first are first, so that a client
 * that comes back is not disconnected again by the next call.
 * @returns the number of disconnected clients
 * @throws AdminProblem when no other node accepts clients
 */
export async function drainClients(
  { sessions, clock }: Pick<AdminServices, 'sessions' | 'clock'>,
  control: Pick<ClusterControl, 'otherServers'>,
  { count, clientsPerSecond }: { count: number; clientsPerSecond: number },
): Promise<number> {
  serversOf(control)
  const order = {
    value: ({ connection }: Session) => connection!.connectNumber,
    id: () => '',
    where: ({ online, connection }: Session) => online && !connection?.listener.isProgram,
  }
  const page = { limit: count, cursor: undefined }
  const clients = selectPage(sessions.values(), page, order, ({ connection }) => connection!).items
  const startMs = clock.now()
  let next = 0
  let disconnected = 0
  return new Promise((resolve, reject) => {
    const tick = (): void => {
      const allowed = Math.floor(((clock.now() - startMs) / 1000) * clientsPerSecond)
      const servers = serversOf(control)
      for (; next < clients.length; next++) {
        const client = clients[next]!
        if (client.state !== 'connected') continue
        if (disconnected >= allowed) return
        client.close(Reason.useAnotherServer, 'balancing the load', {
          serverReference: servers[disconnected++ % servers.length],
        })
      }
      stop()
      resolve(disconnected)
    }
    const stop = clock.every(tickMs, () => {
      try {
        tick()
      } catch (error) {
        stop()
        reject(error instanceof Error ? error : new Error(String(error)))
      }
    })
  })
}

function serversOf(control: Pick<ClusterControl, 'otherServers'>): readonly (string | undefined)[] {
  const servers = control.otherServers()
  if (servers.length > 0) return servers
  throw notPossible('no other node is accepting clients')
}
