// Applies each limit and guard of network clients to internal subscribers, those of `broker.subscribe`.
import { describe, expect, test } from 'vitest'
import { drainClients } from '../../src/admin/sessions/session-drain.ts'
import { Reason } from '../../src/base/message/reason.ts'
import type { BrokerSettings } from '../../src/broker/options.ts'
import { sourceOf } from '../../src/library/embedded/source.ts'
import { type MessageListener, Subscription } from '../../src/library/embedded/subscription.ts'
import { defaultLimits, type Limits } from '../../src/clients/limits/limits.ts'
import type { SendingRates } from '../../src/clients/limits/rates/message-rates.ts'
import type { TenantSettings } from '../../src/clients/limits/tenants.ts'
import type { TenantLimits } from '../../src/sessions/tenant.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'
import { latch } from './support.ts'

/** A strict value for each limit. Those of stored messages leave room for the few messages of a test. */
const strictLimits: Limits = {
  packetBytes: 2,
  packetBytesBeforeConnect: 2,
  payloadBytes: 0,
  bytesBeforeConnectTotal: 0,
  connectSeconds: 0,
  hookSeconds: 0,
  clientIdBytes: 1,
  userProperties: 0,
  userPropertyBytes: 0,
  subscriptionsPerSession: 0,
  topicAliases: 0,
  receiveMaximum: 1,
  inflightMessages: 1,
  queueMessages: 2,
  queueBytes: 1000,
  queueBytesTotal: 100_000,
  queueDiskPercent: 1,
  sessionBytes: 1,
  sessionExpirySeconds: 0,
  abandonedSeconds: 1,
  keepAliveSeconds: 1,
  probeSeconds: 1,
  unsentBytes: 1,
  stallSeconds: 1,
  retainedMessages: 0,
  retainedBytes: 0,
  delayedMessages: 0,
  delayedBytes: 0,
  clientQueues: 0,
  clientQueueBytes: 1000,
  unusedSeconds: 1,
  sourceDiskPercent: 1,
  deadLetterBytes: 0,
  deduplicationSeconds: 1,
  deduplicationIds: 1,
  transactions: 0,
  transactionsPerUser: 0,
  transactionMessages: 0,
  transactionBytes: 0,
  transactionBytesTotal: 0,
  transactionSeconds: 1,
  transactionChecks: 0,
  sharePercent: 1,
  sysSeconds: 1,
}

const strictTenant: Required<TenantLimits> = {
  connections: 1,
  sessions: 1,
  subscriptions: 0,
  queues: 0,
  retained: { messages: 0, bytes: 0 },
}

const openTenant: TenantSettings = {
  connections: Infinity,
  sessions: Infinity,
  subscriptions: Infinity,
  retained: { messages: Infinity, bytes: Infinity },
  rates: {},
}

const memoryLimitBytes = 2 ** 30
const tenantsWith = (limits: object) => ({
  named: new Map([['north', { ...openTenant, ...limits }]]),
  others: undefined,
})

