import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Message } from '../../src/base/message/message.ts'
import { noOrigin } from '../../src/base/message/origin.ts'
import { Topic, type TopicFilter } from '../../src/base/message/topic.ts'
import { eventTopic } from '../../src/broker/presence/event.ts'
import type { Subscriber } from '../../src/routing/delivery.ts'
import { SharedGroup } from '../../src/routing/shared.ts'
import { keyOf, memberIdOf, scoreOf } from '../../src/routing/shared-strategy.ts'
import { sessionKey } from '../../src/sessions/client-key.ts'

const grant = { qos: 1, noLocal: false, retainAsPublished: false, subscriptionId: 0 } as const
const member = (clientId: string): Subscriber => ({ clientId, online: true, freeSlots: 1, mayReceive: () => true })

function groupOf(members: readonly Subscriber[]): SharedGroup<Subscriber> {
  const group = new SharedGroup<Subscriber>('g', '#' as TopicFilter)
  group.strategy = 'hash-client'
  for (const one of members) group.join(one, grant)
  return group
}

function messageOf(client: string, topic = 'a', qos: 0 | 1 = 1): Message {
  const message = new Message(new Topic(topic, Buffer.from(topic)), qos, false, Buffer.alloc(0))
  message.origin = { ...noOrigin, client }
  return message
}

const ownersIn = (group: SharedGroup<Subscriber>, messages: readonly Message[]) =>
  messages.map((message) => group.pickFor(message, true)!.subscriber.clientId)

/** Numbered names differ in few bits, which is the hard case for a hash. */
const fleets = fc
  .record({ worker: fc.string(), device: fc.string(), size: fc.integer({ min: 2, max: 12 }) })
  .map(({ worker, device, size }) => ({
    members: Array.from({ length: size }, (_, n) => member(`${worker}w${n}`)),
    messages: Array.from({ length: 4000 }, (_, n) => messageOf(`${device}${n}`)),
  }))
const runs = { seed: 136, numRuns: 30 }

test('each member owns an equal part of the keys', async () => {
  const property = fc.property(fleets, ({ members, messages }) => {
    const owners = ownersIn(groupOf(members), messages)
    const mean = messages.length / members.length
    for (const { clientId } of members)
      expect(Math.abs(owners.filter((owner) => owner === clientId).length - mean)).toBeLessThan(4.5 * Math.sqrt(mean))
  })
  await fc.assert(property, runs)
})

test('a member that leaves or returns moves only its own keys', async () => {
  const property = fc.property(fleets, fc.nat(), ({ members, messages }, at) => {
    const group = groupOf(members)
    const leaver = members[at % members.length]!
    const before = ownersIn(group, messages)
    group.leave(leaver)
    const moved = ownersIn(group, messages).map((owner, n) => owner !== before[n])
    expect(moved).toEqual(before.map((owner) => owner === leaver.clientId))
    group.join(leaver, grant)
    expect(ownersIn(group, messages)).toEqual(before)
  })
  await fc.assert(property, runs)
})

test.each([
  ['slow', { freeSlots: 0 }, 1, true],
  ['offline', { online: false }, 1, true],
  ['offline', { online: false }, 0, false],
  ['connected and full', { isQueueFull: (): boolean => true }, 1, true],
  ['offline and full', { online: false, isQueueFull: (): boolean => true }, 1, false],
  ['without permission', { mayReceive: () => false }, 1, false],
] as const)('an owner that is %s (%j, QoS %i) keeps its key: %s', (_, state, qos, keeps) => {
  const group = groupOf(['a', 'b', 'c'].map(member))
  const message = messageOf('meter', 'a', qos)
  const owner = Object.assign(group.pickFor(message, true)!.subscriber, state)
  expect(group.pickFor(message, true)!.subscriber === owner).toBe(keeps)
})

test('a message without a client uses its topic', () => {
  expect(keyOf('hash-client', messageOf('', 'x'))).toBe(keyOf('hash-topic', messageOf('meter', 'x')))
})

test('scores are the same in every release', () => {
  expect(scoreOf(keyOf('hash-client', messageOf('meter-1')), memberIdOf('worker-1'))).toMatchInlineSnapshot(`963419473`)
})

test.for(['hash-client', 'hash-topic'] as const)(
  'with %s, all events about a client have the key of its ID',
  (strategy) => {
    for (const id of ['pump', 'a/b+c#', '%2F', '100%', '$x'])
      for (const tenant of [undefined, 'north'])
        for (const event of ['connected', 'disconnected', 'silent', 'active', 'command'] as const) {
          const topic = eventTopic(event, sessionKey(tenant, undefined, id))
          expect(keyOf(strategy, messageOf('', topic)), topic).toBe(keyOf('hash-client', messageOf(id)))
        }
  },
)
