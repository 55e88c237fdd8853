import { describe, expect, test } from 'vitest'
import { crashMoments } from '../support/crash-moments.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'
import { bySize } from '../../support/size.ts'

// Messages that were stored for a session which is now on another node, and merged sessions: each message is delivered once.

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
/** The distance between the moments of a fault. */
const stepMs = bySize(7, 1)
const persistent = { clean: false, expirySeconds: 10_000 }
const networkConditions: TestClusterOptions['networkConditions'] = {
  latencyMs: [0.5, 3],
  syncMs: [1, 5],
  spikeProbability: 0,
}
const fresh: TestClusterOptions = { settings: { absentOwner: 'fresh' } }
const sorted = (texts: readonly string[]) => [...texts].sort((a, b) => Number(a) - Number(b))

function apart(cluster: TestCluster, a: string, b: string): void {
  cluster.partition([a], [b])
  cluster.until(() => !cluster.node(a).links.version(b) && !cluster.node(b).links.version(a))
  cluster.run(3000)
}

describe('messages for a node that the session has left', () => {
  test.each(['a', 'c'])('with a fresh session at %s, while its node was down', (where) => {
    const cluster = new TestCluster(['a', 'b', 'c'], fresh)
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const publisher = cluster.client('a', 'p')
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.run(500)
    cluster.crash('b')
    cluster.run(5000)
    cluster.publish(publisher, 't', numbers(300, 5), 2)
    const client = cluster.persistentSubscriber(where, 's', 't')
    cluster.publish(publisher, 't', numbers(5, 305), 2)
    cluster.restart('b')
    for (const text of numbers(50, 310)) {
      publisher.publish('t', text, 2)
      cluster.run(2)
    }
    cluster.run(10_000)
    expect(sorted(client.texts)).toEqual(numbers(360))
    cluster.audit()
  })

  test('moved to a third node, while the publisher could not reach the previous one', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const publisher = cluster.client('a', 'p')
    apart(cluster, 'a', 'b')
    cluster.publish(publisher, 't', numbers(5), 2)
    const client = cluster.client('c', 's', persistent)
    cluster.publish(publisher, 't', numbers(5, 5), 2)
    cluster.heal()
    cluster.run(10_000)
    expect(sorted(client.texts)).toEqual(numbers(10))
    cluster.audit()
  })

  test.each(['kill', 'power'] as const)('which crashes meanwhile, by %s', (how) => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const publisher = cluster.client('a', 'p')
    apart(cluster, 'a', 'b')
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.client('c', 's', { ...persistent, acks: false }).disconnect()
    cluster.publish(publisher, 't', numbers(5, 5), 2)
    cluster.crash('b', how)
    cluster.run(500)
    cluster.restart('b')
    cluster.run(3000)
    const client = cluster.client('d', 's', persistent)
    cluster.heal()
    cluster.run(10_000)
    expect(sorted(client.texts)).toEqual(numbers(10))
    cluster.audit()
  })

  test('moved from a restarted node that knows only the new one', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.persistentSubscriber('c', 's', 't').disconnect()
    const publisher = cluster.client('b', 'p')
    cluster.run(500)
    cluster.crash('c')
    cluster.run(3000)
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.crash('a')
    cluster.partition(['b'], ['a', 'c'])
    cluster.restart('a')
    cluster.restart('c')
    cluster.run(15_000)
    const client = cluster.client('a', 's', persistent)
    cluster.run(15_000)
    cluster.heal()
    cluster.run(10_000)
    expect(client.texts).toEqual(numbers(5))
    cluster.audit()
  })

  test("and the session returns before the publisher's node", () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const publisher = cluster.client('a', 'p')
    apart(cluster, 'a', 'b')
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.client('c', 's', { ...persistent, acks: false }).disconnect()
    cluster.publish(publisher, 't', numbers(5, 5), 2)
    const client = cluster.client('b', 's', persistent)
    cluster.heal()
    cluster.run(10_000)
    expect(sorted(client.texts)).toEqual(numbers(10))
    cluster.audit()
  })
})

