import { expect, test } from 'vitest'
import { Denied } from '../../src/clients/connections/hooks.ts'
import { type Action, compileRules } from '../../src/clients/access/rules/rules.ts'
import type { Broker } from '../../src/broker/broker.ts'
import { noSuchDestination } from '../../src/destinations/address.ts'
import { Outcome, type Ticket } from '../../src/destinations/consumer.ts'
import type { ConsumeRequest } from '../../src/destinations/consumers/consume-port.ts'
import type { FeedLink } from '../../src/destinations/consumers/feed.ts'
import type { ConsumerResult, ProtocolConsumer } from '../../src/destinations/consumers/protocol-feeds.ts'
import type { Message } from '../../src/base/message/message.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { BatchClient } from '../support/batch-client.ts'
import { DestinationCluster } from './destination-cluster.ts'
import { DestinationBroker } from './kit.ts'

/** A consumer of a protocol other than MQTT. It checks and counts nothing. */
class ListConsumer implements ProtocolConsumer {
  ready = true
  answer: number | undefined = undefined
  readonly filter: string | undefined
  readonly seen: string[] = []
  readonly acks: (() => void)[] = []

  constructor(
    readonly client: BatchClient,
    request: Partial<ConsumeRequest> = {},
  ) {
    const asked = { kind: 'queue', name: 'q', prefetch: 10, start: 'earliest', ...request } as const
    this.filter = client.broker.consuming.port.subscribe(
      client,
      asked,
      this,
      (refusal) => (this.answer = refusal?.reason ?? 0),
    )
  }

  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult {
    this.seen.push(`${message.topic.shown} ${Buffer.from(message.payload()).toString()}`)
    this.acks.push(() => link.settle(ticket, Outcome.acknowledged))
    return 'unsettled'
  }
}

function deny(broker: Broker, action: Action, topic: string): void {
  const who = { everybody: true } as const
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$queue/#', '$stream/#'] },
    { effect: 'deny', who, actions: [action], topics: [topic] },
  ])
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}

test.each([
  ['queue', 'q', 0],
  ['stream', 's', 1],
] as const)('a consumer of a %s gets only permitted topics, and the ledger counts them', (kind, name, lost) => {
  const server = DestinationBroker[kind]()
  const { broker } = server
  deny(broker, 'receive', 't/0')
  server.fill(2, (at) => `t/${at}`)
  const { delivered } = broker.ledger
  const consumer = new ListConsumer(new BatchClient(broker), { kind, name })
  server.advance(100)
  expect(consumer.seen).toEqual(['t/1 1'])
  expect([broker.ledger.delivered - delivered, broker.ledger.lost['not-allowed']]).toEqual([1, lost])
  const warning = { topic: 't/0', remedy: expect.stringContaining('remove the deny rule') as string }
  expect(broker.parts.events.read({ type: 'warning', limit: 9 }).events).toMatchObject([warning])
  expect(server.log.at(-1)?.fields).toMatchObject(warning)
  broker.checkInvariants()
})

test('new rules stop the delivery at once, close the peer, and refuse its next subscription', () => {
  const server = DestinationBroker.queue()
  const first = new ListConsumer(new BatchClient(server.broker))
  server.advance(100)
  deny(server.broker, 'subscribe', '$queue/q')
  server.fill(1)
  const second = new ListConsumer(new BatchClient(server.broker))
  server.advance(100)
  expect([first.answer, first.client.closedWith, second.answer]).toEqual([
    0,
    Reason.notAuthorized,
    Reason.notAuthorized,
  ])
  expect([first.seen, second.seen]).toEqual([[], []])
})

test('the hook is asked', () => {
  const authorizeSubscribe = () => {
    throw new Denied()
  }
  const { broker } = DestinationBroker.queue({}, { hooks: { authorizeSubscribe } })
  expect(new ListConsumer(new BatchClient(broker)).answer).toBe(Reason.notAuthorized)
})

test.each([false, true])('a ban returns the messages of a peer; it has unsubscribed: %s', (unsubscribes) => {
  const server = DestinationBroker.queue({ prefetch: 2 })
  const consumer = new ListConsumer(new BatchClient(server.broker))
  server.fill(2)
  if (unsubscribes) server.broker.consuming.port.unsubscribe(consumer.client, consumer.filter!)
  server.advance(100)
  consumer.acks[0]!()
  server.broker.bans.add({ client: 'batch', reason: 'test', createdMs: 0 })
  server.runTurns()
  expect(server.consumer('mqtt').drain()).toEqual(['1'])
  server.broker.checkInvariants()
})

test('a consumer reads only the queue of its tenant, on any node', () => {
  const cluster = new DestinationCluster('ab', { logIns: true })
  cluster.consume('a', '$queue/q/t/#', { username: 'ann@north' }).disconnect()
  const connect = (node: string, user: string): BatchClient => {
    const client = new BatchClient(cluster.machine(node).broker, user)
    cluster.until(() => client.state === 'connected')
    return client
  }
  const others = ['bob@south', 'eve'].flatMap((user) =>
    ['q', 'q@north', 'q/#'].map((name) => new ListConsumer(connect('a', user), { name })),
  )
  const [wrong] = others as [ListConsumer]
  expect(
    wrong.client.broker.consuming.port.open(wrong.client, '$tenant/north/$queue/q', { prefetch: 1 }, wrong, () => {}),
  ).toBeUndefined()
  const own = ['a', 'b'].map((node) => new ListConsumer(connect(node, 'ann@north')))
  connect('a', 'ann@north').send('t/a', 't/a')
  cluster.run(500)
  expect(own.map(({ seen }) => seen)).toEqual([['t/a '], ['t/a ']])
  for (const other of others) expect([other.answer, other.seen]).toEqual([Reason.topicFilterInvalid, []])
})

test('the advice for a missing queue of a tenant has the filter as its clients write it', () => {
  expect(noSuchDestination('$queue/q@north').message).toBe(
    '$queue/q@north does not exist; $share/$queue:q/FILTER creates it',
  )
})

test.each([
  ['3', 1, 3],
  ['0', Reason.topicFilterInvalid, 0],
  ['many', Reason.topicFilterInvalid, 0],
])('an MQTT client asks for the prefetch %s', (prefetch, code, messages) => {
  const server = DestinationBroker.queue()
  server.fill(5)
  const consumer = server.consumer('a', { with: { 'consumer-prefetch': prefetch } })
  expect([consumer.suback.granted, consumer.take().length]).toEqual([[code], messages])
})

test('subscriptions count in the limit of the tenant until they end', () => {
  const cluster = new DestinationCluster('a', { logIns: true })
  for (const name of 'qr') cluster.consume('a', `$queue/${name}/t/#`, { username: 'ann@north' }).disconnect()
  const client = new BatchClient(cluster.machine('a').broker, 'ann@north')
  cluster.run(500)
  const tenant = client.session!.tenant!
  tenant.limits = { ...tenant.limits, subscriptions: 1 }
  const answers = ['missing', 'q', 'q', 'r'].map((name) => {
    const consumer = new ListConsumer(client, { name })
    cluster.until(() => consumer.answer !== undefined)
    return consumer.answer
  })
  expect([answers, tenant.subscriptions]).toEqual([[Reason.topicFilterInvalid, 0, 0, Reason.quotaExceeded], 1])
  client.close(Reason.administrativeAction, 'test')
  expect(tenant.subscriptions).toBe(0)
})
