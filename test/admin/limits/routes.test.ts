import { expect, test } from 'vitest'
import * as contracts from '../../../src/admin/api/contracts.ts'
import { api, type ApiRoute } from '../../../src/admin/api/index.ts'
import { paths, type RouteAddress } from '../../../src/admin/api/paths.ts'
import type { RouteSpec } from '../../../src/admin/api/route.ts'
import { includes } from '../../../src/admin/api/scopes.ts'
import { customerNode } from './kit.ts'

// Each route is in exactly one of these tables. A new route belongs in `denied`, unless its contract says how it is limited.

const needingNoToken = { health: 'ready readyz live', logIn: 'create methods', openApi: 'read' }

const denied = {
  access:
    'users addUser updateUser deleteUser importUsers exportUsers removedUsers authentication groups updateGroup deleteGroup rules addRule deleteRule test apply preview',
  bans: 'list add delete loops',
  bindings: 'list add delete',
  cluster: 'status routes inventory leave drain moveClients evict',
  config: 'show reload apply deleteMissingUsers',
  deadLetters: 'list counts show delete publish replayAll deleteAll',
  declaredQueues: 'add',
  delayed: 'list show delete deleteAll',
  desired: 'resume',
  devices: 'delete revoke',
  diagnostics: 'why whyPublisher accounting clientAccounting slow status top',
  events: 'list',
  exchanges: 'list add delete route',
  history: 'read nodes',
  kafkaTransactions: 'list abort',
  live: 'feed sample',
  logLevel: 'show set',
  messages: 'publish',
  metrics: 'read',
  outputs: 'list show pause resume rewind rewindEffect delete add test preview why',
  partitions: 'rebalance',
  queues: 'list show set delete add peek purge',
  replica: 'status rebuild',
  retained: 'get set delete list deleteAll',
  sessionQueue: 'showByPath addByPath purgeByPath show add purge',
  sessions: 'list showByPath disconnectByPath deleteByPath show disconnect delete disconnectAll deleteAll drain',
  stats: 'tenants refusals',
  storedOutputs: 'connectors list show nodes samples create update remove propose preview checkTable createTable',
  streams: 'list show set delete add peek groups resetGroup rewindGroup deleteGroup trim replay',
  subscriptions: 'list match',
  tokens: 'list add delete',
  topics: 'list search recent stored',
  traces: 'start read',
  userCsv: 'read import',
}

interface Made {
  /** The IDs of what acme has sent and set, and of what the operator has for all devices. */
  readonly command: string
  readonly change: string
  readonly sharedCommand: string
  readonly sharedChange: string
}

const command = { to: { all: true }, topic: 'set/%u', payload: 'off' } as const
const ownDevices = { total: 2, items: [{ id: 'acme-1' }, { id: 'acme-2' }] }

/** The request and the response of each route that a limited token may use. They run in this order. */
const allowed = (made: Made): Record<string, [input: object, answer: object]> => ({
  'logIn.show': [{}, { scope: 'operate', limit: { where: 'customer=acme' } }],
  'logIn.code': [{}, {}],
  'logIn.delete': [{}, {}],
  'devices.list': [{}, ownDevices],
  'devices.summary': [{ by: 'customer' }, { total: 2, by: [{ value: 'acme', total: 2 }], otherValues: 0 }],
  'devices.show': [{ id: 'acme-1' }, { id: 'acme-1' }],
  'devices.set': [{ id: 'acme-1', attributes: { room: '7' } }, { attributes: { room: '7' } }],
  'commands.list': [{}, { total: 2, items: [{ id: made.command }, { id: made.sharedCommand, total: 2 }] }],
  'commands.show': [{ id: made.sharedCommand }, { total: 2, statuses: { waiting: 2 }, reasons: { offline: 2 } }],
  'commands.devices': [{ id: made.sharedCommand }, ownDevices],
  'commands.ofDevice': [{ id: 'acme-1' }, { items: [{ command: { total: 2 } }, { command: { total: 2 } }] }],
  'commands.preview': [command, { total: 2, example: { id: 'acme-1' } }],
  'commands.send': [
    { ...command, wait: 0 },
    { total: 2, devices: ownDevices.items },
  ],
  'commands.pause': [{ id: made.command }, { paused: true }],
  'commands.resume': [{ id: made.command }, { paused: false }],
  'commands.cancel': [{ id: made.command }, { finished: true }],
  'desired.settings': [{}, { attributes: ['interval'] }],
  'desired.list': [{}, { total: 2, items: [{ id: made.change }, { id: made.sharedChange }] }],
  'desired.show': [{ id: made.sharedChange }, { counts: { total: 1 }, readOnly: true }],
  'desired.resumeChange': [{ id: made.change }, {}],
  'desired.delete': [{ id: made.change }, { removed: [{ id: made.change }] }],
  'desired.set': [
    { to: { group: 'north' }, values: { interval: 5 } },
    { total: 1, drifted: 1 },
  ],
  'desired.unset': [{ to: { group: 'north' } }, { removed: [{ values: { interval: '5' } }] }],
})

