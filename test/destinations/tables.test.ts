import { expect, test } from 'vitest'
import { openDestinationTables, destinationPrefix } from '../../src/destinations/tables.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { numbers } from './kit.ts'
import { earliest, queue, DestinationCluster, stream } from './destination-cluster.ts'

const group = `$share/g/${stream}`
const tablesOf = (cluster: DestinationCluster) => openDestinationTables(cluster.machine('a').store)

/** A queue and a stream with 12 messages in segments. The stream has lost the first two, and its group has read five. */
function filled(checkpointBytes: number) {
  const cluster = new DestinationCluster('a', { keeps: { checkpointBytes } })
  cluster.configure(queue).withSmallTail(queue).configure(stream).withSmallTail(stream)
  for (const hosted of cluster.machine('a').broker.destinations.hosted.values())
    hosted.update({ createdSeconds: 1e9 + 7 })
  const member = cluster.consume('a', group)
  cluster.send('a', numbers(0, 5))
  member.disconnect()
  cluster.run(500)
  cluster.send('a', numbers(5, 12))
  cluster.destination(stream).logs[0]!.removeBefore(2)
  cluster.run(2000)
  return cluster
}

/** Kills the node, and lists its internal sessions for queues and streams. */
function storedSessions(cluster: DestinationCluster) {
  cluster.run(500)
  cluster.crash('a', 'kill')
  const found: { key: string; username: string | undefined }[] = []
  cluster.machine('a').inspect(({ sessions }) => {
    for (const { clientId, username } of sessions)
      if (clientId.startsWith(destinationPrefix))
        found.push({ key: clientId.slice(destinationPrefix.length), username })
  })
  cluster.restart('a')
  cluster.run(3000)
  return found
}

/** Stores the rows that `selects` chooses as format 4 did. */
function writeFormat4(cluster: DestinationCluster, selects: (index: number) => boolean) {
  const { store, broker } = cluster.machine('a')
  const { states, offsets, segments } = tablesOf(cluster)
  const rows = [
    ...[...states].map(([key, value]) => ({ table: states, key, value })),
    ...[...offsets].map(([key, value]) => ({ table: offsets, key, value })),
    ...[...segments].map(([key, { summary, present }]) => {
      return { table: segments, key, value: { ...summary, present: Buffer.from(present).toString('base64') } }
    }),
  ]
  const existing = [queue, stream].flatMap(
    (address) => broker.destinations.hosted.get(address)!.destination.logs[0]!.segments,
  )
  // The running node must not store its offset again.
  const running = cluster.destination(stream) as MessageStream
  running.group('g')!.key = undefined
  for (const { table, key, value } of rows.filter((_, index) => selects(index))) {
    const clientId = destinationPrefix + key
    const number = existing.find((segment) => segment.clientId === clientId)?.number ?? store.newSessionNumber()
    const never = { expirySeconds: Infinity, endDueMs: Infinity, willDueMs: Infinity }
    store.session({
      number,
      clientId,
      epoch: 0,
      username: JSON.stringify(value),
      will: undefined,
      online: false,
      ...never,
    })
    table.delete(key)
  }
}

test.each([512, 1_000_000])('only logs are sessions, with checkpoints after %i bytes', (checkpointBytes) => {
  const cluster = filled(checkpointBytes)
  const sessions = storedSessions(cluster)
  const { states, offsets, segments } = tablesOf(cluster)
  expect([...states.keys()].sort()).toEqual([queue, stream])
  expect([...offsets]).toMatchObject([[`${stream}/group/g`, { offset: 5 }]])
  expect(segments.size).toBeGreaterThan(2)
  const keys = [...segments.keys(), `${queue}/log/0/tail`, `${stream}/log/0/tail`].sort()
  expect(sessions.map(({ key }) => key).sort()).toEqual(keys)
  expect(sessions.filter(({ username }) => username !== undefined)).toEqual([])
})

test.each<[string, (index: number) => boolean]>([
  ['all rows', () => true],
  ['the even rows', (index) => index % 2 === 0],
  ['the odd rows', (index) => index % 2 === 1],
])('a start continues a conversion that has left %s in format 4', (_name, selects) => {
  const cluster = filled(1_000_000)
  writeFormat4(cluster, selects)
  expect(storedSessions(cluster).some(({ username }) => username !== undefined)).toBe(true)
  expect([...tablesOf(cluster).states].map(([, state]) => state.createdSeconds)).toEqual([1e9 + 7, 1e9 + 7])
  expect(cluster.consume('a', stream, earliest).texts).toEqual(numbers(2, 12))
  expect(cluster.consume('a', group, earliest).texts).toEqual(numbers(5, 12))
  expect(cluster.consume('a', queue).texts).toEqual(numbers(0, 12))

  // The old summaries do not replace later ones.
  cluster.destination(stream).logs[0]!.removeBefore(4)
  expect(storedSessions(cluster).filter(({ username }) => username !== undefined)).toEqual([])
  expect(cluster.consume('a', stream, earliest).texts).toEqual(numbers(4, 12))
  expect(cluster.destination(queue).messages).toBe(0)
})

test('a start deletes what an interrupted deletion has left', () => {
  const cluster = filled(1_000_000)
  for (const address of [queue, stream]) tablesOf(cluster).states.delete(address)
  cluster.powerCycle('a')
  // The configuration has created them again.
  expect([queue, stream].map((address) => cluster.destination(address).messages)).toEqual([0, 0])
  expect(
    storedSessions(cluster)
      .map(({ key }) => key)
      .sort(),
  ).toEqual([`${queue}/log/0/tail`, `${stream}/log/0/tail`])
  const { offsets, segments } = tablesOf(cluster)
  expect([offsets.size, segments.size]).toEqual([0, 0])
})

test('a deletion leaves no row', () => {
  const cluster = filled(1_000_000)
  for (const address of [queue, stream]) cluster.machine('a').broker.destinations.delete(address)
  const { states, offsets, segments } = tablesOf(cluster)
  expect([states.size, offsets.size, segments.size]).toEqual([0, 0, 0])
})
