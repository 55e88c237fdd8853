import { describe, expect, test } from 'vitest'
import { bufferDefinition, SimulatedOutputs } from '../../sim/outputs.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { TestCluster } from '../support/test-cluster.ts'
import { everyNth } from '../../support/selection.ts'

/** The output runs on node a, and has a backlog that it sends one message at a time. */
function withBacklog<Cluster extends TestCluster>(create: (outputs: SimulatedOutputs) => Cluster) {
  const definition = bufferDefinition('out', { filters: ['out/#'], node: 'a' })
  const outputs = new SimulatedOutputs([definition])
  const table = outputs.table('out')
  const runs = (node: string): boolean => outputs.reader(cluster.machine(node), 'out') !== undefined
  /** The node of each batch, at the time when it is sent. */
  const senders: string[] = []
  const sinkOf = table.sink.bind(table)
  table.sink = (machine) => ({
    ...sinkOf(machine),
    open: (done) => machine.process.endOfTurn(() => done({ type: 'open' })),
    batch: () => {
      let count = 0
      return {
        get isFull() {
          return count > 0
        },
        add: () => void count++,
        send: (_end, done) => {
          const { process } = machine
          senders.push(machine.name)
          cluster.time.after(500, () => process.enter(() => done({ type: 'confirmed' })))
        },
        preview: () => [],
      }
    },
  })
  const cluster = create(outputs)
  const fill = (node: string, count: number): void =>
    cluster.publish(cluster.client(node, 'sensor'), 'out/a', Array<string>(count).fill('x'))
  cluster.until(() => runs('a'))
  fill('a', 200)
  return {
    cluster,
    runs,
    senders,
    fill,
    stoppedBy: () => outputs.buffers(cluster.machine('a')).stoppedBy,
    /** The nodes that have sent, in their order. */
    turns: () => senders.filter((node, at) => node !== senders[at - 1]).join(''),
    sendsWithin: (ms: number): boolean => {
      const before = senders.length
      cluster.run(ms)
      return senders.length > before
    },
    replace: (): void => {
      const b = cluster.machine('b')
      cluster.until(() => b.cluster.membership.state('a') === 'dead')
      b.process.enter(() => b.cluster.evict('a'))
      b.process.enter(() => outputs.configure(b, [{ ...definition, node: 'b' }]))
      cluster.until(() => b.broker.destinations.hosted.has('$output/out'))
      fill('b', 5)
      cluster.until(() => senders.includes('b'))
    },
  }
}

const plain = (nodes: string) =>
  withBacklog(({ attach }) => new TestCluster(nodes.split(''), { joinsAll: true, withBroker: attach }))
const replicated = (nodes: string) =>
  withBacklog(({ attach }) => new Deployment(nodes.split(''), { withBroker: attach }).begin())