describe('a session moves twice, while late messages reach its first node', () => {
  /** Connects the client to one node after the other, and acknowledges all messages. @returns the messages received on each node */
  const visitNodes = (cluster: TestCluster, first = 'd') => {
    const clients = [cluster.persistentSubscriber(first, 's', 't')]
    return {
      goes: (node: string) => {
        clients.at(-1)!.drop()
        clients.push(cluster.client(node, 's', persistent))
        cluster.run(500)
      },
      texts: () => clients.flatMap(({ texts }) => texts),
    }
  }

  test('direct messages are not forwarded again, even if they were the first of that publisher', () => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd', 'e'])
    const session = visitNodes(cluster)
    cluster.persistentSubscriber('d', 'other', 't').disconnect()
    const publisher = cluster.client('c', 'p')
    cluster.crash('e')
    cluster.run(3000)
    session.goes('b')
    cluster.crash('d')
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.run(500)
    session.goes('a')
    cluster.restart('d')
    cluster.restart('e')
    cluster.run(20_000)
    expect(session.texts()).toEqual(numbers(5))
    cluster.audit()
  })

  test.each([
    ['of its publisher had come to the second node', ['d']],
    ['had come to it', ['b', 'd']],
  ])('messages stored for its first node arrive, also if the session %s before', (_, nodes) => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'])
    const session = visitNodes(cluster, nodes[0])
    cluster.persistentSubscriber('b', 'other', 'u')
    const publisher = cluster.client('c', 'p')
    cluster.publish(publisher, 'u', ['before'], 2)
    for (const node of nodes.slice(1)) session.goes(node)
    apart(cluster, 'c', 'd')
    cluster.publish(publisher, 't', numbers(5), 2)
    session.goes('b')
    cluster.publish(publisher, 't', numbers(5, 5), 2)
    cluster.run(500)
    session.goes('a')
    cluster.heal()
    cluster.run(20_000)
    expect(sorted(session.texts())).toEqual(numbers(10))
    cluster.audit()
  })

  test('its next node knows the messages that arrived on both ways from a publisher whose node was down', () => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'])
    const session = visitNodes(cluster)
    const publisher = cluster.client('c', 'p')
    cluster.partition(['c'], ['a', 'b', 'd'])
    cluster.run(10_000)
    session.goes('b')
    cluster.run(1000)
    cluster.heal()
    cluster.partition(['b'], ['d'])
    const sent = numbers(600)
    for (const text of sent) {
      publisher.publish('t', text, 2)
      cluster.run(5)
    }
    session.goes('a')
    cluster.heal()
    cluster.run(20_000)
    expect(sorted(session.texts())).toEqual(sent)
    cluster.audit()
  })

  test.each(['a', 'ab', 'aeb'])(
    "direct messages are not repeated, wherever it moves while the publisher's node is down: %s",
    (nodes) => {
      const cluster = new TestCluster(['a', 'b', 'c', 'd', 'e'])
      const session = visitNodes(cluster)
      cluster.persistentSubscriber('d', 'other', 't').disconnect()
      const publisher = cluster.client('c', 'p')
      apart(cluster, 'c', 'd')
      session.goes('b')
      cluster.publish(publisher, 't', numbers(5), 2)
      cluster.run(500)
      cluster.crash('c')
      for (const node of nodes) session.goes(node)
      cluster.heal()
      cluster.restart('c')
      cluster.run(20_000)
      expect(session.texts()).toEqual(numbers(5))
      cluster.audit()
    },
  )
})

describe("a session has moved while the publisher's node was cut off", () => {
  // The partitioned node learns from one node that the session is gone, and from another where it is, in either order.
  test.each(bySize([1, 2], [1, 2, 3, 4, 5, 6, 7, 8]))(
    'it receives all messages from the return of that node on, seed %i',
    { tags: ['slow'] },
    (seed) => {
      const cluster = new TestCluster(['a', 'b', 'c', 'd'], {}, seed)
      const before = cluster.persistentSubscriber('d', 's', 't')
      const publisher = cluster.client('c', 'p')
      cluster.partition(['c'], ['a', 'b', 'd'])
      cluster.run(10_000)
      before.drop()
      const client = cluster.client('b', 's', persistent)
      cluster.run(500)
      cluster.heal()
      for (const text of numbers(200)) {
        publisher.publish('t', text, 2)
        cluster.run(5)
      }
      cluster.run(10_000)
      expect(before.texts).toEqual([])
      expect(sorted(client.texts)).toEqual(numbers(200))
      cluster.audit()
    },
  )

  test.each(bySize([1], [1, 2, 3, 4]))(
    'also if only its new node and that one have no link, seed %i',
    { tags: ['slow'] },
    (seed) => {
      const cluster = new TestCluster(['a', 'b', 'c', 'd'], {}, seed)
      const before = cluster.persistentSubscriber('d', 's', 't')
      const publisher = cluster.client('c', 'p')
      apart(cluster, 'b', 'c')
      cluster.run(10_000)
      before.drop()
      const client = cluster.dial('b', 's', persistent)
      for (const text of numbers(600)) {
        publisher.publish('t', text, 2)
        cluster.run(1)
      }
      cluster.heal()
      cluster.run(10_000)
      expect(before.texts).toEqual([])
      expect(sorted(client.texts)).toEqual(numbers(600))
      cluster.audit()
    },
  )

  test.each([
    [1, 37],
    [3, 39],
  ])('also if its previous node crashes then, seed %i, after %i ms', (seed, atMs) => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'], { networkConditions }, seed)
    const before = cluster.persistentSubscriber('d', 's', 't')
    const publisher = cluster.client('c', 'p')
    apart(cluster, 'b', 'c')
    cluster.run(2000)
    before.drop()
    const client = cluster.dial('b', 's', persistent)
    for (const text of numbers(100)) {
      if (text === String(atMs)) cluster.crash('d')
      publisher.publish('t', text, 2)
      cluster.run(1)
    }
    cluster.run(500)
    cluster.restart('d')
    cluster.run(4000)
    cluster.heal()
    cluster.run(10_000)
    const last = client.state === 'connected' ? client : cluster.client('b', 's', persistent)
    cluster.run(1000)
    expect(sorted(last.texts)).toEqual(numbers(100))
    cluster.audit()
  })
})

