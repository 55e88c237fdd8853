import { describe, expect, test } from 'vitest'
import type { Overflow } from '../../src/sessions/outbox-context.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 10_000 }

/** A broker on which `lamp` is offline, and has a full queue with the message `first`. */
function setUp(overflow: Overflow, others: readonly string[]) {
  const cluster = new TestCluster(['a'], {
    keeping: { durability: 'fsync', overflow },
    limits: { queueMessages: 1 },
    withBroker: ({ parts }) => (parts.deadLetters.policy = { filters: ['#'], messages: 100, seconds: 3600 }),
  })
  for (const id of others) cluster.persistentSubscriber('a', id, 't', 1)
  cluster.persistentSubscriber('a', 'lamp', 't', 1).disconnect()
  const publisher = cluster.client('a', 'publisher')
  cluster.publish(publisher, 't', ['first'])
  cluster.run(10)
  return { cluster, publisher }
}

describe('after a crash at any moment, an acknowledged message is in its queue or is a dead letter', () => {
  for (const [name, overflow, others, endsSession] of [
    ['the newest is dropped', 'drop-newest', [], false],
    ['the newest is dropped, and stored for another session', 'drop-newest', ['other'], false],
    ['the oldest is dropped', 'drop-oldest', ['other'], false],
    ['the session ends', 'drop-newest', [], true],
  ] as const)
    test(name, { tags: others.length > 0 ? ['slow'] : [] }, () => {
      for (let steps = 0; steps < 8; steps++) {
        const { cluster, publisher } = setUp(overflow, others)
        const id = endsSession ? 0 : publisher.publish('t', 'second', 1)
        if (endsSession) cluster.dial('a', 'lamp')
        for (let step = 0; step < steps; step++) cluster.time.step()
        const acknowledged = publisher.hasAck(id) ? ['first', 'second'] : ['first']
        cluster.crash('a', 'power')
        cluster.restart('a')
        const { received } = cluster.client('a', 'lamp', persistent)
        cluster.run(10)
        const { deadLetters } = cluster.machine('a').broker.parts
        const letters = [...deadLetters.numbers()].map((seq) => deadLetters.letter(seq)!.message.payload())
        const kept = [...received.map(({ text }) => text), ...letters.map((bytes) => Buffer.from(bytes).toString())]
        expect(kept, `after ${steps} steps`).toEqual(expect.arrayContaining(acknowledged))
      }
    })
})
