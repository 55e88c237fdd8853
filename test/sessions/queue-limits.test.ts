import { describe, expect, test } from 'vitest'
import { parseFilter } from '../../src/base/message/topic.ts'
import type { Overflow } from '../../src/sessions/outbox-context.ts'
import { entryBytes, longQueueMessages } from '../../src/sessions/queue-limits.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { missed } from '../support/missed.ts'

const mebibyte = 2 ** 20
const persistent = { clean: false, expirySeconds: 10_000 }
const aboveMemory = longQueueMessages + 50
const numbers = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => String(from + at))

/** Topics below `fast` have the class `memory`. */
function keeping(overflow: Overflow): NonNullable<TestClusterOptions['keeping']> {
  const durabilityByTopic = [{ filter: parseFilter('fast/#').filter, durability: 'memory' }] as const
  return { durability: 'fsync', durabilityByTopic, overflow }
}

function setUp(options: TestClusterOptions = {}, nodes = ['a']) {
  const cluster = new TestCluster(nodes, { keeping: keeping('drop-newest'), ...options })
  const last = nodes.at(-1)!
  const user = (username = 'ann') => (options.logIns ? { username } : {})
  const publisher = cluster.client('a', 'publisher', user('publisher'))
  return {
    cluster,
    parts: () => cluster.machine(last).broker.parts,
    offline: (id: string, filter: string, username?: string): void => {
      const client = cluster.client(last, id, { ...persistent, ...user(username) })
      cluster.subscribe(client, filter, 1)
      client.disconnect()
      cluster.run(50)
    },
    /** @returns the reason codes */
    send: (topic: string, texts: readonly string[]): Set<number> => {
      const from = publisher.acked.length
      for (const text of texts) publisher.publish(topic, text, 1)
      cluster.until(() => publisher.acked.length === from + texts.length)
      return new Set(publisher.acked.slice(from).map(({ reason }) => reason))
    },
    receive: (id: string, node = last, username?: string): string[] => {
      const client = cluster.client(node, id, { ...persistent, ...user(username) })
      cluster.run(3000)
      return client.received.map(({ text }) => text)
    },
  }
}

describe('with the default limits, a long queue on disk loses nothing', () => {
  test('after a restart', () => {
    const { cluster, offline, send, receive } = setUp()
    offline('backend', 't')
    send('t', numbers(aboveMemory))
    cluster.crash('a', 'power')
    cluster.restart('a')
    expect(receive('backend')).toEqual(numbers(aboveMemory))
  })

  test('when its node was down, and its client returns on another one', () => {
    const { cluster, offline, send, receive } = setUp({}, ['a', 'b'])
    offline('backend', 't')
    cluster.crash('b')
    send('t', numbers(aboveMemory))
    cluster.restart('b')
    cluster.run(5000)
    expect(receive('backend', 'a')).toEqual(numbers(aboveMemory))
    cluster.audit()
  })
})

describe('the messages of a queue that are kept', () => {
  const limit = longQueueMessages
  for (const [name, options, topic, kept] of [
    ['without a disk', { stores: 'memory' }, 't', aboveMemory],
    ['in the class memory', {}, 'fast/t', aboveMemory],
    ['on disk with a configured limit', { limits: { queueMessages: limit } }, 't', limit],
    ['in memory with a higher limit', { limits: { queueMessages: limit + 7 } }, 'fast/t', limit + 7],
  ] as const)
    test(name, () => {
      const { offline, send, parts } = setUp(options)
      offline('backend', '#')
      send(topic, numbers(aboveMemory))
      expect([parts().sessions.get('backend')!.pending, missed(parts().ledger, 'queue-full')]).toEqual([
        kept,
        aboveMemory - kept,
      ])
    })

  test('drop-oldest removes no message on disk for one in memory', () => {
    const { cluster, offline, send, receive, parts } = setUp({ keeping: keeping('drop-oldest') })
    offline('backend', '#')
    parts().memory.setLimit(4 * (10_000 + cluster.node('a').routeBytes - cluster.node('a').gossip.ownBytes))
    send('t', ['stored'])
    send('fast/t', numbers(100))
    const [first, ...others] = receive('backend')
    expect([first, others.length > 10 && others.length < 100]).toEqual(['stored', true])
    expect(others).toEqual(numbers(others.length))
  })
})

test('a message on disk counts with its entry in the memory total, and one queue leaves room for the next', () => {
  const { offline, send, receive, parts } = setUp()
  // Memory is not measured here, so this changes only the total.
  parts().memory.setLimit(4 * 100 * entryBytes)
  parts().sessions.queueQuotas.usedByOthers = () => 0
  offline('forgotten', 'x')
  offline('backend', 'y')
  send('x', numbers(200))
  send('y', numbers(5))
  const { memory, disk, size } = parts().sessions.queueQuotas
  expect([memory.used, memory.refused, missed(parts().ledger, 'queue-full')]).toEqual([95 * entryBytes, 110, 110])
  expect([receive('forgotten'), receive('backend')]).toEqual([numbers(90), numbers(5)])
  expect([memory.used, disk.used, size.used]).toEqual([0, 0, 0])
})

for (const overflow of ['drop-newest', 'drop-oldest', 'reject'] as const)
  test(`an offline user leaves disk space for others: ${overflow}`, { tags: ['slow'] }, () => {
    const { cluster, offline, send, receive, parts } = setUp({ logIns: true, keeping: keeping(overflow) })
    cluster.machine('a').disk.capacity = 40 * mebibyte
    offline('forgotten', 'x', 'eve')
    offline('backend', 'y', 'ann')
    const reasons = new Set<number>()
    for (let round = 0; round < 100; round++) {
      for (const reason of send('x', ['x'.repeat(mebibyte / 2)])) reasons.add(reason)
      cluster.run(1000)
    }
    const { store, sessions, ledger } = parts()
    const { disk } = sessions.queueQuotas
    expect([store.full, disk.used > 20 * mebibyte, disk.refused > 0]).toEqual([false, true, overflow !== 'reject'])
    expect([[...reasons], missed(ledger, 'queue-full') > 0]).toEqual(
      overflow === 'reject' ? [[0, 0x97], false] : [[0], true],
    )
    send('y', numbers(100))
    expect(receive('backend', 'a', 'ann')).toEqual(numbers(100))
  })

for (const key of ['queueBytes', 'queueBytesTotal'])
  test(
    `below a configured ${key}, a full disk refuses the publisher and nothing is dropped`,
    { tags: ['slow'] },
    () => {
      const { cluster, offline, send, parts } = setUp({
        limits: { [key]: 2 ** 30 },
        keeps: { reserveBytes: 4 * mebibyte },
      })
      cluster.machine('a').disk.capacity = 28 * mebibyte
      offline('backend', 'x')
      const reasons = numbers(52).flatMap(() => [...send('x', ['x'.repeat(mebibyte / 2)])])
      expect([reasons.at(-1), missed(parts().ledger, 'queue-full')]).toEqual([0x97, 0])
    },
  )