class Fixture {
  /** The part of the memory limit that is in use. */
  memoryShare = 0
  /** Each rejection and disconnection of a subscriber. */
  readonly problems: string[] = []
  readonly server = new InProcessBroker({
    tenants: tenantsWith({}),
    memory: { limitBytes: memoryLimitBytes, gauge: { read: () => this.#memoryUse(), collect() {}, heapLimitBytes: 0 } },
  })
  readonly broker = this.server.broker

  constructor() {
    // Each subscriber needs a client ID of its own.
    let calls = 0
    this.broker.parts.host.random.bytes = (count) => new Uint8Array(count).fill(++calls)
  }

  subscribe(filter: string, listener: MessageListener): Subscription {
    const subscription = new Subscription(this.broker, sourceOf(filter, {}, this.broker.tenants), listener, {
      opened: (refusal) => refusal && this.problems.push(`${filter} is rejected: ${refusal.message}`),
      interrupted: () => this.problems.push(`${filter} is disconnected`),
      failed() {},
      ended() {},
    })
    this.server.runTurns()
    return subscription
  }

  publish(topic: string, bytes = 0): void {
    expect(this.broker.inject({ topic, payload: Buffer.alloc(bytes), qos: 1, retain: false })).toBe(true)
    this.server.runTurns()
  }

  reload(settings: Partial<BrokerSettings>): void {
    this.broker.reload({ limits: defaultLimits, tenants: tenantsWith({}), memoryLimitBytes, ...settings })
  }

  /** The client IDs of the subscribers so far. */
  get clientIds(): string[] {
    return [...this.broker.parts.watchdogs.keys()].map(({ clientId }) => clientId)
  }

  #memoryUse() {
    const bytes = this.memoryShare * memoryLimitBytes
    return { residentBytes: bytes, usefulBytes: bytes, heapShare: 0 }
  }
}

type Guard = [name: string, apply: (fixture: Fixture) => unknown]

const slowRate: SendingRates = { messages: { perSecond: 1, burst: 1 }, bytes: { perSecond: 1, burst: 1 } }
const ban = (target: object) => (fixture: Fixture) => fixture.broker.bans.add({ ...target, reason: '', createdMs: 0 })

const guards: Guard[] = [
  ...Object.entries(strictLimits).map(([key, value]): Guard => [
    `limits.${key}`,
    (fixture) => fixture.reload({ limits: { ...defaultLimits, [key]: value as number } }),
  ]),
  ...Object.entries(strictTenant).map(([key, value]): Guard => [
    `tenants.NAME.${key}`,
    (fixture) => fixture.reload({ tenants: tenantsWith({ [key]: value }) }),
  ]),
  ['tenants.NAME.rates', (fixture) => fixture.reload({ tenants: tenantsWith({ rates: slowRate }) })],
  ['rates', (fixture) => fixture.reload({ rates: { client: slowRate, user: slowRate, over: 'refuse' } })],
  ['maxConnections', ({ broker }) => (broker.parts.connectionShares.limits.maxConnections = 0)],
  ['the limit of open files', ({ broker }) => (broker.parts.connectionShares.limits.maxSockets = 0)],
  ['memory.limitBytes', (fixture) => (fixture.memoryShare = 0.99)],
  ['a ban of the client ID', (fixture) => fixture.clientIds.map((client) => ban({ client })(fixture))],
  ['a ban of the tenant', ban({ tenant: 'north' })],
  ['a ban of anonymous clients', ban({ user: '' })],
  ['a reload of the users', ({ broker }) => broker.reviewLogIns(() => undefined)()],
]

test('the table has a row for each limit', () => {
  expect(Object.keys(strictLimits).toSorted()).toEqual(Object.keys(defaultLimits).toSorted())
})

describe.each(guards)('%s', (_name, apply) => {
  test.each([
    ['topic', 't', 't'],
    ['tenant topic', '$tenant/north/t', '$tenant/north/t'],
    ['queue', '$queue/jobs/jobs/#', 'jobs/1'],
  ])('neither ends nor rejects a subscriber of a %s', async (kind, filter, topic) => {
    const fixture = new Fixture()
    const { opened, open } = latch()
    let received = 0
    const listener = (): Promise<void> => (received++, opened)
    fixture.subscribe(filter, listener)
    apply(fixture)
    fixture.server.advance(5000)
    fixture.subscribe(filter, listener)
    // The listeners are busy with the first message while the second one waits unread.
    for (let count = 0; count < 2; count++) fixture.publish(topic)
    fixture.server.advance(5000)
    open()
    await opened
    fixture.server.advance(5000)
    expect({ problems: fixture.problems, received }).toEqual({ problems: [], received: kind === 'queue' ? 2 : 4 })
  })
})

test('the memory guard does not disconnect a subscriber with a large backlog', () => {
  const fixture = new Fixture()
  fixture.subscribe('t', () => latch().opened)
  for (let count = 0; count < 5; count++) fixture.publish('t', 200_000)
  fixture.memoryShare = 0.99
  fixture.server.advance(5000)
  expect(fixture.problems).toEqual([])
})

test('load balancing does not select a subscriber', async () => {
  const fixture = new Fixture()
  fixture.subscribe('t', () => {})
  fixture.server.client('device')
  const services = { sessions: fixture.broker.sessions, clock: fixture.broker.parts.clock }
  const moved = drainClients(services, { otherServers: () => ['b:1883'] }, { count: 2, clientsPerSecond: 100 })
  fixture.server.advance(1000)
  expect([await moved, fixture.problems]).toEqual([1, []])
})

test('a network client gains nothing from the client ID of a subscriber', () => {
  const fixture = new Fixture()
  const subscription = fixture.subscribe('t', () => {})
  const [clientId] = fixture.clientIds
  subscription.abort()
  fixture.reload({ limits: { ...defaultLimits, clientIdBytes: 23 } })
  const client = fixture.server.open().send(connectPacket(5, { clientId: clientId! }))
  expect(client.takePackets()).toMatchObject([{ cmd: 'connack', reasonCode: Reason.clientIdNotValid }])
})