test.each([false, true])(
  "a session moves to a node that the publisher's cannot reach: no duplicates; its old node was killed before: %s",
  (isKilled) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
    cluster.persistentSubscriber('a', 'other', 't')
    const first = cluster.persistentSubscriber('b', 's', 't')
    const publisher = cluster.client('c', 'p')
    apart(cluster, 'a', 'c')
    // Messages that are stored for the session on a also belong to the session that arrives there later.
    cluster.publish(publisher, 't', numbers(5), 2)
    cluster.run(1000)
    if (isKilled) {
      cluster.crash('b')
      cluster.run(1000)
      cluster.restart('b')
      cluster.run(5000)
    }
    const second = cluster.client('a', 's', persistent)
    cluster.run(1000)
    cluster.heal()
    cluster.run(15_000)
    cluster.publish(publisher, 't', numbers(5, 5), 2)
    cluster.run(1000)
    expect([first.texts, second.texts]).toEqual([numbers(5), numbers(5, 5)])
    cluster.audit()
  },
)

test.each(bySize([2], [2, 4]))(
  "when the link between the old node and the publisher's breaks during a move, nothing is lost or repeated, seed %i",
  (seed) => {
    for (let atMs = 8; atMs < 40; atMs += stepMs) {
      const cluster = new TestCluster(['a', 'b', 'c', 'd'], { networkConditions }, seed)
      const before = cluster.persistentSubscriber('d', 's', 't')
      const publisher = cluster.client('c', 'p')
      cluster.persistentSubscriber('d', 'other', 't').disconnect()
      cluster.run(5000)
      before.drop()
      const client = cluster.dial('b', 's', persistent)
      for (const text of numbers(120)) {
        if (text === String(atMs)) cluster.breakLinks('c', 'd')
        publisher.publish('t', text, 2)
        cluster.run(1)
      }
      cluster.run(10_000)
      expect({ atMs, texts: sorted(client.texts) }).toEqual({ atMs, texts: numbers(120) })
    }
  },
  600_000,
)

test("the publisher's node still knows of a move after a power failure", { tags: ['slow'] }, () => {
  for (let atMs = 8; atMs < 30; atMs += bySize(6, 2)) {
    const cluster = new TestCluster(
      ['a', 'b', 'c', 'd'],
      { networkConditions: { latencyMs: [1, 1], syncMs: [1, 15], spikeProbability: 0 } },
      1,
    )
    const before = cluster.persistentSubscriber('d', 's', 't')
    cluster.run(5000)
    before.drop()
    const client = cluster.dial('b', 's', persistent)
    cluster.run(atMs)
    cluster.crash('c', 'power')
    cluster.run(2000)
    cluster.partition(['c'], ['a', 'b', 'd'])
    cluster.restart('c')
    cluster.until(() => cluster.machine('c').ready)
    cluster.publish(cluster.client('c', 'p'), 't', numbers(2), 2)
    cluster.run(500)
    cluster.heal()
    cluster.run(15_000)
    const last = client.state === 'connected' ? client : cluster.client('b', 's', persistent)
    cluster.run(1000)
    expect({ atMs, texts: last.texts }).toEqual({ atMs, texts: numbers(2) })
  }
})

