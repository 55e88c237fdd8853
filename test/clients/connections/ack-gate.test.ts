import { expect, test } from 'vitest'
import { RemoteAckCounter } from '../../../src/coordination/port/cluster-port.ts'
import { AckGate, type AckSender, type AckRecipient } from '../../../src/clients/connections/ack-gate.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import type { Durability, Lsn } from '../../../src/store/port.ts'

/** A store whose written and synced positions the test sets. */
class Progress extends MemoryStore {
  override durable: Lsn = 0
  override written: Lsn = 0
  override stalled = false
  #tell = () => {}

  override onProgress(listener: () => void): void {
    this.#tell = listener
  }

  override reached(durability: Durability): Lsn {
    return durability === 'os' ? this.written : this.durable
  }

  reach(written: Lsn, durable: Lsn): void {
    this.written = written
    this.durable = durable
    this.#tell()
  }
}

function gate() {
  const store = new Progress()
  const acks = new AckGate(store)
  const sent: number[] = []
  const client = { heldAcks: 0, heldSyncs: 0, state: 'connected' } as AckRecipient
  const other = { heldAcks: 0, heldSyncs: 0, state: 'connected' } as AckRecipient
  const promise = (packetId: number, lsn: Lsn, durability: Durability, wait?: RemoteAckCounter, to = client) =>
    acks.sendWhenDurable(to, lsn, (_client, id) => sent.push(id), packetId, 0, durability, wait)
  return { store, acks, sent, promise, client, other }
}

test('an acknowledgement that needs a written record does not wait for those that need a sync, and causes no sync', () => {
  const { store, acks, sent, promise } = gate()
  promise(1, 100, 'fsync')
  promise(2, 200, 'os')
  promise(3, 0, 'memory')
  store.reach(150, 0)
  expect(sent).toEqual([])
  // The sync covered only the first record, and no other sync was requested.
  store.reach(250, 150)
  expect(sent).toEqual([1, 2, 3])
  expect(acks.held).toBe(0)
})

test('an acknowledgement of an unmatched message does not wait for the store', () => {
  const { store, sent, promise } = gate()
  promise(1, 100, 'os')
  promise(2, 0, 'fsync')
  store.reach(50, 50)
  expect(sent).toEqual([])
  store.reach(150, 50)
  expect(sent).toEqual([1, 2])
})

test('an acknowledgement that needs a sync does not delay those that need only a write', () => {
  const { store, sent, promise } = gate()
  promise(1, 100, 'os')
  promise(2, 200, 'fsync')
  store.reach(150, 0)
  expect(sent).toEqual([1])
  store.reach(250, 0)
  expect(sent).toEqual([1])
  store.reach(250, 250)
  expect(sent).toEqual([1, 2])
})

function waitFor(words: number): RemoteAckCounter {
  const wait = new RemoteAckCounter()
  for (; words > 0; words--) wait.hold()
  return wait
}

test('an acknowledgement that waits for other nodes delays only later ones to the same client', () => {
  const { store, acks, sent, promise, client, other } = gate()
  const wait = waitFor(2)
  store.reach(100, 100)
  promise(1, 0, 'fsync', wait)
  promise(2, 0, 'memory')
  promise(3, 50, 'fsync', undefined, other)
  expect(sent).toEqual([3])
  wait.release()
  expect(sent).toEqual([3])
  wait.release()
  expect(sent).toEqual([3, 1, 2])
  expect([acks.held, client.heldAcks, client.heldSyncs]).toEqual([0, 0, 0])
})

test('answers of other nodes that arrive out of order release the acknowledgements in order', () => {
  const { store, acks, sent, promise } = gate()
  const [first, second] = [waitFor(1), waitFor(1)]
  promise(1, 100, 'fsync', first)
  promise(2, 0, 'fsync', second)
  promise(3, 200, 'os')
  second.release()
  store.reach(300, 50)
  first.release()
  expect(sent).toEqual([])
  store.reach(300, 150)
  expect(sent).toEqual([1, 2, 3])
  expect(acks.held).toBe(0)
})

