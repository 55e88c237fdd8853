import { expect, test } from 'vitest'
import { explainDelivery, explainPublish, type PossibleMessage } from '../../src/admin/messages/why.ts'
import { finish } from '../../src/base/util/steps.ts'
import { compileRules, type Rule } from '../../src/clients/access/rules/rules.ts'
import { type Verdict, verdictOf } from '../../src/admin/api/verdict.ts'
import { DurabilityRules } from '../../src/sessions/durability.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import type { Overflow } from '../../src/sessions/outbox-context.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'

// Each answer is compared with the result of publishing the same message.

type Answer = Verdict['answer']

interface Situation {
  readonly name: string
  readonly answer: Answer
  /** The expected part of the text. */
  readonly text: string
  readonly limits?: Partial<Limits>
  readonly overflow?: Overflow
  readonly rules?: readonly Rule[]
  readonly message?: Partial<PossibleMessage> & { readonly from?: string }
  /** Creates the subscriber `sub`; `pub` is connected. */
  readonly prepare: (hand: InProcessBroker, pub: InProcessClient) => InProcessClient | void
}

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

function subscriber(hand: InProcessBroker, filter: string, qos: 0 | 1 | 2, options: object = {}): InProcessClient {
  const client = hand.client('sub', kept)
  return client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos, ...options }] })
}

function publish(client: InProcessClient, count: number, qos: 0 | 1 = 1, bytes = 1): void {
  for (let messageId = 1; messageId <= count; messageId++)
    client.publish('plant/1', 'x'.repeat(bytes), { qos, ...(qos > 0 && { messageId }) })
}

const rule = (effect: 'allow' | 'deny', actions: Rule['actions'], clientIds?: string[]): Rule => ({
  effect,
  actions,
  topics: ['#'],
  who: clientIds ? { clientIds } : { everybody: true },
})
const allowed = rule('allow', ['publish', 'subscribe', 'receive', 'retain', 'shared'])

