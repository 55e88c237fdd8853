import { describe, expect, test } from 'vitest'
import { noOtherNodes } from '../../../src/admin/cluster/across-nodes.ts'
import { deviceMethods } from '../../../src/admin/devices/methods.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { AdminApi } from '../../../src/admin/http/api.ts'
import { localCalls } from '../../../src/admin/http/requests.ts'
import { deviceRoutes } from '../../../src/admin/routes/devices.ts'
import { pagesOf } from '../../../src/admin/api/index.ts'
import type { Device, DeviceName } from '../../../src/fleet/devices/device.ts'
import type { Clock } from '../../../src/base/host.ts'
import { type Steps, visitInSteps } from '../../../src/base/util/steps.ts'
import { recordedLog } from '../kit.ts'

const nowMs = Date.parse('2026-01-02T00:00:00Z')
const hourMs = 3_600_000

function device(id: string, more: Partial<Device> = {}, attributes: Record<string, string> = {}): Device {
  return {
    id,
    user: id,
    tenant: undefined,
    naming: 'id',
    mayHaveAnyId: false,
    hasNameOfUser: false,
    hasOtherIds: false,
    state: 'active',
    groups: [],
    client: id,
    isConnected: false,
    node: undefined,
    remote: '10.0.0.1:1',
    firstConnectMs: nowMs - 100 * hourMs,
    lastConnectMs: nowMs,
    lastMessageMs: nowMs,
    unknownUntilMs: () => undefined,
    silentSinceMs: undefined,
    isEstablished: true,
    lastDisconnect: undefined,
    lastRefusal: undefined,
    oldPasswordUntil: undefined,
    attributes: new Map(Object.entries(attributes)),
    attribute(name) {
      return this.attributes.get(name)
    },
    ...more,
  } as Device
}

/** The routes on a fixed list. Each reading of the clock ends a time slice. */
function routesOf(all: readonly Device[]) {
  const seen = { scans: 0, visits: 0, mostVisitsInTurn: 0, changes: [] as unknown[][] }
  let [ms, visitsBefore] = [0, 0]
  const clock: Clock = {
    now: () => (ms += 10),
    wall: () => nowMs,
    every: () => () => {},
    endOfTurn: (run) =>
      void setImmediate(() => {
        seen.mostVisitsInTurn = Math.max(seen.mostVisitsInTurn, seen.visits - visitsBefore)
        visitsBefore = seen.visits
        run()
      }),
  }
  const devices = {
    isFull: false,
    heldWithinMs: 0,
    fetchTimes: () => expect.unreachable(),
    fetchConnections: (then: (nodes: string[]) => void) => then([]),
    refresh: () => visitInSteps([0], 1, () => seen.scans++),
    visit: (visitor: (one: Device) => void) =>
      visitInSteps(all, all.length, (one) => {
        seen.visits++
        visitor(one)
      }),
    // A fixed list has no order of IDs, so each page scans it.
    count: () => visitInSteps([], 0, () => {}) as Steps<undefined>,
    setAttributes: ({ tenant }: DeviceName, changes: object) => void seen.changes.push([tenant, changes]),
    userAttributes: () => new Map(),
    remove: ({ tenant, user }: DeviceName) => void seen.changes.push([tenant, user]),
    whenConfirmed: (then: () => void) => then(),
  }
  const api = new AdminApi({
    routes: deviceRoutes(
      { devices, clock, store: { stalled: false } } as never,
      new DeviceScans(devices, clock),
      () => expect.unreachable(),
      {} as never,
    ),
    tokens: [],
    host: 'localhost',
    log: recordedLog().log,
    audited: () => {},
    nodes: noOtherNodes,
  })
  return { ...deviceMethods(localCalls(() => api)), api, seen }
}

