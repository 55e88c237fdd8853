import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { ErrorCode } from '../../../src/admin/api/error-codes.ts'
import type { Impact } from '../../../src/admin/api/impact.ts'
import { api, type ApiCall, type ApiRoute, httpRequestOf } from '../../../src/admin/api/index.ts'
import { sum } from '../../../src/admin/api/units.ts'
import { localCalls, unlessMissing } from '../../../src/admin/http/requests.ts'
import { AdminProblem } from '../../../src/admin/http/problem.ts'
import { hashInProcess } from '../../cli/started.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { meterSettings } from '../../fleet/desired/kit.ts'
import { amqpOf } from '../../protocols/amqp/support/client.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { Authority } from '../../support/authority.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { receiver } from '../../support/http-outputs.ts'
import { eventually } from '../../support/stored-outputs.ts'
import { nodeWithTransaction } from '../open-transaction.ts'
import { operatedNode } from '../operated.ts'
import { SimOperator } from '../sim-operator.ts'
import { type Site, siteWith } from './kit.ts'

/** A state in which a request affects some things and leaves others. */
interface Situation<Input> {
  readonly call: ApiCall
  readonly input: Input
  /** The counts above 0. */
  readonly impact: Impact
  /** Measures without the preview. The action must lower each figure by its count in `impact`. */
  readonly measure: () => Promise<Impact>
}

export interface Case {
  readonly route: ApiRoute
  readonly prepare: () => Promise<Situation<object>>
}

function on<Input extends object>(route: ApiRoute<Input>, prepare: () => Promise<Situation<NoInfer<Input>>>): Case {
  return { route, prepare }
}

const lengthOf = async (page: Promise<{ readonly items: readonly unknown[] }>): Promise<number> =>
  (await page).items.length

async function destination(kind: 'queues' | 'streams', partitions = 1) {
  const { call, send } = await siteWith()
  const name = 'log'
  await call(api[kind].set as typeof api.queues.set, { name, filter: 'log/#', partitions })
  await send('log/%n', 5)
  const measure = async () => ({ messages: (await unlessMissing(call(api[kind].show, { name })))?.messages ?? 0 })
  return { call, name, measure }
}

async function consumerGroup() {
  const { call, name } = await destination('streams')
  await call(api.streams.resetGroup, { name, group: 'audit', to: 1 })
  const groups = async () => (await call(api.streams.groups, { name })).items
  return { call, input: { name, group: 'audit' }, groups }
}

/** The stored output `hook` has sent two messages, and is paused with three more. */
async function pausedOutput() {
  const site = await siteWith({ connectors: { hook: { to: (await receiver()).url } } })
  const { call, send, stored, outputs } = site
  await stored.create('hook', { connector: 'hook', filter: 't', body: 'text' })
  await send('t', 2)
  await eventually(() => outputs.get('hook')).toMatchObject({ offset: 2 })
  await call(api.outputs.pause, { name: 'hook' })
  await send('t', 3)
  return { ...site, lag: async () => (await outputs.get('hook'))?.lagMessages ?? 0 }
}

async function retained() {
  const { call, send } = await siteWith()
  await Promise.all([send('lamps/%n', 3, true), send('doors/%n', 2, true)])
  return { call, measure: async () => ({ retainedMessages: await lengthOf(call(api.retained.list, {})) }) }
}

async function delayed() {
  const { call, send } = await siteWith()
  await Promise.all([send('$delayed/3600/lamps', 3), send('$delayed/3600/doors', 2)])
  const [{ id }] = (await call(api.delayed.list, {})).items as unknown as [{ id: number }]
  return { call, id, measure: async () => ({ delayedMessages: await lengthOf(call(api.delayed.list, {})) }) }
}

/** The deleted sessions `a` and `b` have left two dead letters each. `c` can take them. */
async function letters() {
  const { call, send, sleeper } = await siteWith({ deadLetters: { filters: ['jobs'] } })
  await Promise.all([sleeper('a'), sleeper('b')])
  await send('jobs', 2)
  await call(api.sessions.deleteAll, { client: '*' })
  await sleeper('c')
  const count = (): Promise<number> => lengthOf(call(api.deadLetters.list, {}))
  await eventually(count).toBe(4)
  const [{ id }] = (await call(api.deadLetters.list, {})).items as unknown as [{ id: number }]
  return { call, id, count, measure: async () => ({ deadLetters: await count() }) }
}