const situations: readonly Situation[] = [
  {
    name: 'online, QoS 0',
    answer: 'yes',
    text: 'at once',
    message: { qos: 0 },
    prepare: (hand) => subscriber(hand, '#', 0),
  },
  { name: 'online, QoS 1', answer: 'yes', text: 'at once', prepare: (hand) => subscriber(hand, 'plant/+', 1) },
  {
    name: 'online, QoS 2',
    answer: 'yes',
    text: 'at once',
    message: { qos: 2 },
    prepare: (hand) => subscriber(hand, 'plant/#', 2),
  },
  {
    name: 'no subscription',
    answer: 'no',
    text: 'it has no subscriptions',
    prepare: (hand) => void hand.client('sub', kept),
  },
  {
    name: 'another filter',
    answer: 'no',
    text: 'its only subscription does not match plant/1',
    prepare: (hand) => subscriber(hand, 'plant/2', 1),
  },
  {
    name: 'a wildcard does not match "$"',
    answer: 'no',
    text: 'its only subscription',
    message: { topic: '$x/1' },
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'offline, QoS 1',
    answer: 'queued',
    text: 'it is offline; position 1',
    prepare: (hand) => subscriber(hand, '#', 1).close(),
  },
  {
    name: 'offline, published with QoS 0',
    answer: 'no',
    text: 'publish with QoS 1',
    message: { qos: 0 },
    prepare: (hand) => subscriber(hand, '#', 1).close(),
  },
  {
    name: 'offline, subscribed with QoS 0',
    answer: 'no',
    text: 'subscribe with QoS 1',
    prepare: (hand) => subscriber(hand, '#', 0).close(),
  },
  {
    name: 'a full queue, drop-newest',
    answer: 'no',
    text: 'limits.queueMessages is 2',
    limits: { queueMessages: 2 },
    prepare: (hand, pub) => {
      subscriber(hand, '#', 1).close()
      publish(pub, 2)
    },
  },
  {
    name: 'a full queue, drop-oldest',
    answer: 'queued',
    text: 'the oldest message is dropped',
    limits: { queueMessages: 2 },
    overflow: 'drop-oldest',
    prepare: (hand, pub) => {
      subscriber(hand, '#', 1).close()
      publish(pub, 2)
    },
  },
  {
    name: 'a full queue, reject',
    answer: 'no',
    text: 'that of sub',
    limits: { queueMessages: 2 },
    overflow: 'reject',
    prepare: (hand, pub) => {
      subscriber(hand, '#', 1).close()
      publish(pub, 2)
    },
  },
  {
    name: 'the full queue of another client, reject',
    answer: 'no',
    text: 'that of other',
    limits: { queueMessages: 2 },
    overflow: 'reject',
    prepare: (hand, pub) => {
      hand.client('other', kept).subscribe('#', 1).close()
      publish(pub, 2)
      subscriber(hand, '#', 1)
    },
  },
  {
    name: 'a queue with too many bytes',
    answer: 'no',
    text: 'limits.queueBytes',
    limits: { queueBytes: 1000 },
    prepare: (hand, pub) => {
      subscriber(hand, '#', 1).close()
      publish(pub, 1, 1, 2000)
    },
  },
  {
    name: 'a full window',
    answer: 'queued',
    text: '2 of 2 messages are in flight',
    limits: { inflightMessages: 2 },
    prepare: (hand, pub) => {
      subscriber(hand, '#', 1)
      publish(pub, 2)
    },
  },
  {
    name: 'larger than the client accepts',
    answer: 'no',
    text: 'Maximum Packet Size',
    message: { size: 200 },
    prepare: (hand) => {
      const properties = { ...kept.properties, maximumPacketSize: 100 }
      hand.client('sub', { clean: false, properties }).subscribe('#', 1)
    },
  },
  {
    name: 'just as large as the client accepts',
    answer: 'yes',
    text: 'at once',
    message: { size: 100 - 14 },
    prepare: (hand) => {
      const properties = { ...kept.properties, maximumPacketSize: 100 }
      hand.client('sub', { clean: false, properties }).subscribe('#', 1)
    },
  },
  {
    name: 'the publisher may not publish',
    answer: 'no',
    text: 'publish is not permitted: denied by',
    rules: [allowed, rule('deny', ['publish'], ['pub'])],
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'the publisher may not retain',
    answer: 'no',
    text: 'retain is not permitted',
    message: { retain: true },
    rules: [allowed, rule('deny', ['retain'])],
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'the subscriber may not receive',
    answer: 'no',
    text: 'receive is not permitted: denied by',
    rules: [allowed, rule('deny', ['receive'], ['sub'])],
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'a reserved topic',
    answer: 'no',
    text: 'reserved for the broker',
    message: { topic: '$SYS/x' },
    prepare: (hand) => subscriber(hand, '$SYS/#', 1),
  },
  {
    name: 'the next member of a group',
    answer: 'yes',
    text: 'at once',
    prepare: (hand) => {
      subscriber(hand, '$share/g/#', 1)
      hand.client('other', kept).subscribe('$share/g/#', 1)
    },
  },
  {
    name: 'not the next member of a group',
    answer: 'no',
    text: 'goes to other, because members take turns',
    prepare: (hand) => {
      hand.client('other', kept).subscribe('$share/g/#', 1)
      subscriber(hand, '$share/g/#', 1)
    },
  },
  {
    name: 'an offline member of a group',
    answer: 'no',
    text: 'goes to other, which is online',
    prepare: (hand) => {
      subscriber(hand, '$share/g/#', 1).close()
      hand.client('other', kept).subscribe('$share/g/#', 1)
    },
  },
  {
    name: 'a member of a group that is behind',
    answer: 'no',
    text: 'which has room for',
    prepare: (hand, pub) => {
      subscriber(hand, 'plant/1', 1)
      publish(pub, 3)
      subscriber(hand, '$share/g/#', 1).send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['plant/1'] })
      hand.client('other', kept).subscribe('$share/g/#', 1)
    },
  },
  {
    name: 'a group and an ordinary subscription',
    answer: 'yes',
    text: 'at once',
    prepare: (hand) => {
      hand.client('other', kept).subscribe('$share/g/#', 1)
      subscriber(hand, '$share/g/#', 1).subscribe('plant/1', 1)
    },
  },
  {
    name: 'the retained limit',
    answer: 'no',
    text: 'the limit for retained messages is reached',
    limits: { retainedMessages: 0 },
    message: { retain: true },
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'its own message, without No Local',
    answer: 'yes',
    text: 'at once',
    message: { from: 'sub' },
    prepare: (hand) => subscriber(hand, '#', 1),
  },
  {
    name: 'its own message, with No Local',
    answer: 'no',
    text: 'No Local',
    message: { from: 'sub' },
    prepare: (hand) => subscriber(hand, '#', 1, { nl: true }),
  },
  {
    name: 'a socket that takes no data, QoS 1',
    answer: 'queued',
    text: 'bytes are waiting to be sent to it',
    limits: { unsentBytes: 1000 },
    prepare: (hand, pub) => {
      const client = hand.client('sub', kept).subscribe('#', 1)
      client.confirmsWrites = false
      publish(pub, 1, 0, 2000)
    },
  },
]

