import assert from 'node:assert/strict'
import { offsetFetch } from '../../../../src/protocols/kafka/groups/offsets.ts'
import { fetch } from '../../../../src/protocols/kafka/records/fetch.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import { decodeBatch } from '../../../protocols/kafka/support/record-batches.ts'
import { type Environment, SimulatedClient, type Steps, topic } from '../client.ts'
import type { Log } from '../history.ts'
import { coordinatorOf, group, retriable } from '../member.ts'
import type { TransactionHistory } from './history.ts'

export type TransactionEnvironment = Environment<TransactionHistory>

interface Fetched {
  readonly log: Log
  /** Where the reader continues. */
  readonly next: number
  readonly highWatermark: number
}

interface AbortedTransaction {
  readonly producerId: number
  readonly firstOffset: number
}

export const transactionalBit = 0x10
const controlBit = 0x20
const abortKey = '\0\0\0\0'

/** Undefined: the leader has failed or changed. */
export function* readCommitted(
  { history, random }: TransactionEnvironment,
  client: SimulatedClient,
  index: number,
  offset: number,
): Steps<Fetched | undefined> {
  const partition = `${client.topic}:${index}`
  // A small answer ends within a transaction.
  const topics = [{ name: client.topic, partitions: [{ index, offset, maxBytes: random.pick([150, 20_000, 20_000]) }] }]
  const request = { maxWaitMs: 400, minBytes: 1, isolationLevel: 1, topics }
  const result = (yield* client.call(yield* client.leaderOf(index), fetch, request, 12))?.topics[0]!.partitions[0]
  if (result === undefined || retriable.includes(result.errorCode)) return void client.leaders.delete(index)
  assert(result.errorCode === ErrorCode.none, `offset ${offset} of ${partition} has error ${result.errorCode}`)
  const { log, next } = withoutAborted(Buffer.from(result.records), result.abortedTransactions, offset)
  history.read(partition, offset, next, log)
  return { log, next, highWatermark: result.highWatermark }
}

/** A client drops the batches of a listed producer from the first offset of its transaction to its abort marker. */
function withoutAborted(
  bytes: Buffer,
  listed: readonly AbortedTransaction[],
  from: number,
): Pick<Fetched, 'log' | 'next'> {
  const ahead = listed.toSorted((one, other) => one.firstOffset - other.firstOffset)
  const aborting = new Set<number>()
  const log: Log = new Map()
  let next = from
  for (let at = 0; at < bytes.length;) {
    const batch = bytes.subarray(at, at + 12 + bytes.readInt32BE(at + 8))
    at += batch.length
    const attributes = batch.readInt16BE(21)
    const producerId = Number(batch.readBigInt64BE(43))
    const decoded = decodeBatch(batch)
    next = decoded.next!
    while (ahead.length > 0 && ahead[0]!.firstOffset < next) aborting.add(ahead.shift()!.producerId)
    if (attributes & controlBit) {
      if (decoded.records[0]?.key === abortKey) aborting.delete(producerId)
    } else if (!(attributes & transactionalBit && aborting.has(producerId))) {
      for (const { offset, value } of decoded.records) if (offset >= from) log.set(offset, String(value))
    }
  }
  return { log, next }
}

/** Follows a partition. */
export function* kafkaReader(environment: TransactionEnvironment, name: string, index: number): Steps {
  const client = new SimulatedClient(environment, name)
  for (let offset = 0; ; yield environment.random.below(300))
    offset = (yield* readCommitted(environment, client, index, offset))?.next ?? offset
}

/** Reads a partition up to its high watermark, and so waits until no transaction is open in it. */
export function* readToEnd(environment: TransactionEnvironment, name: string, index: number): Steps<Fetched> {
  const client = new SimulatedClient(environment, name)
  const log: Log = new Map()
  for (let offset = 0; ; yield 20) {
    const more = yield* readCommitted(environment, client, index, offset)
    if (more === undefined) continue
    for (const entry of more.log) log.set(...entry)
    offset = more.next
    if (offset >= more.highWatermark) return { ...more, log }
  }
}

/** Undefined: it is not stable, or not available. */
export function* stableOffset(
  { history }: TransactionEnvironment,
  client: SimulatedClient,
  node: string | undefined,
  index: number,
): Steps<number | undefined> {
  const check = history.beginOffsetFetch(index)
  const groups = [{ group, topics: [{ name: topic, partitions: [index] }] }]
  const response = yield* client.call(node, offsetFetch, { groups, requiresStable: true })
  const result = response?.groups[0]!.topics[0]?.partitions[0]
  if (result?.errorCode !== ErrorCode.none) return undefined
  check(result.offset, result.metadata)
  return Math.max(0, result.offset)
}

/** Members fetch an offset only after a rebalance or an abort, which would hide most wrong ones. */
export function* watchOffsets(environment: TransactionEnvironment): Steps {
  const { random, history } = environment
  const client = new SimulatedClient(environment)
  for (;;) {
    yield random.below(300)
    yield* stableOffset(environment, client, yield* coordinatorOf(client), random.below(history.partitions))
  }
}

/** Reads a stream from its start with each connection. @param received gets the values of the present connection */
export function* mqttReader(
  { cluster, random, history }: TransactionEnvironment,
  name: string,
  received: Set<string>,
): Steps {
  for (let connections = 0; ; connections++) {
    yield 500
    const machine = random.pick([...cluster.machines.values()])
    if (!machine.isUp || !machine.ready) continue
    const { process } = machine
    const client = cluster.dial(machine.name, `reader-${connections}`)
    const values: string[] = []
    received.clear()
    client.onPacket = (packet) => {
      if (packet.cmd === 'connack' && packet.reasonCode === 0)
        client.subscribe(`$stream/${name}`, 1, { 'stream-offset': 'earliest' })
      if (packet.cmd === 'publish') values.push(String(packet.payload))
    }
    while (machine.process === process && client.state !== 'closed' && (client.granted ?? 0) < 0x80) {
      yield 50
      // The broker would catch an error in `onPacket`.
      for (const value of values.splice(0)) {
        history.received('an MQTT client', value)
        received.add(value)
      }
    }
  }
}
