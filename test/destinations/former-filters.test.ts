import { describe, expect, test } from 'vitest'
import type { BufferDefinition } from '../../src/outputs/definition.ts'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'
import { DestinationCluster, earliest, queue, stream } from './destination-cluster.ts'

const slow = { tags: ['slow'] }

describe.each([queue, stream])('after a change of its filter, %s gets what has waited on another node', (address) => {
  test('if its node was down', () => {
    const cluster = new DestinationCluster('ab').configure(address, { node: 'a' }, 2000)
    cluster.crash('a')
    cluster.send('b', ['waited'])
    cluster.configure(address, { node: 'a', filter: 'u' }, 0)
    cluster.restart('a')
    cluster.run(3000)
    cluster.consume('a', 't/#')
    cluster.send('b', ['too late'])
    cluster.send('b', ['new'], undefined, 'u')
    expect(cluster.consume('b', address, earliest).texts).toEqual(['waited', 'new'])
    cluster.audit()
  })

  test('once, after several changes, a restart and a move; and nothing of nodes that know the change', slow, () => {
    const cluster = new DestinationCluster('abc').configure(address, { node: 'a' }, 2000)
    cluster.persistentSubscriber('a', 'other', 't/#')
    cluster.partition(['c'], ['a', 'b'])
    for (const topic of ['t/a', 't/b']) cluster.send('c', [topic], undefined, topic)
    cluster.configure(address, { node: 'a', filter: 't/+' }, 0).configure(address, { node: 'b', filter: 't/b' }, 8000)
    cluster.powerCycle('a')
    for (const node of 'ab') cluster.send(node, ['too late'])
    cluster.heal()
    cluster.run(12_000)
    expect([cluster.hostsOf(address), cluster.consume('b', address, earliest).texts]).toEqual([['b'], ['t/a', 't/b']])
  })
})

describe('an output gets once what has waited on another node', () => {
  const toStream = { filters: [], stream: 's' }
  const cases: [string, streamFilter: string, ...Partial<BufferDefinition>[]][] = [
    ['another filter', 'v', { filters: ['u'] }],
    ['a stream that takes only some of it', 't/a', toStream],
    ['another filter, and later to a stream that has it', 't/#', { filters: ['u'] }, toStream],
  ]

  test.each(cases)('after a change to %s', slow, (_, filter, ...changes) => {
    const outputs = new SimulatedOutputs([bufferDefinition('out', { node: 'a' })])
    const cluster = new DestinationCluster('abc', { withBroker: outputs.attach })
    cluster.configure(stream, { node: 'a', filter }, 3000)
    cluster.partition(['c'], ['a', 'b'])
    for (const topic of ['t/a', 't/b']) cluster.send('c', [topic], undefined, topic)
    for (const change of changes) {
      const definitions = [bufferDefinition('out', { node: 'a', ...change })]
      for (const machine of cluster.machines.values())
        machine.process.enter(() => outputs.configure(machine, definitions))
      cluster.run(3000)
      cluster.heal()
      cluster.run(10_000)
    }
    expect(outputs.table('out').texts.sort()).toEqual(['t/a', 't/b'])
    expect(cluster.hostsOf('$output/out')).toEqual(changes.includes(toStream) ? [] : ['a'])
  })
})

test('a message for a new filter is refused while the node of its queue is down and would not get it', () => {
  const cluster = new DestinationCluster('ab').configure(queue, { node: 'a' }, 2000)
  cluster.crash('a')
  cluster.configure(queue, { node: 'a', filter: '+/a' }, 2000)
  const send = (topic: string): number[] => cluster.send('b', [topic], undefined, topic)
  expect(['t/a', 'u/a', 'u/b'].flatMap(send)).toEqual([0, 0x97, 0x10])
  cluster.restart('a')
  cluster.run(2000)
  send('v/a')
  expect(cluster.consume('b', queue).texts).toEqual(['t/a', 'v/a'])
})