async function sessionFigures(call: ApiCall) {
  const { items } = await call(api.sessions.list, {})
  return {
    sessions: items.length,
    clients: items.filter(({ state }) => state === 'online').length,
    queuedMessages: sum(items, ({ queued, inflight }) => queued + inflight),
  }
}

/** `lamp-1` and `door-1` are offline with three messages each. `lamp-2` and `door-2` are connected. */
async function sessions() {
  const { call, send, sleeper, connect } = await siteWith()
  await Promise.all([sleeper('lamp-1'), sleeper('door-1'), connect('lamp-2'), connect('door-2')])
  await send('jobs', 3)
  return { call, measure: () => sessionFigures(call) }
}

async function sessionQueue() {
  const { call, measure } = await sessions()
  const messages = async () => ({ messages: (await measure()).queuedMessages })
  return { call, input: { id: 'lamp-1' }, impact: { messages: 3 }, measure: messages }
}

/** Ann is offline with two messages. Bob and Cat are in the group `staff`. */
async function users() {
  hashInProcess()
  const site = await siteWith({ auth: { stored: true } })
  const { call, send, sleeper } = site
  const { password } = await call(api.access.addUser, { name: 'ann' })
  for (const name of ['bob', 'cat']) await call(api.access.addUser, { name, groups: ['staff'] })
  await sleeper('lamp', { username: 'ann', password: password! })
  await send('jobs', 2)
  const list = async () => (await call(api.access.users, {})).items
  const measure = async () => ({
    users: (await list()).length,
    queuedMessages: (await sessionFigures(call)).queuedMessages,
  })
  return { ...site, list, measure, login: { username: 'ann', password: password! } }
}

async function attributeCount({ call }: Pick<Site, 'call'>): Promise<Impact> {
  return { attributes: sum((await call(api.devices.list, {})).items, (one) => Object.keys(one.attributes).length) }
}

/** A node of `godwit start`, whose users file has lost Bob and Cat. */
async function editedUsersFile() {
  const { ask, write } = await operatedNode()
  const call: ApiCall = async (route, input) => {
    const { target, body } = httpRequestOf(route, input)
    const { status, text } = await ask(route.method, target, body)
    const answer = JSON.parse(text) as { error: ErrorCode; detail: string }
    if (status !== 200) throw new AdminProblem(status, answer.error, answer.detail)
    return answer as never
  }
  const [file, password] = [join(temporaryFolder(), 'users.yaml'), await quickHash('secret')]
  const save = (...names: string[]): void =>
    writeFileSync(file, JSON.stringify({ users: Object.fromEntries(names.map((name) => [name, { password }])) }), {
      mode: 0o600,
    })
  save('ann', 'bob', 'cat')
  write(`auth: { users: '${file}' }`)
  await call(api.config.reload, {})
  save('ann')
  return call
}

async function desiredValues() {
  const { call } = await siteWith({ devices: meterSettings })
  const { id } = await call(api.desired.set, { to: { all: true }, values: { interval: 300 } })
  const measure = async () => ({ desiredValues: await lengthOf(call(api.desired.list, {})) })
  return { call, id, impact: { desiredValues: 1 }, measure }
}

async function exchanges() {
  const { change: call } = new SimOperator('a', () => new TestCluster(['a'], { withBroker: amqpOf }))
  const binding = { exchange: 'amq.topic', destination: 'orders', destinationType: 'exchange' } as const
  await call(api.exchanges.add, { name: 'orders', type: 'topic' })
  for (const routingKey of ['a', 'b']) await call(api.bindings.add, { ...binding, routingKey })
  const measure = async () => ({
    exchanges: await lengthOf(call(api.exchanges.list, {})),
    bindings: await lengthOf(call(api.bindings.list, {})),
  })
  return { call, binding, measure }
}

