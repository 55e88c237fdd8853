import { expect, test } from 'vitest'
import { StompCluster } from './kit.ts'

const q = '/queue/jobs'
const manual = { ack: 'client-individual' }
const exclusive = { ...manual, 'activemq.exclusive': 'true' }

test.each(['a', 'ab'])('exclusive subscribers of an existing queue take over in turn, on the nodes %s', (nodes) => {
  const cluster = new StompCluster(nodes).fill(q, '0')
  const plain = cluster.subscriber(q)
  expect(cluster.seen(plain)).toBe('0')
  const [first, second] = [cluster.subscriber(q, exclusive), cluster.subscriber(q, exclusive)]
  const seen = () => [plain, first, second].map((client) => cluster.seen(client))
  cluster.fill(q, '12').fill(q, '3', { JMSXGroupID: 'g' })
  expect(seen()).toEqual(['0', '123', ''])
  first.call('ACK', { id: first.messages[2]!.headers['ack']! }).drop()
  cluster.fill(q, '4')
  expect(seen()).toEqual(['0', '123', '1*2*4'])
  second.close()
  expect(seen()[0]).toBe('01*2*4*')
})

test.each(['JMSXGroupID', '_AMQ_GROUP_ID'])('%s keeps each group at one subscriber of an existing queue', (name) => {
  const cluster = new StompCluster('ab')
  const clients = [cluster.subscriber(q), cluster.subscriber(q)]
  const groups = 'abcdefghijklm'.split('')
  for (const group of groups) cluster.fill(q, [`${group}1`, `${group}2`, `${group}3`], { [name]: group })
  const seen = clients.map((client) => cluster.seen(client))
  for (const group of groups) expect(seen.join('|')).toContain(`${group}1${group}2${group}3`)
  expect(seen).not.toContain('')
})

test('a group waits for its subscriber, lets other messages pass, and moves in order', () => {
  const cluster = new StompCluster()
  const one = { ...manual, 'prefetch-count': '1' }
  const first = cluster.subscriber(q, one)
  cluster.fill(q, 'abc', { JMSXGroupID: 'g' }).fill(q, 'x')
  const second = cluster.subscriber(q)
  expect([cluster.seen(first), cluster.seen(second)]).toEqual(['a', 'x'])
  first.drop()
  expect(cluster.seen(second)).toBe('xa*bc')
})

test.each([
  [exclusive, {}],
  [manual, { JMSXGroupID: 'g' }],
])('a subscriber that gets nothing does not lift the limit of a queue: %o %o', (subscribe, send) => {
  const cluster = new StompCluster()
  const limit = { 'x-max-length': '2', 'x-overflow': 'reject-publish' }
  cluster.subscriber(q, { ...subscribe, ...limit, 'prefetch-count': '1' })
  cluster.fill(q, 'a', send).subscriber(q)
  expect(() => cluster.fill(q, 'bcdefg', send)).toThrow('rejected')
})