const never = { firstConnectMs: undefined, lastConnectMs: undefined, lastMessageMs: undefined }
const expired = { certificateExpiresMs: nowMs - hourMs, expiryNotice: { fromMs: 0, untilMs: Infinity } }
const fleet = [
  device('a', { isConnected: true, groups: ['meters', 'new'] }, { firmware: '1.3', site: 'Mitte, Berlin' }),
  device('b', { state: 'silent', groups: ['meters'], lastMessageMs: nowMs - 30 * hourMs }, { firmware: '1.2' }),
  device(
    'c',
    { state: 'refused', tenant: 'north', user: 'ann', ...expired },
    { firmware: '1.2', ['__proto__']: 'x=y\\' },
  ),
  device('d', {
    certificateExpiresMs: nowMs + hourMs,
    tenant: 'north-2',
    user: undefined,
    firstConnectMs: nowMs - hourMs,
    lastMessageMs: undefined,
  }),
  device('e', { state: 'never-seen', ...never }),
]

describe('a filter', () => {
  test.each([
    [{}, 'abcde'],
    [{ state: 'silent' }, 'b'],
    [{ connected: true }, 'a'],
    [{ connected: false, group: 'meters' }, 'b'],
    [{ group: '' }, 'cde'],
    [{ tenant: 'north' }, 'c'],
    [{ tenant: 'north*' }, ''],
    [{ tenant: '' }, 'abe'],
    [{ user: 'a*' }, 'ac'],
    [{ user: '' }, 'd'],
    [{ id: 'b' }, 'b'],
    [{ silentSeconds: 86_400 }, 'be'],
    [{ silentSeconds: 60 }, 'bde'],
    [{ reportedSeconds: 60 }, 'ac'],
    [{ certificateExpiring: true }, 'c'],
    [{ certificateExpiring: false }, 'abde'],
    [{ certificateExpiresSeconds: 0 }, 'c'],
    [{ certificateExpiresSeconds: 3600 }, 'cd'],
    [{ search: 'D' }, 'd'],
    [{ search: 'mitte, b' }, 'a'],
    [{ search: '.2' }, 'bc'],
    [{ search: '.2*' }, ''],
    [{ search: '1.*', id: 'b' }, 'b'],
    [{ search: 'firmware' }, ''],
    [{ where: 'firmware=1.2' }, 'bc'],
    [{ where: 'firmware=1.*, firmware!=1.2' }, 'a'],
    [{ where: 'firmware=' }, 'de'],
    [{ where: 'firmware=*' }, 'abc'],
    [{ where: 'site=Mitte\\, Berlin' }, 'a'],
    [{ where: '__proto__=x=y\\\\,firmware=1.2' }, 'c'],
    [{ where: 'constructor!=' }, ''],
  ] as const)('%j selects "%s" in the list and in the summary', async (filter, ids) => {
    const routes = routesOf(fleet)
    expect((await routes.list(filter)).items.map(({ id }) => id).join('')).toBe(ids)
    expect((await routes.summary(filter)).total).toBe(ids.length)
  })

  test.each([
    ['devices?state=quiet', 'state:'],
    ['devices?connected=maybe', 'connected:'],
    ['devices?silentSeconds=1d', 'silentSeconds:'],
    ['devices?sort=name', 'sort:'],
    ['devices?search=', 'search:'],
    ['devices?cursor=x', 'cursor:'],
    ['devices?where=firmware', 'where:'],
    ['devices?where==1', 'where:'],
    ['devices?where=firmware~=1', 'where:'],
    ['devices?where=firmware==1', 'where:'],
    [`devices?where=${'a=1,'.repeat(33)}`, 'where:'],
    ['devices?firmware=1', '"firmware"'],
    ['device-counts?by=', 'by:'],
  ])('in %s is refused', async (path, field) => {
    await expect(routesOf(fleet).api.call('GET', `/v1/${path}`)).rejects.toThrow(field)
  })
})

test.each([
  ['id', false],
  ['id', true],
  ['lastMessage', false],
  ['lastConnect', true],
] as const)(
  'pages by %s (descending: %s) have each device once, also with equal and long ids',
  async (sort, descending) => {
    const all = Array.from({ length: 300 }, (_, at) =>
      device(`${at % 5 === 0 ? 'x'.repeat(5000) : ''}${at % 50}`, {
        user: `u${Math.floor(at / 50) % 2}`,
        tenant: `t${Math.floor(at / 100)}`,
        client: String(at),
        lastMessageMs: at % 3 === 0 ? undefined : nowMs - (at % 7),
      }),
    )
    const routes = routesOf(all)
    const found = []
    for await (const page of pagesOf((cursor?: string) => routes.list({ sort, descending, limit: 17, cursor }))) {
      expect([page.total, (page.next ?? '').length < 2000]).toEqual([300, true])
      found.push(...page.items)
    }
    expect(found.map(({ client }) => Number(client)).sort((a, b) => a - b)).toEqual([...all.keys()])
    const values = found.map((item) => (item[sort] ?? '').slice(0, 400))
    expect(descending ? values.reverse() : values).toEqual([...values].sort())
  },
)