test('a wait for other nodes does not delay acknowledgements that the store has released before', () => {
  const { store, acks, sent, promise } = gate()
  const wait = waitFor(1)
  promise(1, 100, 'fsync')
  promise(2, 0, 'fsync', wait)
  wait.release()
  expect(sent).toEqual([])
  store.reach(150, 150)
  expect(sent).toEqual([1, 2])
  expect(acks.held).toBe(0)
})

test('a share of another node that moved to this one waits for the local store', () => {
  const { store, acks, sent, promise } = gate()
  const wait = waitFor(1)
  store.reach(100, 100)
  promise(1, 50, 'fsync', wait)
  wait.lsn = 120
  wait.release()
  expect(sent).toEqual([])
  store.reach(200, 130)
  expect(sent).toEqual([1])
  // The confirmation may arrive before the acknowledgement is held.
  const over = waitFor(1)
  over.lsn = 300
  over.release()
  promise(2, 0, 'fsync', over)
  expect(sent).toEqual([1])
  store.reach(400, 400)
  expect(sent).toEqual([1, 2])
  expect(acks.held).toBe(0)
})

test('drops the pending acknowledgements of a closed connection', () => {
  const { acks, sent, promise, client } = gate()
  const wait = waitFor(1)
  promise(1, 0, 'memory', wait)
  promise(2, 0, 'memory')
  Object.assign(client, { state: 'closed' })
  wait.release()
  expect(sent).toEqual([])
  expect([acks.held, client.heldAcks]).toEqual([0, 0])
})

test('on a full disk, refuses waiting messages in order, and keeps what cannot be refused waiting', () => {
  const { store, acks, sent, client, other } = gate()
  const refused: number[] = []
  const plain: AckSender = (_client, id) => sent.push(id)
  const refusable: AckSender = Object.assign((_client: typeof client, id: number) => sent.push(id), {
    refuse: (_client: typeof client, id: number) => refused.push(id),
  })
  store.reach(100, 100)
  acks.sendWhenDurable(client, 200, refusable, 1, 0, 'os')
  acks.sendWhenDurable(client, 210, refusable, 2, 0, 'fsync')
  acks.sendWhenDurable(client, 0, plain, 3, 0, 'memory')
  acks.sendWhenDurable(other, 220, plain, 4, 0, 'fsync')
  acks.sendWhenDurable(other, 230, refusable, 5, 0, 'fsync')
  store.stalled = true
  store.reach(100, 100)
  expect([refused, sent]).toEqual([[1, 2], [3]])
  expect([client.heldAcks, client.heldSyncs, other.heldAcks, other.heldSyncs]).toEqual([0, 0, 2, 2])
  store.stalled = false
  store.reach(300, 300)
  expect([refused, sent]).toEqual([
    [1, 2],
    [3, 4, 5],
  ])
  expect(acks.held).toBe(0)
})

test('on a full disk, also refuses messages that waited for other nodes first', () => {
  const { store, acks, sent, client } = gate()
  const wait = waitFor(1)
  const refusable: AckSender = Object.assign(() => sent.push(0), {
    refuse: (_client: typeof client, id: number) => sent.push(id),
  })
  acks.sendWhenDurable(client, 100, refusable, 1, 0, 'fsync', wait)
  store.stalled = true
  store.reach(50, 50)
  expect(sent).toEqual([])
  wait.release()
  expect(sent).toEqual([1])
  expect([acks.held, client.heldAcks]).toEqual([0, 0])
})

test('with a replica, `fsync` waits for the sync and `replicated` also for the copy', () => {
  const reached = { replicated: 0, fsync: 0, os: 100, memory: 100 }
  const { store, sent, promise, other } = gate()
  Object.assign(store, { highestDurability: 'replicated', reached: (level: Durability) => reached[level] })
  promise(1, 10, 'replicated')
  promise(2, 20, 'fsync', undefined, other)
  store.reach(100, 0)
  expect(sent).toEqual([])
  reached.fsync = 100
  store.reach(100, 0)
  expect(sent).toEqual([2])
  store.reach(100, 100)
  expect(sent).toEqual([2, 1])
})
