import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

// Abuse class 11 in a cluster: a session belongs to its user on all nodes.

const persistent = { clean: false, expirySeconds: 10_000 }
const anna = { ...persistent, username: 'anna' }
const eve = { ...persistent, username: 'eve' }

test.each([
  ['resumed', eve],
  ['clean', { username: 'eve', clean: true }],
  ['3.1.1', { ...eve, version: 4 as const }],
])('abuse 11: refuses another user on another node, %s, and the session owner stays connected', (_, wanted) => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true })
  const owner = cluster.client('a', 's', anna)
  cluster.subscribe(owner, 't')
  const otherUser = cluster.dial('b', 's', wanted)
  cluster.until(() => otherUser.state === 'closed')
  expect(otherUser.reason).toBe('version' in wanted ? 2 : 0x85)
  cluster.run(100)
  expect(owner.state).toBe('connected')
  const publisher = cluster.client('b', 'p', { username: 'eve' })
  cluster.publish(publisher, 't', ['hers'])
  cluster.until(() => owner.received.length === 1)
  cluster.audit()
})

test('abuse 11: an offline session with a queue belongs to its user on all nodes', () => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true })
  const owner = cluster.client('a', 's', anna)
  cluster.subscribe(owner, 't')
  owner.disconnect()
  const publisher = cluster.client('b', 'p', { username: 'eve' })
  cluster.publish(publisher, 't', ['hers'])
  const otherUser = cluster.dial('b', 's', eve)
  cluster.until(() => otherUser.state === 'closed')
  expect([otherUser.reason, otherUser.received]).toEqual([0x85, []])
  const back = cluster.client('b', 's', anna)
  cluster.until(() => back.received.length === 1)
  expect([back.present, back.texts]).toEqual([true, ['hers']])
  cluster.audit()
})

test('with takeover, a session and its queue move to a new user on another node', () => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true, takesOver: true })
  const before = cluster.client('a', 's', anna)
  cluster.subscribe(before, 't')
  before.disconnect()
  const publisher = cluster.client('a', 'p', { username: 'eve' })
  cluster.publish(publisher, 't', ['queued'])
  const after = cluster.client('b', 's', eve)
  cluster.publish(publisher, 't', ['live'])
  cluster.until(() => after.received.length === 2)
  expect([after.present, after.texts]).toEqual([true, ['queued', 'live']])
  cluster.audit()
})

test('abuse 11: does not merge sessions of two users that started during a partition', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { logIns: true, settings: { absentOwner: 'fresh' } })
  const owner = cluster.client('a', 's', anna)
  cluster.subscribe(owner, 't')
  owner.disconnect()
  const publisher = cluster.client('a', 'p', { username: 'anna' })
  cluster.publish(publisher, 't', ['hers'])
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(30_000)
  const other = cluster.client('b', 's', eve)
  expect(other.present).toBe(false)
  cluster.heal()
  cluster.run(30_000)
  expect(other.received).toEqual([])
})

test('abuse 11: late messages of an ended session do not reach another user with the same client id', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { logIns: true })
  const owner = cluster.client('b', 's', anna)
  cluster.subscribe(owner, 't')
  owner.disconnect()
  const publisher = cluster.client('a', 'p', { username: 'anna' })
  cluster.partition(['a'], ['b'])
  cluster.until(() => !cluster.node('a').links.version('b') && !cluster.node('b').links.version('a'))
  cluster.run(3000)
  cluster.publish(publisher, 't', ['hers'])
  const moved = cluster.client('c', 's', anna)
  moved.disconnect()
  cluster.run(20_000)
  cluster.partition(['b'], ['a', 'c'])
  cluster.run(3000)
  cluster.client('c', 's', { username: 'anna', clean: true, expirySeconds: 0 }).disconnect()
  const other = cluster.client('c', 's', eve)
  cluster.subscribe(other, 'u')
  cluster.heal()
  cluster.run(30_000)
  expect(other.received).toEqual([])
  cluster.publish(publisher, 'u', ['his'])
  cluster.until(() => other.received.length === 1)
})

test.for([0, 1, 3])('a node that returns with old data leaves the session of a later user: %i moves', (moves) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { logIns: true, joinsAll: true })
  for (const node of ['a', 'b', 'c', 'a'].slice(3 - moves)) {
    cluster.client(node, 's', anna).disconnect()
    cluster.run(2000)
  }
  cluster.crash('a')
  cluster.run(10_000)
  cluster.node('b').evict('a')
  const later = cluster.client('b', 's', eve)
  cluster.subscribe(later, 't')
  later.disconnect()
  const publisher = cluster.client('c', 'p', { username: 'eve' })
  cluster.publish(publisher, 't', ['before'])
  cluster.restart('a')
  cluster.run(15_000)
  cluster.publish(publisher, 't', ['after'])
  const back = cluster.dial('c', 's', eve)
  cluster.run(3000)
  expect(back.texts).toEqual(['before', 'after'])
})

const cleanStarts = ['crash', 'partition'].flatMap((fault) =>
  ['anna', 'eve'].flatMap((username) => [0, 1000].map((expirySeconds) => ({ fault, username, expirySeconds }))),
)
test.for(cleanStarts)('a clean start ends an unreachable session only for its user: %o', ({ fault, ...options }) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { logIns: true, joinsAll: true })
  const owner = cluster.client('a', 's', anna)
  cluster.subscribe(owner, 't')
  owner.disconnect()
  const publisher = cluster.client('c', 'p', { username: 'anna' })
  cluster.publish(publisher, 't', ['before'])
  if (fault === 'crash') cluster.crash('a')
  else cluster.partition(['a'], ['b', 'c'])
  cluster.run(10_000)
  const other = cluster.client('b', 's', { ...options, clean: true })
  cluster.publish(publisher, 't', ['during'])
  if (fault === 'crash') cluster.restart('a')
  else cluster.heal()
  cluster.run(20_000)
  const back = cluster.dial('c', 's', anna)
  cluster.run(3000)
  const texts = options.username === 'eve' ? ['before', 'during'] : []
  expect([back.state, back.texts, other.texts]).toEqual(['connected', texts, []])
})

test.each([
  ['ba', 0, ['kept']],
  ['ba', 1000, ['kept']],
  ['ab', 1000, []],
  ['bab', 0, []],
])('in a partition, a resumes and b starts clean in the order %s, with expiry %i', (order, expirySeconds, texts) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('a', 's', 'old').disconnect()
  cluster.partition(['a'], ['b'])
  for (const node of order) {
    cluster.run(15_000)
    if (node === 'a') cluster.persistentSubscriber('a', 's', 't').disconnect()
    else cluster.client('b', 's', { clean: true, expirySeconds }).disconnect()
  }
  cluster.publish(cluster.client('a', 'p'), 't', ['kept'])
  cluster.heal()
  cluster.run(20_000)
  const back = cluster.persistentSubscriber('b', 's', 'other')
  cluster.run(1000)
  expect(back.texts).toEqual(texts)
})