test('a summary counts by state, and by attribute, group or tenant', async () => {
  const routes = routesOf(fleet)
  const states = { active: 2, silent: 1, refused: 1, 'never-seen': 1 }
  expect(await routes.summary()).toEqual({ total: 5, connected: 1, states })
  const totals = async (by: string) => (await routes.summary({ by })).by!.map(({ value, total }) => `${value} ${total}`)
  expect(await totals('firmware')).toEqual(['null 2', '1.2 2', '1.3 1'])
  expect(await totals('group')).toEqual(['null 3', 'meters 2', 'new 1'])
  expect(await totals('tenant')).toEqual(['null 3', 'north 1', 'north-2 1'])
})

test('a summary has the 100 most frequent values', async () => {
  const all = Array.from({ length: 500 }, (_, at) => device(`d${at}`, {}, { imei: String(Math.min(at, 497)) }))
  const { by, otherValues } = await routesOf(all).summary({ by: 'imei' })
  expect([by!.length, by![0]!.value, by![0]!.total, otherValues]).toEqual([100, '497', 3, 398])
})

test('requests share scans, which run one at a time in slices', async () => {
  const routes = routesOf(Array.from({ length: 2000 }, (_, at) => device(`d${at}`)))
  const first = routes.summary()
  await new Promise(setImmediate)
  const answers = await Promise.all([
    first,
    ...Array.from({ length: 20 }, (_, at) => (at % 2 ? routes.list() : routes.summary())),
  ])
  expect(answers.map(({ total }) => total)).toEqual(answers.map(() => 2000))
  expect(routes.seen.scans).toBe(2)
  expect(routes.seen.mostVisitsInTurn).toBeLessThanOrEqual(128)
})

describe('one device', () => {
  const twins = [
    device('x', { user: 'ann' }),
    device('x', { user: 'ann', tenant: 'north' }),
    device('x', { user: undefined }),
  ]

  test('must be chosen if several have the id', async () => {
    const routes = routesOf(twins)
    await expect(routes.show('x')).rejects.toThrow(
      '3 devices have the ID "x": choose one by user and tenant (user "" with',
    )
    await expect(routes.delete('x', { user: 'ann' })).rejects.toThrow(
      'choose one by tenant (tenant "", tenant "north")',
    )
    await expect(routes.set('x', {}, { tenant: '' })).rejects.toMatchObject({ status: 409, code: 'ambiguous' })
    expect(routes.seen.changes).toEqual([])
    expect(await routes.show('x', { tenant: 'south' })).toBeUndefined()
    expect(await routes.show('x', { user: '' })).not.toHaveProperty('user')
    await routes.delete('x', { tenant: 'north' })
    await routes.set('x', { ['__proto__']: 'a', old: null }, { user: 'ann', tenant: '' })
    const changes = new Map([
      ['__proto__', 'a'],
      ['old', undefined],
    ])
    expect(routes.seen.changes).toEqual([
      ['north', 'ann'],
      [undefined, changes],
    ])
  })

  test.each([
    [{ site: 1 }, 'attributes.site: must be a string'],
    [{ site: 'x'.repeat(257) }, 'attributes.site: must be a string of at most 256'],
    [{ '': 'x' }, 'attributes: a name must have'],
    [['x'], 'attributes: must be an object'],
    [undefined, 'attributes: '],
  ])('gets no attributes %j', async (attributes, message) => {
    await expect(routesOf(fleet).set('a', attributes as never)).rejects.toThrow(message)
  })

  test('that has never connected cannot be forgotten', async () => {
    await expect(routesOf(fleet).delete('e')).rejects.toThrow('remove the user')
  })
})
