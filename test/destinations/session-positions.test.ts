import { expect, test } from 'vitest'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { DestinationCluster, earliest, persistent, stream } from './destination-cluster.ts'
import { DestinationBroker, numbers } from './kit.ts'

const reader = { ...persistent, id: 'r' }

/** The stream is on `c`. The session `r` on `a` has read the message 0, and was away for 1 and 2. */
function start(options: ConstructorParameters<typeof DestinationCluster>[1] = {}) {
  const cluster = new DestinationCluster('abc', options).configure(stream, { node: 'c' })
  const client = cluster.consume('a', stream, reader)
  cluster.send('a', ['0'])
  client.disconnect()
  cluster.run(500)
  cluster.send('a', ['1', '2'])
  const remove = (node: string): void => {
    const { process, broker } = cluster.machine(node)
    process.enter(() => broker.sessions.end(broker.sessions.get('r')!))
  }
  const resume = (node: string): string[] => {
    const client = cluster.client(node, 'r', persistent)
    cluster.run(2000)
    return client.texts
  }
  const positions = (): number => (cluster.destination(stream) as MessageStream).readers.size
  return { cluster, remove, resume, positions }
}

test.for(['clean start', 'removal'])('a single broker frees the positions of a session at its %s', (how) => {
  const kit = DestinationBroker.stream({ partitions: 3 })
  const { sessions } = kit.broker
  const before = sessions.sessionQuota.used
  kit.consumer('r', { keeps: true }).client.send({ cmd: 'disconnect' })
  if (how === 'removal') sessions.end(sessions.get('r')!)
  else kit.connect('r', {}).client.send({ cmd: 'disconnect' })
  kit.runTurns()
  expect(sessions.sessionQuota.used).toBe(before)
})

test('a position that an earlier release has left is freed', () => {
  const cluster = new DestinationCluster('a').configure(stream)
  const hosted = () => cluster.destination(stream) as MessageStream
  hosted().restoreReader(`${stream}/client/r`, { offset: 0, keepSeconds: 1000 })
  cluster.run(5000)
  expect(hosted().readers.size).toBe(0)
})

test.for([
  ['removal', undefined],
  ['removal', 'b'],
  ['removal', 'c'],
  ['clean start', undefined],
  ['clean start', 'c'],
] as const)('a %s frees the position on another node; down: %s', ([how, down]) => {
  const { cluster, remove, positions } = start()
  if (down) cluster.crash(down)
  cluster.run(5000)
  if (how === 'removal') remove('a')
  else cluster.client('b', 'r', { ...persistent, clean: true })
  if (down === 'c') cluster.restart(down)
  cluster.run(8000)
  expect(positions()).toBe(0)
})

test.for([
  [undefined, true, ['3']],
  [undefined, false, ['3']],
  [earliest, false, numbers(0, 4)],
] as const)(
  'a later session that subscribes while the node is down inherits nothing: %j, %s',
  ([from, isBack, texts]) => {
    const { cluster, remove, resume } = start()
    cluster.crash('c')
    cluster.run(5000)
    remove('a')
    cluster.consume('b', stream, { ...reader, ...from }).disconnect()
    cluster.send('b', ['3'])
    const early = isBack ? cluster.client('b', 'r', persistent) : undefined
    cluster.restart('c')
    cluster.run(8000)
    expect(early?.texts ?? resume('b')).toEqual(texts)
  },
)

test('a session keeps its position while it moves to a node that the stream cannot reach, and while that is down', () => {
  const { cluster, resume, positions } = start()
  cluster.partition(['b'], ['c'])
  cluster.run(5000)
  cluster.client('b', 'r', persistent).disconnect()
  cluster.run(15_000)
  cluster.crash('b')
  cluster.heal()
  cluster.powerCycle('c')
  cluster.run(10_000)
  expect(positions()).toBe(1)
  cluster.restart('b')
  cluster.run(8000)
  expect(resume('a')).toEqual(['1', '2'])
})

test('a session keeps the position of one that was merged into it, also after restarts', () => {
  const { cluster, resume } = start({ settings: { absentOwner: 'fresh' } })
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(10_000)
  cluster.client('b', 'r', persistent).disconnect()
  cluster.heal()
  cluster.until(() => cluster.machine('a').broker.sessions.get('r') === undefined)
  for (const node of 'abc') cluster.powerCycle(node)
  cluster.run(8000)
  expect(resume('b')).toEqual(['1', '2'])
})

test('a position follows its stream and a drained session, and is then freed', () => {
  const { cluster, remove, positions } = start()
  cluster.configure(stream, { node: 'b' })
  const drained = cluster.drain('a')
  cluster.until(() => drained() !== undefined)
  cluster.run(8000)
  expect([cluster.hostsOf(stream), positions()]).toEqual([['b'], 1])
  remove(['b', 'c'].find((node) => cluster.machine(node).broker.sessions.get('r'))!)
  cluster.run(8000)
  expect(positions()).toBe(0)
})
