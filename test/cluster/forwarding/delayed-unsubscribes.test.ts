import { expect, test, vi } from 'vitest'
import { SessionClaims } from '../../../src/cluster/handover/claims.ts'
import { TestCluster } from '../support/test-cluster.ts'
import { unknownTarget } from '../../../src/cluster/handover/relay-target.ts'

// A session moves from a to b while c has no contact with b. Node c still sends messages for it to a, which forwards them to b.

const persistent = { clean: false, expirySeconds: 10_000 }

/** Creates a session that subscribed to `t` and `u/x` on a, and is now connected to b. Node c is partitioned from b. */
function moved() {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const first = cluster.persistentSubscriber('a', 's', 't')
  cluster.subscribe(first, 'u/x')
  first.disconnect()
  const publisher = cluster.client('c', 'p')
  cluster.partition(['a', 'b'], ['c'])
  cluster.run(10_000)
  return { cluster, client: cluster.client('b', 's', persistent), publisher }
}

function healPartition(cluster: TestCluster): void {
  cluster.heal()
  cluster.until(() => ['a', 'b'].every((node) => cluster.node('c').links.version(node) > 0))
}

test('a message published after UNSUBACK is not delivered, although its node still sends to the old one', () => {
  const { cluster, client, publisher } = moved()
  healPartition(cluster)
  client.unsubscribe('t')
  cluster.run(100)
  cluster.publish(publisher, 't', ['1', '2'], 2)
  cluster.publish(publisher, 'u/x', ['3'], 2)
  cluster.run(10_000)
  expect(client.texts).toEqual(['3'])
  cluster.audit()
})

test.each([
  ['stays up', false],
  ['restarts', true],
])('nor is one that was stored for the old node after UNSUBACK, if the new node %s', (_, restarts) => {
  const { cluster, client, publisher } = moved()
  client.unsubscribe('t')
  client.subscribe('u/+')
  client.unsubscribe('u/x')
  cluster.run(100)
  client.disconnect()
  cluster.publish(publisher, 't', ['1'], 2)
  cluster.publish(publisher, 'u/x', ['2'], 2)
  if (restarts) {
    cluster.crash('b')
    cluster.run(100)
    cluster.restart('b')
    cluster.run(3000)
  }
  healPartition(cluster)
  cluster.run(10_000)
  const again = cluster.client('b', 's', persistent)
  cluster.run(1000)
  // Another filter of the session matches this one.
  expect(again.texts).toEqual(['2'])
  cluster.audit()
})

test('nor when the session returns to the old node', () => {
  const { cluster, client, publisher } = moved()
  client.unsubscribe('t')
  cluster.run(100)
  client.disconnect()
  cluster.publish(publisher, 't', ['1'], 2)
  cluster.publish(publisher, 'u/x', ['2'], 2)
  const again = cluster.client('a', 's', persistent)
  healPartition(cluster)
  cluster.run(10_000)
  expect(again.texts).toEqual(['2'])
  cluster.audit()
})

test('after a clean start, the client gets no messages of the ended session', () => {
  const { cluster, client, publisher } = moved()
  client.disconnect()
  cluster.publish(publisher, 't', ['1'], 2)
  const clean = cluster.client('b', 's', { clean: true, expirySeconds: 10_000 })
  healPartition(cluster)
  cluster.run(10_000)
  expect(clean.texts).toEqual([])
  cluster.audit()
})

test('a relay that an older format has stored without its epoch delivers all messages', () => {
  const announceRelay = Reflect.get<SessionClaims, 'announceRelay'>(SessionClaims.prototype, 'announceRelay')
  const earlier = vi.spyOn(SessionClaims.prototype, 'announceRelay').mockImplementation(function (
    this: SessionClaims,
    clientId,
  ) {
    announceRelay.call(this, clientId, unknownTarget)
  })
  const { cluster, client, publisher } = moved()
  cluster.publish(publisher, 't', ['1'], 2)
  healPartition(cluster)
  cluster.run(10_000)
  earlier.mockRestore()
  expect(client.texts).toEqual(['1'])
  cluster.audit()
})
