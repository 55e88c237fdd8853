import { expect, test } from 'vitest'
import type { TestClient } from '../cluster/support/client.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { jsonCodec } from '../../src/store/tables/codecs.ts'

const persistent = { clean: false, expirySeconds: 10_000 }
const names = [...'abcdefgh']

/** A subscriber that has got its SUBACK and two of eight retained messages. Its receive maximum stops the others, and later traffic overtakes them. */
function interrupted(qos: 1 | 2, nodes = ['a']) {
  const cluster = new TestCluster(nodes)
  const retain = (name: string, text: string): void => {
    const publisher = cluster.client('a', 'publisher')
    const id = publisher.publish(`r/${name}`, text, 2, { retain: true })
    cluster.until(() => publisher.hasAck(id))
    cluster.run(100)
  }
  for (const name of names) retain(name, name)
  const first = cluster.client('a', 'reader', { ...persistent, acks: false, receiveMaximum: 2 })
  cluster.subscribe(first, 'r/#', qos)
  cluster.run(100)
  // The broker stops holding traffic back once this UNSUBACK has waited for five seconds.
  first.unsubscribe('other')
  cluster.run(7000)
  expect(first.texts).toEqual(['a', 'b'])
  const restart = (how: 'kill' | 'power' = 'kill', node = 'a'): void => {
    cluster.crash(node, how)
    cluster.restart(node)
    cluster.run(3000)
  }
  const resume = (node = 'a'): TestClient => {
    const client = cluster.client(node, 'reader', persistent)
    cluster.run(500)
    return client
  }
  const rows = (node = 'a') => cluster.machine(node).broker.parts.store.table('retained-feeds', jsonCodec()).size
  return { cluster, first, retain, restart, resume, rows }
}

test.each([
  [1, 'kill'],
  [2, 'kill'],
  [2, 'power'],
] as const)('retained messages of a QoS %i subscription continue after a crash (%s)', (qos, how) => {
  const { restart, resume, rows } = interrupted(qos)
  restart(how)
  restart(how)
  const { received } = resume()
  expect(received).toMatchObject(names.map((text) => ({ text, qos, retain: true })))
  expect(rows()).toBe(0)
  restart(how)
  expect(resume().texts).toEqual([])
})

test.each([1, 2] as const)('a topic that changes meanwhile arrives once, with its new value (QoS %i)', (qos) => {
  const { retain, restart, resume, rows } = interrupted(qos)
  retain('e', 'e2')
  retain('f', '')
  retain('x', 'x')
  restart()
  retain('g', 'g2')
  restart()
  expect(resume().texts).toEqual(['a', 'b', 'c', 'e2', '', 'x', 'g2', 'd', 'h'])
  expect(rows()).toBe(0)
})

test('a later subscription gets a topic that has changed since an earlier one', () => {
  const { cluster, first, retain, restart, resume } = interrupted(2)
  retain('e', 'e2')
  cluster.subscribe(first, '+/e')
  restart()
  expect(resume().texts).toEqual(['a', 'b', 'c', 'e2', 'd', 'f', 'g', 'h', 'e2'])
})

test('a retained message with QoS 0 is not sent again', () => {
  const { cluster, restart, resume } = interrupted(1)
  cluster.client('a', 'publisher').publish('r/d', 'at most once', 0, { retain: true })
  cluster.run(1000)
  restart()
  expect(resume().texts).toEqual([...'abcefgh'])
})

test.each([0, 2, 4, 6, 8])('a topic that changes %i ms after a move has begun arrives once', (ms) => {
  const { cluster, first } = interrupted(2, ['a', 'b'])
  const publishers = ['a', 'b'].map((node) => cluster.client(node, `at-${node}`))
  first.drop()
  const moved = cluster.dial('b', 'reader', persistent)
  cluster.run(ms)
  publishers[0]!.publish('r/g', 'g2', 2, { retain: true })
  publishers[1]!.publish('r/h', 'h2', 2, { retain: true })
  cluster.run(1000)
  expect(moved.texts.filter((text) => text.startsWith('g')).join()).toMatch(/^(g,)?g2$/)
  expect(moved.texts.filter((text) => text.startsWith('h')).join()).toMatch(/^(h,)?h2$/)
})

test('UNSUBSCRIBE ends the retained messages, also after a crash', () => {
  const { cluster, first, retain, restart, resume, rows } = interrupted(2)
  retain('e', 'e2')
  first.unsubscribe('r/#')
  cluster.run(100)
  expect(rows()).toBe(0)
  restart()
  expect(resume().texts).toEqual(['a', 'b', 'c', 'e2'])
})

test('the end of a session removes its rows and frees its share', () => {
  const { cluster, retain, restart, rows } = interrupted(2)
  const size = () => cluster.machine('a').broker.sessions.get('reader')!.keptBytes
  const before = size()
  retain('e', 'e2')
  restart()
  expect([rows(), size() > before]).toEqual([2, true])
  cluster.client('a', 'reader')
  expect(rows()).toBe(0)
})

test('nothing is stored if no retained message matches, for QoS 0, or for a session that is not persistent', () => {
  const { cluster, first, rows } = interrupted(2)
  cluster.subscribe(first, 'other/#')
  cluster.subscribe(first, 'r/+', 0)
  cluster.subscribe(cluster.client('a', 'brief', { acks: false, receiveMaximum: 1 }), 'r/#')
  expect(rows()).toBe(1)
})

test.each([1, 2] as const)('retained messages continue on the node that a session moves to (QoS %i)', (qos) => {
  const { cluster, first, retain, restart, resume, rows } = interrupted(qos, ['a', 'b'])
  retain('e', 'e2')
  first.drop()
  cluster.client('b', 'reader', { ...persistent, acks: false, receiveMaximum: 1 })
  cluster.run(500)
  restart('kill', 'b')
  expect(resume('b').texts).toEqual(['a', 'b', 'c', 'e2', 'd', 'f', 'g', 'h'])
  expect([rows('a'), rows('b')]).toEqual([0, 0])
})