describe('merging two sessions of one client', () => {
  const merging = (seed = 7) => {
    const cluster = new TestCluster(['a', 'b', 'c'], fresh, seed)
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    cluster.publish(cluster.client('a', 'p'), 't', numbers(20), 2)
    cluster.run(500)
    cluster.crash('b')
    cluster.run(5000)
    const client = cluster.persistentSubscriber('c', 's', 't')
    cluster.restart('b')
    cluster.until(() => cluster.node('b').links.version('c') > 0)
    return { cluster, client }
  }

  test('while the link breaks at every moment', () => {
    for (let atMs = 0; atMs < 30; atMs += stepMs) {
      const { cluster, client } = merging()
      cluster.run(atMs)
      cluster.breakLinks('b', 'c')
      cluster.run(15_000)
      expect({ atMs, texts: client.texts }).toEqual({ atMs, texts: numbers(20) })
      expect(cluster.machine('b').broker.sessions.get('s')).toBeUndefined()
      cluster.audit()
    }
  }, 600_000)

  describe.each(['b', 'c'])('while %s crashes', (victim) => {
    test.each(['kill', 'power'] as const)(
      'by %s, at every moment',
      (how) => {
        for (const atMs of crashMoments(how, 30)) {
          const { cluster } = merging(7 + atMs)
          const subscriber = cluster.machine('c').broker.sessions.get('s')!
          subscriber.connection?.close(0x98)
          cluster.run(atMs)
          cluster.crash(victim, how)
          cluster.run(500)
          cluster.restart(victim)
          cluster.run(15_000)
          const client = cluster.client('a', 's', persistent)
          cluster.run(1000)
          // Messages from before are not checked here.
          expect({ atMs, twice: client.texts.length - new Set(client.texts).size }).toEqual({ atMs, twice: 0 })
          expect(cluster.machine('b').broker.sessions.get('s')).toBeUndefined()
        }
      },
      600_000,
    )
  })
})

test.each([
  [1, 'kill'],
  [1, 'part'],
  [2, 'kill'],
  [2, 'part'],
] as const)(
  'clean sessions in a group, QoS %i, and the node of some is down (%s): other members get their messages',
  (qos, how) => {
    for (let atMs = 0; atMs < 4; atMs += bySize(1.5, 0.5)) {
      const cluster = new TestCluster(['a', 'b', 'c'], {}, 7 + 2 * atMs)
      const members = ['b', 'c'].map((node) => cluster.client(node, `m${node}`))
      for (const member of members) cluster.subscribe(member, '$share/g/t')
      const publisher = cluster.client('a', 'p')
      cluster.run(500)
      for (const text of numbers(20)) publisher.publish('t', text, qos)
      cluster.run(atMs)
      if (how === 'kill') cluster.crash('b')
      else cluster.partition(['b'], ['a', 'c'])
      cluster.until(() => publisher.acked.length === 20)
      cluster.run(5000)
      const texts = () => members.flatMap((member) => member.texts)
      const missing = () => numbers(20).filter((text) => !texts().includes(text))
      // With QoS 2, only that node knows whether the messages were delivered.
      if (qos === 1) expect({ atMs, missing: missing() }).toEqual({ atMs, missing: [] })
      if (how === 'kill') cluster.restart('b')
      else cluster.heal()
      cluster.run(10_000)
      expect({ atMs, missing: missing() }).toEqual({ atMs, missing: [] })
      for (const { texts } of members) expect(new Set(texts).size).toBe(texts.length)
      expect(cluster.node('a').forwarding.unserved).toBe(0)
      cluster.audit()
    }
  },
)

test('a shared message that arrives while its session moves reaches a member', () => {
  for (let atMs = 0; atMs < 30; atMs += stepMs) {
    const cluster = new TestCluster(['a', 'b', 'c'], {}, 7 + atMs)
    cluster.persistentSubscriber('a', 's', '$share/g/t').disconnect()
    const publishers = ['a', 'b', 'c'].map((node) => cluster.client(node, `p${node}`))
    cluster.run(300)
    const client = cluster.dial('b', 's', persistent)
    for (let i = 0; i < 30; i++) {
      for (const publisher of publishers) publisher.publish('t', `${publisher.id}${i}`, 2)
      cluster.run(1)
      if (i === atMs) cluster.breakLinks('a', 'b')
    }
    cluster.until(() => client.state !== 'new')
    cluster.run(10_000)
    const last = client.state === 'connected' ? client : cluster.client('b', 's', persistent)
    cluster.run(1000)
    const received = [...client.texts, ...(last === client ? [] : last.texts)]
    expect({ atMs, count: new Set(received).size, twice: received.length - new Set(received).size }).toEqual({
      atMs,
      count: 90,
      twice: 0,
    })
    cluster.audit()
  }
}, 600_000)

test.each([1, 2] as const)(
  "a shared subscription whose member moved while the publisher's node was cut off loses nothing, QoS %i",
  (qos) => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.persistentSubscriber('a', 's', '$share/g/t').disconnect()
    const publisher = cluster.client('b', 'p')
    cluster.partition(['b'], ['a', 'c'])
    cluster.run(10_000)
    cluster.publish(publisher, 't', numbers(5), qos)
    const client = cluster.client('c', 's', persistent)
    cluster.run(500)
    cluster.heal()
    // It learns of the new node only from the old one.
    cluster.partition(['b'], ['c'])
    for (const text of numbers(300, 5)) {
      publisher.publish('t', text, qos)
      cluster.run(5)
    }
    cluster.run(10_000)
    cluster.heal()
    cluster.run(10_000)
    expect([sorted(client.texts), cluster.node('b').forwarding.unserved]).toEqual([numbers(305), 0])
    cluster.audit()
  },
)
