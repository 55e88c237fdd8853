import { expect, test } from 'vitest'
import { createPartitions, createTopics, deleteTopics } from '../../../src/protocols/kafka/admin/apis.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { encodeBatch, produced } from './support/record-batches.ts'

const batch = encodeBatch([{ value: 'v' }])

function start(seed: number) {
  const moved: object[] = []
  const cluster = new TestCluster(
    ['a', 'b', 'c'],
    {
      withBroker: kafkaOf,
      networkConditions: { latencyMs: [1, 4], syncMs: [1, 4], spikeProbability: 0.05 },
      logged: ({ message, fields }) => void (message.includes('has moved') && moved.push(fields)),
    },
    seed,
  )
  cluster.run(3000)
  const clientOf = (node: string) =>
    new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
  /** The leaders of a topic as each node names them. */
  const views = (name: string): (string | undefined)[][] =>
    Array.from(cluster.machines.keys(), (node) => {
      const { brokers, topics } = clientOf(node).call(metadata, { topics: [{ name }] })
      return topics[0]!.partitions.map(({ leaderId }) => brokers.find(({ nodeId }) => nodeId === leaderId)?.host)
    })
  /** Call it directly after an answer. @returns the leaders, which all nodes must name */
  const leadersOf = (name: string, count: number): string[] => {
    const [leaders, ...others] = views(name)
    expect(leaders).toHaveLength(count)
    expect(leaders).not.toContain(undefined)
    for (const other of others) expect(other).toEqual(leaders)
    return leaders as string[]
  }
  const write = (name: string, leaders: readonly string[]): void => {
    for (const [index, node] of leaders.entries())
      expect(produced(clientOf(node), batch, name, index).errorCode).toBe(ErrorCode.none)
  }
  const expectAccepted = ({ topics }: { topics: readonly { errorCode: number }[] }): void =>
    expect(topics).toMatchObject([{ errorCode: ErrorCode.none }])
  return {
    cluster,
    moved,
    leadersOf,
    write,
    create: (node: string, name: string, partitions: number): string[] => {
      expectAccepted(clientOf(node).call(createTopics, { topics: [{ name, partitions }] }))
      return leadersOf(name, partitions)
    },
    grow: (node: string, name: string, count: number): string[] => {
      expectAccepted(clientOf(node).call(createPartitions, { topics: [{ name, count }] }))
      return leadersOf(name, count)
    },
    remove: (node: string, name: string): void => {
      expectAccepted(clientOf(node).call(deleteTopics, { names: [name] }, 5))
      leadersOf(name, 0)
    },
  }
}

const sizesOf = (leaders: readonly string[]): number[] =>
  [...new Set(leaders)].map((node) => leaders.filter((one) => one === node).length)

test('after each answer, all nodes name the final leaders, and these take records', () => {
  const { cluster, moved, create, grow, remove, write, leadersOf } = start(1)
  const anyNode = (): string => 'abc'.charAt(cluster.random.below(3))
  const topics = new Map<string, string[]>()
  for (let step = 0; step < 12; step++) {
    const name = `t${step % 4}`
    const before = topics.get(name)
    const grows = before !== undefined && cluster.random.chance(0.5)
    if (before && !grows) remove(anyNode(), name)
    const count = (grows ? before.length : 0) + 1 + cluster.random.below(5)
    const leaders = (grows ? grow : create)(anyNode(), name, count)
    if (grows) expect(leaders.slice(0, before.length)).toEqual(before)
    expect(Math.max(...sizesOf(leaders))).toBe(Math.ceil(count / 3))
    // Only partitions without records move by themselves.
    if (step % 3 === 0) write(name, leaders)
    topics.set(name, leaders)
  }
  cluster.run(3000)
  for (const [name, leaders] of topics) expect(leadersOf(name, leaders.length)).toEqual(leaders)
  expect(moved).toEqual([])
})

test('new partitions go to a node that has none of the topic, and stay there', () => {
  const { cluster, moved, create, grow, write } = start(2)
  write('t', create('a', 't', 6))
  cluster.add('d')
  cluster.run(3000)
  expect(grow('b', 't', 8).slice(6)).toEqual(['d', 'd'])
  cluster.run(3000)
  expect(moved).toEqual([])
})

test('a topic whose former partitions were just deleted by an operator is answered after its moves', () => {
  const { cluster, moved, create, leadersOf } = start(3)
  create('a', 't', 3)
  // The other nodes still count as the former hosts of their partitions.
  for (const node of 'bc') cluster.machine(node).broker.destinations.creation.votes.formerHosts.end = () => {}
  const { process, broker } = cluster.machine('a')
  process.enter(() => broker.destinations.partitions.delete('$stream/t'))
  cluster.run(500)
  const leaders = create('b', 't', 3)
  cluster.run(3000)
  expect([moved.length, sizesOf(leaders), leadersOf('t', 3)]).toEqual([1, [1, 1, 1], leaders])
})
