import type { Config } from '../../../src/node/config/config.ts'
import { actions } from '../../../src/clients/access/rules/rules.ts'
import { parseConfig } from '../../cluster/support/node.ts'
import type { SimulationRandom } from '../random.ts'

/** With these draws, a stand-in would discard messages if it simply used the configuration of the node that runs it. */
const riskyDraws = [
  'output of one node',
  'rule that one node lacks',
  'jobs beside a listener with its own log-in',
] as const
export type RiskyDraw = (typeof riskyDraws)[number]

/** How a client logs in. */
export interface ClientLogIn {
  readonly username: string
  /** The name of a listener with its own log-in; undefined: the general one. */
  readonly authName: string | undefined
}

export interface DrawnConfiguration {
  readonly configOf: (node: string) => Config
  /** Undefined: clients need not log in. */
  readonly logInOf: (clientId: string) => ClientLogIn | undefined
  /** Device z publishes delayed messages. */
  readonly hasJobs: boolean
  /** The output `out` gets all messages. */
  readonly hasOutput: boolean
  /** No client may publish to `forbidden`. */
  readonly hasRules: boolean
}

const devices = ['x', 'y', 'z']
const password = `$6$${Buffer.alloc(12).toString('base64')}$${Buffer.alloc(64).toString('base64')}`

/** Draws the configuration files of all nodes, for the devices of `Deployment`. */
export function drawConfiguration(
  random: SimulationRandom,
  nodes: readonly string[],
  risky: readonly RiskyDraw[] = riskyDraws,
): DrawnConfiguration {
  const risk = risky.length > 0 && nodes.length > 1 && random.chance(0.5) ? random.pick(risky) : undefined
  const oddNode = random.pick(nodes)
  const lacksRule = risk === 'rule that one node lacks'
  const hasGeneralJobs = risk === 'jobs beside a listener with its own log-in'
  const hasUsers = lacksRule || hasGeneralJobs || random.chance(0.85)
  const hasRules = lacksRule || (hasUsers && random.chance(0.7))
  const hasJobs = lacksRule || hasGeneralJobs || random.chance(0.6)
  const hasOutput = risk === 'output of one node' || random.chance(0.6)
  const hasOwnLogIn = hasGeneralJobs || (hasUsers && random.chance(0.5))
  const onOwnListener = devices.filter(
    (id) => hasOwnLogIn && (id === 'z' && hasJobs ? !hasGeneralJobs : random.chance(0.5)),
  )
  const general = [...devices.filter((id) => !onOwnListener.includes(id)), 'reader']
  const files = {
    '/users.yaml': `users:\n${general.map((user) => `  ${user}: { password: '${password}', groups: [plant] }\n`).join('')}`,
    '/passwd': [...onOwnListener, 'spare'].map((user) => `${user}:${password}\n`).join(''),
  }
  const ownListener = { url: 'tcp://127.0.0.1:1884', name: 'own', auth: { mosquitto: { password_file: '/passwd' } } }
  const common = {
    replica: 'postgres://godwit@127.0.0.1:1/godwit',
    listeners: [{ url: 'tcp://127.0.0.1:1883' }, ...(hasOwnLogIn ? [ownListener] : [])],
    ...(hasUsers && { auth: { users: '/users.yaml', stored: random.chance(0.5) } }),
    limits: { sysSeconds: 0, inflightMessages: random.pick([undefined, 5, 100]) },
    queues: { q: { filter: 't/#', ackSeconds: 2, maxDeliveries: 1000 } },
    streams: { s: { filter: 't/#' } },
    devices: { silentAfter: random.pick(['10s', '24h']) },
    presence: random.chance(0.3),
  }
  const valuesOf = (node: string): object => ({
    ...common,
    ...(hasRules && { permissions: rulesOf(lacksRule && node === oddNode ? ['x', 'y'] : devices) }),
    ...(hasOutput &&
      (risk !== 'output of one node' || node === oddNode) && {
        outputs: { out: { filter: 't/#', to: 'http://127.0.0.1:1/' } },
      }),
  })
  const configs = new Map(nodes.map((node) => [node, parseConfig(valuesOf(node), files)]))
  const logInOf = (id: string): ClientLogIn => ({
    username: devices.includes(id) ? id : 'reader',
    authName: onOwnListener.includes(id) ? ownListener.name : undefined,
  })
  return {
    configOf: (node) => configs.get(node)!,
    logInOf: hasUsers ? logInOf : () => undefined,
    hasJobs,
    hasOutput,
    hasRules,
  }
}

function rulesOf(publishers: readonly string[]): object[] {
  const reading = actions.filter((action) => action !== 'publish')
  return [
    { effect: 'allow', who: { users: publishers }, actions: ['publish'], topics: ['t/%u'] },
    {
      effect: 'allow',
      who: { users: devices, groups: ['plant'] },
      actions: reading,
      topics: ['t/#', '$queue/q', '$stream/s'],
    },
  ]
}