function namesIn(table: Record<string, string>): string[] {
  return Object.entries(table).flatMap(([group, names]) => names.split(' ').map((name) => `${group}.${name}`))
}

function byName<Route>(groups: Record<string, object>): Map<string, Route> {
  return new Map(
    Object.entries(groups).flatMap(([group, routes]) =>
      Object.entries(routes).map(([name, route]) => [`${group}.${name}`, route as Route] as const),
    ),
  )
}

const addresses = byName<ApiRoute>(paths)
const specs = byName<RouteAddress & RouteSpec>(contracts)
const allowedNames = Object.keys(allowed({ command: '', change: '', sharedCommand: '', sharedChange: '' }))

test('the tables list each route, and agree with its contract', () => {
  expect([...namesIn(needingNoToken), ...namesIn(denied), ...allowedNames].sort()).toEqual([...addresses.keys()].sort())
  const namesWith = (holds: (spec: RouteSpec) => boolean) =>
    new Set([...specs].flatMap(([name, spec]) => (holds(spec) ? name : [])))
  expect(namesWith(({ limited }) => limited !== undefined)).toEqual(new Set(allowedNames))
  expect(namesWith(({ scope }) => scope === 'public')).toEqual(
    new Set(namesIn(needingNoToken)).difference(new Set(['openApi.read'])),
  )
})

test('a limited token is denied on each route that has not declared a limit', async () => {
  const { acme, url } = await customerNode()
  for (const name of namesIn(denied)) {
    const { method, path } = addresses.get(name)!
    const answer = await fetch(url + path.replace(/:\w+/g, 'acme-1'), { method, headers: acme.headers })
    // Only `godwit start` has the routes of the configuration and of the log level.
    const denial = includes('operate', specs.get(name)!.scope) ? 'limited' : 'scope'
    const error = /^(config|logLevel)\./.test(name) ? 'not-found' : denial
    expect(answer.status, name).toBeGreaterThanOrEqual(403)
    expect(await answer.json(), name).toMatchObject({ error })
  }
})

test('the other routes show and change only its devices, and never ask another node', async () => {
  const { acme, globex, operator } = await customerNode()
  const ofBoth = { ...command, to: { devices: ['globex-1', 'globex-2', 'acme-1', 'acme-2'] }, topic: 'set/all' }
  const sharedCommand = (await operator.call(api.commands.send, ofBoth)).id
  const shared = await operator.call(api.desired.set, {
    to: { where: 'customer!=globex-old' },
    values: { interval: 1 },
  })
  await globex.call(api.commands.send, { ...command, name: 'globex-reboot' })
  await globex.call(api.desired.set, { to: { id: 'globex-1' }, values: { interval: 2 } })
  const staged = { to: { group: 'north' }, values: { interval: 3 }, maxInProgress: 1 } as const
  const own = {
    command: (await acme.call(api.commands.send, command)).id,
    change: (await acme.call(api.desired.set, staged)).id!,
  }
  const viewOfGlobex = () =>
    Promise.all([api.devices.list, api.commands.list, api.desired.list].map((route) => globex.send(route)))
  const before = await viewOfGlobex()
  for (const [name, [input, expected]] of Object.entries(
    allowed({ ...own, sharedCommand, sharedChange: shared.id! }),
  )) {
    const route = addresses.get(name)!
    if (!name.startsWith('logIn.'))
      expect(await acme.send(route, { ...input, node: 'b' }), name).toMatchObject({ status: 403, error: 'limited' })
    const answer = await acme.send(route, input)
    expect(answer, name).toMatchObject({ ...expected, status: 200 })
    expect(JSON.stringify(answer), name).not.toContain('globex')
  }
  expect(await viewOfGlobex()).toEqual(before)
})