for (const { name, answer, text, limits, overflow, rules, message, prepare } of situations)
  test(`${name}: ${answer}`, () => {
    const hand = new InProcessBroker({
      ...(limits && { limits }),
      durabilityPolicy: { durability: 'fsync', rules: new DurabilityRules([]), overflow: overflow ?? 'drop-newest' },
      ...(rules && { policySet: { policies: [compileRules(rules)], named: (user: string) => ({ user }) } }),
    })
    const pub = hand.client('pub')
    const sub = prepare(hand, pub)
    const session = hand.broker.sessions.get('sub')!
    const about = { topic: 'plant/1', qos: 1, retain: false, size: 1, from: 'pub', ...message } as const
    const { checks } = explainPublish(hand.broker, undefined, about)
    const verdict = verdictOf([...checks, ...finish(explainDelivery(hand.broker, 'sub', undefined, about)).checks])
    expect(verdict).toEqual({ answer, text: expect.stringContaining(text) as string })

    const before = { copies: session.copies, waiting: session.outbox?.waiting ?? 0, lost: lostBy(session) }
    const { topic, qos, retain, size, from } = about
    const publisher = from === 'pub' ? pub : (sub as InProcessClient)
    publisher.publish(topic, 'x'.repeat(size), { qos, retain, ...(qos > 0 && { messageId: 100 }) })
    const isLost = lostBy(session) > before.lost
    const isQueued = (session.outbox?.waiting ?? 0) > before.waiting || (overflow === 'drop-oldest' && isLost)
    const isAccepted = session.copies > before.copies
    expect(isQueued ? 'queued' : isAccepted && !isLost ? 'yes' : 'no').toBe(answer)
  })

test.each([
  [4, undefined, 'its session never expires'],
  [5, 0xffff_ffff, 'its session never expires'],
  [5, 3600, 'its session and queue expire in 3600 s'],
] as const)('an offline session of protocol level %i with the expiry %s: %s', (version, seconds, text) => {
  const hand = new InProcessBroker()
  const properties = seconds === undefined ? {} : { properties: { sessionExpiryInterval: seconds } }
  hand.client('sub', { clean: false, ...properties }, version).send({ cmd: 'disconnect' })
  const about = { topic: 'plant/1', qos: 1, retain: false, size: 1 } as const
  const [session] = finish(explainDelivery(hand.broker, 'sub', undefined, about)).checks
  expect(session?.found).toBe(`offline, 0 subscriptions; ${text}`)
})

function lostBy({ losses }: { readonly losses: Readonly<Record<string, number>> | undefined }): number {
  return Object.values(losses ?? {}).reduce((sum, count) => sum + count, 0)
}
