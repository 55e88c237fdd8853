import { expect, test } from 'vitest'
import { bufferAddress } from '../../src/destinations/address.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'

const slow = { tags: ['slow'] }

/** The output has run on a, which deletes its buffer while c is cut off. */
function deletedWithoutC(by: 'reload' | 'command') {
  const outputs = new SimulatedOutputs([bufferDefinition('out', { node: 'a' })])
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, withBroker: outputs.attach })
  const table = outputs.table('out')
  const hosts = () =>
    [...'abc'].filter((node) => cluster.machine(node).broker.destinations.hosted.has(bufferAddress('out')))
  let clients = 0
  const send = (node: string, text: string): void => {
    const client = cluster.client(node, `sensor-${clients++}`)
    client.publish('t/a', text, 1)
    cluster.until(() => client.acked.length === 1)
    expect(client.acked[0]!.reason).toBe(0)
  }
  const configure = (nodes: string, host: string | undefined, runMs = 6000): void => {
    const definitions = host === undefined ? [] : [bufferDefinition('out', { node: host })]
    outputs.definitionsOf = () => definitions
    for (const machine of [...nodes].map((node) => cluster.machine(node)))
      machine.process.enter(() => outputs.configure(machine, definitions))
    cluster.run(runMs)
  }
  cluster.until(() => outputs.reader(cluster.machine('a'), 'out') !== undefined)
  cluster.run(500)
  send('c', 'old')
  cluster.until(() => table.rows.length === 1)
  // A reload deletes it only if no node is known to have the output.
  if (by === 'reload') configure('c', undefined, 500)
  cluster.partition(['c'], ['a', 'b'])
  configure('ab', undefined, 8000)
  const a = cluster.machine('a')
  if (by === 'command') a.process.enter(() => outputs.buffers(a).delete('out'))
  cluster.run(500)
  expect(hosts()).toEqual([])
  return { cluster, table, hosts, send, configure }
}

test.each([
  ['reload', 'b', false],
  ['command', 'b', false],
  ['command', 'b', true],
  ['command', 'a', false],
] as const)(
  'deleted by a %s and configured on %s, it gets what a cut-off node has stored; restart: %s',
  slow,
  (by, host, restarts) => {
    const { cluster, table, hosts, send, configure } = deletedWithoutC(by)
    if (restarts) {
      cluster.crash('a', 'power')
      cluster.restart('a')
      cluster.run(8000)
    }
    configure('abc', host)
    send('b', 'again')
    send('c', 'during')
    cluster.heal()
    cluster.run(12_000)
    send('c', 'after')
    cluster.run(3000)
    expect([hosts(), table.texts]).toEqual([[host], ['old', 'again', 'during', 'after']])
  },
)

test(
  'while its former node lacks the output, another node keeps messages for it until all know of the deletion',
  slow,
  () => {
    const { cluster, table, hosts, send, configure } = deletedWithoutC('reload')
    configure('b', 'b')
    const client = cluster.client('b', 'p')
    client.publish('t/a', 'kept', 1)
    cluster.run(500)
    expect(client.acked[0]!.reason).toBe(0)
    cluster.heal()
    cluster.run(15_000)
    send('b', 'after')
    cluster.run(1000)
    expect([hosts(), table.texts]).toEqual([['b'], ['old', 'kept', 'after']])
  },
)
