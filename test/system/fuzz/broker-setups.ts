import { Denied, type Hooks } from '../../../src/clients/connections/hooks.ts'
import { compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'
import type { PolicySet } from '../../../src/clients/access/authorization/authorization.ts'
import { defaultLimits, type Limits } from '../../../src/clients/limits/limits.ts'
import type { Rates } from '../../../src/clients/limits/rates/throttle.ts'

/** A configuration of a broker: limits, hooks, rules and rates. */
export interface BrokerSetup {
  readonly name: string
  readonly limits: Limits
  readonly hooks: Hooks
  /** Whether the hooks are asynchronous. */
  readonly later: boolean
  readonly policySet?: PolicySet
  readonly rates?: Rates
  /** Whether persistent data is stored on a disk. */
  readonly disk?: true
}

/** All sessions and wills expire within this time after their clients have disconnected. */
export const lifetimeMs = 11_000

const quick: Limits = {
  ...defaultLimits,
  packetBytes: 100_000,
  connectSeconds: 3,
  hookSeconds: 2,
  stallSeconds: 5,
  keepAliveSeconds: 20,
  sessionExpirySeconds: 8,
  sysSeconds: 0,
}

const tight: Limits = {
  ...quick,
  packetBytes: 2000,
  packetBytesBeforeConnect: 500,
  clientIdBytes: 30,
  userProperties: 3,
  userPropertyBytes: 40,
  subscriptionsPerSession: 4,
  topicAliases: 2,
  receiveMaximum: 3,
  inflightMessages: 2,
  queueMessages: 4,
  queueBytes: 1500,
  queueBytesTotal: 4000,
  unsentBytes: 300,
  retainedMessages: 3,
  retainedBytes: 600,
}

/** Hooks that refuse some users, topics and filters, and accept any authentication method in two steps. */
const refusingHooks: Hooks = {
  authenticate: ({ username }) => username !== '',
  authorizePublish(_client, { topic, will }) {
    if (topic.length === 1 && will) throw new Denied()
    return !topic.startsWith('x')
  },
  authorizeSubscribe: (_client, { filter }) => !filter.startsWith('x'),
  exchange(_client, { step, data }) {
    if (data?.length === 1) throw new Denied()
    return { done: step !== 'connect', data: Uint8Array.of(1, 2) }
  },
}

/** The same, but asynchronous, and sometimes without an answer. */
const slowly: Hooks = {
  authenticate: (client) =>
    client.id === 'n' ? new Promise(() => {}) : Promise.resolve(refusingHooks.authenticate!(client, undefined)),
  authorizePublish: async (client, request) => refusingHooks.authorizePublish!(client, request),
  authorizeSubscribe: async (client, request) => refusingHooks.authorizeSubscribe!(client, request),
  exchange: async (client, step) => refusingHooks.exchange!(client, step),
}

const deny = (action: Rule['actions'][number], topic: string): Rule => {
  return { effect: 'deny', who: { everybody: true }, actions: [action], topics: [topic] }
}
/** Topics that no client may receive, publish or retain. */
export const forbidden = { receive: ['t/2', 'r/1/x'], publish: ['al/2', 'job/5'], retain: ['r/2', '$r'] } as const

const rules: readonly Rule[] = [
  {
    ...deny('publish', '#'),
    effect: 'allow',
    actions: ['publish', 'subscribe', 'receive', 'retain', 'will', 'shared'],
  },
  ...Object.entries(forbidden).flatMap(([action, topics]) => topics.map((topic) => deny(action as 'publish', topic))),
  deny('will', 'w'),
  deny('shared', 'r/#'),
  deny('subscribe', '+/1'),
]

/** Burst and rate per second of each connection. */
export const allowance = { burst: 3, perSecond: 2 } as const

export const brokerSetups: readonly BrokerSetup[] = [
  { name: 'plain', limits: quick, hooks: {}, later: false },
  { name: 'tight', limits: tight, hooks: {}, later: false },
  { name: 'with hooks', limits: quick, hooks: refusingHooks, later: false },
  { name: 'tight, with hooks that answer later', limits: tight, hooks: slowly, later: true },
  {
    name: 'with rules',
    limits: quick,
    hooks: {},
    later: false,
    policySet: { policies: [compileRules(rules)], named: (user) => ({ user }) },
  },
  {
    name: 'with rates',
    limits: quick,
    hooks: {},
    later: false,
    rates: { client: { messages: allowance }, user: {}, over: 'refuse' },
  },
  { name: 'on a disk', limits: quick, hooks: {}, later: false, disk: true },
]