describe.each(['ab', 'abc'])('in the cluster %s, an output', (nodes) => {
  const others = nodes.split('').slice(1)
  const timerOrders = everyNth([true, false], 2, nodes.length)

  test('stops behind a partition before the successor of its evicted node starts', () => {
    const { cluster, replace, turns, runs, stoppedBy } = plain(nodes)
    cluster.partition(['a'], others)
    replace()
    cluster.run(5000)
    expect([turns(), runs('a'), stoppedBy()]).toEqual(['ab', false, expect.stringContaining('cannot reach a majority')])
    cluster.heal()
    cluster.run(30_000)
    expect([turns(), runs('a')]).toEqual(['ab', false])
  })

  test.each(timerOrders)('sends nothing when its evicted node wakes up, timers first: %s', (timersFirst) => {
    const { cluster, replace, turns } = plain(nodes)
    cluster.machine('a').process.stop()
    replace()
    cluster.machine('a').process.resume(timersFirst)
    cluster.run(15_000)
    expect(turns()).toBe('ab')
  })

  test('continues after a partition', () => {
    const { cluster, runs, sendsWithin } = plain(nodes)
    cluster.partition(['a'], others)
    cluster.until(() => !runs('a'))
    cluster.heal()
    cluster.until(() => runs('a'))
    expect(sendsWithin(1000)).toBe(true)
  })

  test('continues when the processes of all other nodes end, also after its own restart', () => {
    const { cluster, sendsWithin } = plain(nodes)
    for (const node of others) cluster.crash(node)
    for (let second = 0; second < 15; second++) expect(sendsWithin(1000)).toBe(true)
    cluster.crash('a')
    cluster.restart('a')
    expect(sendsWithin(8000)).toBe(true)
  })

  test('continues when the other nodes hang and are then killed', () => {
    const { cluster, runs, sendsWithin } = plain(nodes)
    for (const node of others) cluster.machine(node).process.stop()
    cluster.until(() => !runs('a'))
    cluster.run(10_000)
    for (const node of others) cluster.crash(node)
    cluster.run(5000)
    for (let second = 0; second < 15; second++) expect(sendsWithin(1000)).toBe(true)
  })

  test.each(['partition', 'pause'])('stops when ended nodes start again during a %s', (fault) => {
    const { cluster, replace, turns, runs } = plain(nodes)
    for (const node of others) cluster.crash(node)
    cluster.run(2000)
    if (fault === 'pause') cluster.machine('a').process.stop()
    cluster.partition(['a'], others)
    for (const node of others) cluster.restart(node)
    replace()
    if (fault === 'pause') cluster.machine('a').process.resume(false)
    cluster.run(5000)
    expect([turns(), runs('a')]).toEqual(['ab', false])
  })

  test('continues when the addresses of ended nodes refuse connections again', () => {
    const { cluster, runs, sendsWithin } = plain(nodes)
    for (const node of others) cluster.crash(node)
    cluster.run(2000)
    cluster.partition(['a'], others)
    cluster.until(() => !runs('a'))
    cluster.heal()
    expect(sendsWithin(5000)).toBe(true)
  })

  test('stops without the replica and the other nodes before the failover', () => {
    const { cluster, senders, turns, runs } = replicated(nodes)
    cluster.database.cut.add('a')
    cluster.partition(['a'], others)
    cluster.until(() => cluster.database.rows.get('a')!.standIn !== undefined)
    const sent = senders.length
    cluster.until(() => others.some(runs))
    cluster.run(5000)
    expect([senders.slice(sent).includes('a'), turns().length, runs('a')]).toEqual([false, 2, false])
  })

  test.each(timerOrders)(
    'sends nothing when its node wakes up after a failover, timers first: %s',
    { tags: ['slow'] },
    (timersFirst) => {
      const { cluster, turns, runs } = replicated(nodes)
      cluster.machine('a').process.stop()
      cluster.until(() => others.some(runs))
      cluster.run(1000)
      cluster.database.cut.add('a')
      cluster.machine('a').process.resume(timersFirst)
      cluster.run(10_000)
      expect(turns()).toHaveLength(2)
    },
  )
})

test.each(['a', 'ab', 'abc'])('an outage of the database alone does not stop an output of %s', (nodes) => {
  const { cluster, sendsWithin } = replicated(nodes)
  for (const node of nodes) cluster.database.cut.add(node)
  for (let second = 0; second < 20; second++) expect(sendsWithin(1000)).toBe(true)
})

test('the majority continues without a silent node', () => {
  const { cluster, sendsWithin } = plain('abc')
  cluster.partition(['a', 'b'], ['c'])
  for (let second = 0; second < 20; second++) expect(sendsWithin(1000)).toBe(true)
})

test('the majority continues when an ended node becomes silent', () => {
  const { cluster, runs } = plain('abc')
  cluster.crash('c')
  cluster.run(2000)
  cluster.partition(['a', 'b'], ['c'])
  for (let step = 0; step < 1500; step++) {
    cluster.run(10)
    expect(runs('a')).toBe(true)
  }
})

test('a single broker that was paused waits for the database, until that counts as unreachable', () => {
  const { cluster, sendsWithin } = replicated('a')
  cluster.machine('a').process.stop()
  cluster.run(5000)
  cluster.database.cut.add('a')
  cluster.time.after(1, () => cluster.machine('a').process.resume(false))
  expect([sendsWithin(1500), sendsWithin(3000)]).toEqual([false, true])
})

test.each([
  ['ab', 'd'],
  ['abc', 'd'],
  ['abc', 'de'],
])('an output that is cut off from %s stays stopped when %s join its node', (nodes, newcomers) => {
  const { cluster, replace, turns, runs } = plain(nodes)
  cluster.run(2000)
  cluster.partition(['a', ...newcomers.split('')], nodes.split('').slice(1))
  replace()
  for (const node of newcomers) cluster.add(node, ['a'])
  cluster.until(() => [...cluster.node('a').reachable()].length === newcomers.length)
  cluster.run(8000)
  expect([turns(), runs('a')]).toEqual(['ab', false])
})