/** The operator uses node `a`. One node has an offline session. What the action reports as given up lowers the figure. */
function cluster(names: readonly string[], holder: string) {
  const operator = new SimOperator('a', () => new TestCluster([...names]))
  operator.cluster.persistentSubscriber(holder, 'keeper', 'demo/#').disconnect()
  operator.cluster.run(60_000)
  let givenUp = 0
  const call: ApiCall = async (route, input) => {
    const answer = await operator.change(route, input)
    givenUp += (answer as { givenUp?: unknown[] }).givenUp?.length ?? 0
    return answer
  }
  const measure = () => Promise.resolve({ inventoryItems: -givenUp })
  return { operator, call, impact: { inventoryItems: 1 }, measure }
}

export const cases: readonly Case[] = [
  ...(['queues', 'streams'] as const).flatMap((kind) => [
    on(api[kind].delete, async () => {
      const { name, ...rest } = await destination(kind, 2)
      return { ...rest, input: { name }, impact: { messages: 5 } }
    }),
    on(api[kind].set as typeof api.queues.set, async () => {
      const { name, ...rest } = await destination(kind)
      const limits = { maxMessages: 2, ...(kind === 'queues' && { overflow: 'drop-oldest' as const }) }
      return { ...rest, input: { name, filter: 'log/#', ...limits, deleteMessages: true }, impact: { messages: 3 } }
    }),
  ]),
  on(api.queues.purge, async () => {
    const { name, ...rest } = await destination('queues', 2)
    return { ...rest, input: { name }, impact: { messages: 5 } }
  }),
  on(api.streams.trim, async () => {
    const { name, ...rest } = await destination('streams')
    return { ...rest, input: { name, before: 2 }, impact: { messages: 2 } }
  }),
  on(api.streams.resetGroup, async () => {
    const { call, input, groups } = await consumerGroup()
    const measure = async () => ({ skippedMessages: (await groups())[0]!.lag })
    return { call, input: { ...input, to: 4 }, impact: { skippedMessages: 3 }, measure }
  }),
  on(api.streams.deleteGroup, async () => {
    const { groups, ...rest } = await consumerGroup()
    const measure = async () => ({
      consumerGroups: (await groups()).length,
      unreadMessages: (await groups())[0]?.lag ?? 0,
    })
    return { ...rest, impact: { consumerGroups: 1, unreadMessages: 4 }, measure }
  }),
  on(api.outputs.rewind, async () => {
    const { call, lag } = await pausedOutput()
    const measure = async () => ({ skippedMessages: await lag() })
    return { call, input: { name: 'hook', to: 4 }, impact: { skippedMessages: 2 }, measure }
  }),
  on(api.outputs.delete, async () => {
    const { call, stored, lag } = await pausedOutput()
    await stored.remove('hook')
    return { call, input: { name: 'hook' }, impact: { messages: 3 }, measure: async () => ({ messages: await lag() }) }
  }),
  on(api.storedOutputs.remove, async () => {
    const { call, lag } = await pausedOutput()
    const measure = async () => ({ outputs: await lengthOf(call(api.storedOutputs.list, {})), messages: await lag() })
    return { call, input: { name: 'hook' }, impact: { outputs: 1 }, measure }
  }),

  on(api.retained.delete, async () => ({
    ...(await retained()),
    input: { topic: 'lamps/1' },
    impact: { retainedMessages: 1 },
  })),
  on(api.retained.deleteAll, async () => ({
    ...(await retained()),
    input: { filter: 'lamps/#' },
    impact: { retainedMessages: 3 },
  })),
  on(api.delayed.delete, async () => {
    const { id, ...rest } = await delayed()
    return { ...rest, input: { id }, impact: { delayedMessages: 1 } }
  }),
  on(api.delayed.deleteAll, async () => ({
    ...(await delayed()),
    input: { filter: 'lamps' },
    impact: { delayedMessages: 3 },
  })),
  on(api.deadLetters.delete, async () => {
    const { id, ...rest } = await letters()
    return { ...rest, input: { id }, impact: { deadLetters: 1 } }
  }),
  on(api.deadLetters.deleteAll, async () => ({
    ...(await letters()),
    input: { client: 'a' },
    impact: { deadLetters: 2 },
  })),
  on(api.deadLetters.replayAll, async () => {
    const { call, count } = await letters()
    const measure = async () => ({ replayedLetters: await count() })
    return { call, input: { client: 'a', toClient: 'c' }, impact: { replayedLetters: 2 }, measure }
  }),

  ...[api.sessions.delete, api.sessions.deleteByPath].map((route) =>
    on(route, async () => ({
      ...(await sessions()),
      input: { id: 'lamp-1' },
      impact: { sessions: 1, queuedMessages: 3 },
    })),
  ),
  ...[api.sessions.disconnect, api.sessions.disconnectByPath].map((route) =>
    on(route, async () => ({ ...(await sessions()), input: { id: 'lamp-2' }, impact: { clients: 1 } })),
  ),
  on(api.sessions.deleteAll, async () => ({
    ...(await sessions()),
    input: { client: 'lamp-*' },
    impact: { sessions: 2, queuedMessages: 3, clients: 1 },
  })),
  on(api.sessions.disconnectAll, async () => ({
    ...(await sessions()),
    input: { client: '*' },
    impact: { clients: 2 },
  })),
  on(api.sessionQueue.purge, sessionQueue),
  on(api.sessionQueue.purgeByPath, sessionQueue),
  on(api.bans.add, async () => {
    const { call, connect } = await siteWith()
    for (const client of await Promise.all([connect('lamp'), connect('lamp-2')]))
      await client.publishAsync('$delayed/3600/a', 'x', { qos: 1 })
    const measure = async () => ({
      ...(await sessionFigures(call)),
      delayedMessages: await lengthOf(call(api.delayed.list, {})),
    })
    return { call, input: { client: 'lamp' }, impact: { clients: 1, delayedMessages: 1 }, measure }
  }),
  on(api.bans.delete, async () => {
    const { call } = await siteWith()
    for (const ban of [{ user: 'a' }, { user: 'a', client: 'b' }, { user: 'c' }]) await call(api.bans.add, ban)
    const measure = async () => ({ bans: await lengthOf(call(api.bans.list, {})) })
    return { call, input: { user: 'a' }, impact: { bans: 2 }, measure }
  }),

  on(api.access.deleteUser, async () => ({
    ...(await users()),
    input: { name: 'ann' },
    impact: { users: 1, queuedMessages: 2 },
  })),
  on(api.access.apply, async () => ({
    ...(await users()),
    input: { users: [{ name: 'ann' }, { name: 'bob' }] },
    impact: { users: 2, queuedMessages: 2 },
  })),
  on(api.access.deleteGroup, async () => {
    const { call, list } = await users()
    const measure = async () => ({ members: (await list()).filter(({ groups }) => groups.includes('staff')).length })
    return { call, input: { name: 'staff' }, impact: { members: 2 }, measure }
  }),
  on(api.access.deleteRule, async () => {
    const permissions = [{ effect: 'allow', who: 'everybody', actions: ['publish'], topics: ['c'] }]
    const { call, connect } = await siteWith({ auth: { stored: true }, permissions })
    const allow = (topic: string) =>
      call(api.access.addRule, { effect: 'allow', who: { anonymous: true }, actions: ['read'], topics: [topic] })
    const [{ id }] = [await allow('a'), await allow('b')]
    await (await connect('lamp')).subscribeAsync(['a', 'b'])
    const receives = async (topic: string): Promise<boolean> =>
      (await call(api.diagnostics.why, { client: 'lamp', topic })).checks.every(({ result }) => result !== 'no')
    const measure = async () => ({
      rules: await lengthOf(call(api.access.rules, {})),
      subscriptions: Number(await receives('a')) + Number(await receives('b')),
    })
    return { call, input: { id }, impact: { rules: 1, subscriptions: 1 }, measure }
  }),
  on(api.access.importUsers, async () => {
    const { call, connect, login } = await users()
    await connect('fan', login)
    await call(api.access.importUsers, { attributes: [{ name: 'ann', values: { site: 'north', floor: '1' } }] })
    const input = { attributes: [{ name: 'ann', values: { site: null } }] }
    return { call, input, impact: { attributes: 2 }, measure: () => attributeCount({ call }) }
  }),
  on(api.tokens.delete, async () => {
    const { call } = await siteWith()
    for (const name of ['a', 'b']) await call(api.tokens.add, { name, scope: 'read' })
    const measure = async () => ({ tokens: await lengthOf(call(api.tokens.list, {})) })
    return { call, input: { name: 'a' }, impact: { tokens: 1 }, measure }
  }),
  on(api.config.reload, async () => {
    const call = await editedUsersFile()
    const measure = async () => ({ users: await lengthOf(call(api.access.users, {})) })
    return { call, input: {}, impact: { users: 2 }, measure }
  }),
  on(api.config.deleteMissingUsers, async () => {
    const call = await editedUsersFile()
    await call(api.config.reload, {})
    const measure = async () => ({ users: (await call(api.config.deleteMissingUsers, { dryRun: true })).users })
    return { call, input: { name: 'bob' }, impact: { users: 1 }, measure }
  }),

  on(api.devices.delete, async () => {
    const { call } = await sessions()
    const measure = async () => ({ devices: await lengthOf(call(api.devices.list, {})) })
    return { call, input: { id: 'lamp-1' }, impact: { devices: 1 }, measure }
  }),
  on(api.devices.set, async () => {
    const { call } = await sessions()
    await call(api.devices.set, { id: 'lamp-1', attributes: { site: 'north', floor: '1' } })
    const input = { id: 'lamp-1', attributes: { site: null, floor: '1', room: null } }
    return { call, input, impact: { attributes: 1 }, measure: () => attributeCount({ call }) }
  }),
  on(api.devices.revoke, async () => {
    const [authority, files] = [await Authority.make('Fleet'), new AuthFiles()]
    const [server, meter] = [await authority.issue('CN=server'), await authority.issue('CN=meter')]
    for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
      files.write(name, pem)
    const listeners = [
      { url: 'tls://127.0.0.1:0', tls: { cert: 'cert', key: 'key', ca: 'ca', requestCert: 'optional' } },
    ]
    const { call, connect } = await siteWith({ listeners, auth: { certificate: { user: 'cn' } } }, files)
    await connect('meter', { ca: authority.cert.pem, cert: meter.cert.pem, key: meter.key.pem })
    const measure = async () => ({ certificates: -(await lengthOf(call(api.bans.list, {}))) })
    return { call, input: { id: 'meter' }, impact: { certificates: 1 }, measure }
  }),
  on(api.commands.cancel, async () => {
    const { call } = await sessions()
    const { id } = await call(api.commands.send, { to: { id: '*-1' }, topic: 'set/%c', payload: 'off' })
    const measure = async () => ({ recipients: (await call(api.commands.show, { id })).statuses.waiting })
    return { call, input: { id }, impact: { recipients: 2 }, measure }
  }),
  on(api.desired.delete, async () => {
    const { id, ...rest } = await desiredValues()
    return { ...rest, input: { id: id! } }
  }),
  on(api.desired.unset, async () => ({ ...(await desiredValues()), input: { to: { all: true as const } } })),

  on(api.exchanges.delete, async () => ({
    ...(await exchanges()),
    input: { name: 'orders' },
    impact: { exchanges: 1, bindings: 2 },
  })),
  on(api.bindings.delete, async () => {
    const { binding, ...rest } = await exchanges()
    return { ...rest, input: { ...binding, routingKey: 'a' }, impact: { bindings: 1 } }
  }),
  on(api.kafkaTransactions.abort, async () => {
    const { broker } = await nodeWithTransaction('copy')
    const call = localCalls(() => broker.node.api)
    const measure = async () => ({ transactions: await lengthOf(call(api.kafkaTransactions.list, {})) })
    return { call, input: { id: 'copy' }, impact: { transactions: 1 }, measure }
  }),
  on(api.cluster.evict, () => {
    const { operator, ...rest } = cluster(['a', 'b', 'c'], 'c')
    operator.cluster.crash('c')
    operator.cluster.until(() => operator.cluster.node('a').membership.state('c') === 'dead')
    expect(operator.cluster.node('a').membership.state('b')).toBe('alive')
    return Promise.resolve({ ...rest, input: { node: 'c' } })
  }),
  on(api.cluster.leave, () => Promise.resolve({ ...cluster(['a'], 'a'), input: { force: true } })),
]
