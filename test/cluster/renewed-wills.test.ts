import { expect, test } from 'vitest'
import { TestCluster } from './support/test-cluster.ts'

const sessions = [
  { absentOwner: 'wait', clean: true, expirySeconds: 0 },
  { absentOwner: 'wait', clean: true, expirySeconds: 1000 },
  { absentOwner: 'fresh', clean: true, expirySeconds: 0 },
  { absentOwner: 'fresh', clean: false, expirySeconds: 1000 },
] as const
// The node is down for 15 seconds, so one delay ends before its return, and one after it.
const wills = [{}, { retain: true }, { delaySeconds: 5 }, { delaySeconds: 30 }]
const visitors = [
  { visitor: 'the same client', username: 'ann@north', published: [] },
  { visitor: 'another user', username: 'bob@north', published: ['old'] },
  { visitor: 'another tenant', username: 'ann@south', published: ['old'] },
  { visitor: 'nobody', username: undefined, published: ['old'] },
]
const cases = sessions.flatMap((session) =>
  wills.flatMap((options) => visitors.map((visitor) => ({ session, options, ...visitor }))),
)

test.for(cases)(
  'a node returns while $visitor is online elsewhere: $session, will $options',
  ({ session: { absentOwner, ...session }, options, username, published }) => {
    const cluster = new TestCluster(['a', 'b'], { logIns: true, settings: { absentOwner } })
    const watcher = cluster.client('b', 'watcher', { username: 'ann@north' })
    cluster.subscribe(watcher, 't')
    cluster.client('a', 'lamp', { ...session, username: 'ann@north', will: { topic: 't', payload: 'old', ...options } })
    cluster.run(500)
    cluster.crash('a')
    cluster.run(15_000)
    const will = { topic: 't', payload: 'new' }
    const lamp = username === undefined ? undefined : cluster.client('b', 'lamp', { ...session, username, will })
    if ('retain' in options) lamp?.publish('t', 'online', 1, { retain: true })
    cluster.run(500)
    cluster.restart('a')
    cluster.run(40_000)
    expect(watcher.texts.filter((text) => text === 'old')).toEqual(published)
    if (published.length > 0) return
    lamp!.drop()
    cluster.run(1000)
    expect(watcher.texts.at(-1)).toBe('new')
  },
)

test('the will of a client that has visited another node and left again is published', () => {
  const cluster = new TestCluster(['a', 'b'], { settings: { absentOwner: 'fresh' } })
  const watcher = cluster.persistentSubscriber('b', 'watcher', 't')
  const session = { clean: false, expirySeconds: 1000 }
  cluster.client('a', 'lamp', { ...session, will: { topic: 't', payload: 'gone' } })
  cluster.run(500)
  cluster.crash('a')
  cluster.run(15_000)
  cluster.client('b', 'lamp', session).disconnect()
  cluster.restart('a')
  cluster.run(10_000)
  expect(watcher.texts).toEqual(['gone'])
})

test.each([
  ['crash', 'stays', 'b'],
  ['crash', 'leaves', 'b'],
  ['crash', 'was earlier', 'gone'],
  ['partition', 'stays', 'b'],
  ['loss in a partition', 'stays', 'b'],
  ['loss in a partition', 'is lost', 'gone'],
])('after a %s of a, with a connection to b that %s, "%s" is retained', (fault, onB, text) => {
  const cluster = new TestCluster(['a', 'b'])
  const will = { topic: 't', payload: 'gone', retain: true }
  const visit = () => {
    const client = cluster.client('b', 'lamp', { will })
    client.publish('t', 'b', 1, { retain: true })
    cluster.run(500)
    if (onB === 'leaves' || onB === 'was earlier') client.disconnect()
    return client
  }
  // With a subscriber, the will arrives in a publish frame.
  if (fault === 'partition') cluster.persistentSubscriber('b', 'watcher', 't')
  const earlier = onB === 'was earlier' ? visit() : undefined
  const old = cluster.client('a', 'lamp', { will })
  cluster.run(500)
  if (fault === 'crash') cluster.crash('a')
  else cluster.partition(['a'], ['b'])
  cluster.run(15_000)
  const lamp = earlier ?? visit()
  if (fault === 'loss in a partition') old.drop()
  if (fault === 'crash') cluster.restart('a')
  else cluster.heal()
  cluster.run(20_000)
  if (onB === 'is lost') lamp.drop()
  cluster.run(500)
  const readers = ['a', 'b'].map((node) => cluster.persistentSubscriber(node, `reader-${node}`, 't'))
  cluster.run(500)
  expect(readers.map(({ texts }) => texts)).toEqual([[text], [text]])
})

const faults = ['freeze, timers first', 'freeze, sockets first', 'split', 'split that outlasts the connection'] as const
const outages = faults.flatMap((fault) =>
  [0, 1000].flatMap((expirySeconds) =>
    [false, true].flatMap((retain) => visitors.map((visitor) => ({ fault, expirySeconds, retain, ...visitor }))),
  ),
)

test.for(outages)(
  'a node ends a $fault while $visitor is online elsewhere: expiry $expirySeconds, retain $retain',
  ({ fault, expirySeconds, retain, username, published }) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { logIns: true, joinsAll: true })
    const watcher = cluster.client('c', 'watcher', { username: 'ann@north', clean: false, expirySeconds: 1000 })
    cluster.subscribe(watcher, 't')
    const will = { topic: 't', payload: 'old', retain }
    const old = cluster.client('a', 'lamp', { username: 'ann@north', expirySeconds, will })
    cluster.run(500)
    const { process } = cluster.machine('a')
    if (fault.startsWith('freeze')) process.stop()
    else cluster.partition(['a'], ['b', 'c'])
    cluster.run(15_000)
    const isSame = published.length === 0
    const options = { expirySeconds, will: isSame ? will : { topic: 'other', payload: '' } }
    if (username !== undefined)
      cluster.client('b', 'lamp', { ...options, username }).publish('t', 'online', 1, { retain })
    cluster.run(100)
    if (fault !== 'split') old.drop()
    cluster.run(500)
    if (process.isStopped) process.resume(fault === 'freeze, timers first')
    cluster.heal()
    cluster.run(10_000)
    if (fault === 'split') old.drop()
    cluster.run(1000)
    expect(watcher.texts.filter((text) => text === 'old')).toEqual(published)
    cluster.audit()
  },
)

test('a request for a session that has waited for a frozen node causes no will', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  const watcher = cluster.persistentSubscriber('c', 'watcher', 't')
  const will = { topic: 't', payload: 'gone' }
  const old = cluster.client('a', 'lamp', { will })
  cluster.run(500)
  const { process } = cluster.machine('a')
  process.stop()
  cluster.dial('b', 'lamp')
  cluster.run(15_000)
  cluster.client('b', 'lamp', { will })
  process.resume(false)
  cluster.run(10_000)
  expect([old.state, watcher.texts]).toEqual(['closed', []])
})

test('a will is not delayed while another node is down', () => {
  const cluster = new TestCluster(['a', 'b'])
  const watcher = cluster.persistentSubscriber('a', 'watcher', 't')
  const lamp = cluster.client('a', 'lamp', { will: { topic: 't', payload: 'gone' } })
  cluster.crash('b')
  cluster.run(15_000)
  lamp.drop()
  cluster.run(20)
  expect(watcher.texts).toEqual(['gone'])
})
