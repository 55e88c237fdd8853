import { partitionOfKey } from '../../destinations/partitions/murmur2.ts'
import type { SinkContext } from '../definition.ts'
import { convert, type ElementConversion } from '../each.ts'
import type { Batch, OpenResult, Position, SendResult, Sink } from '../sink.ts'
import { KafkaClient, type KafkaTarget, type KnownCluster } from './client.ts'
import { openFailure, mayBeTooLarge, sendFailure } from './failures.ts'
import { FormerProducers } from './former-producers.ts'
import { bytesOfRecords, describeRecord, type OutgoingRecord, outgoingRecord, type RecordSettings } from './records.ts'

/** By default, Kafka refuses a batch above 1 MiB. */
const requestBytes = 512 * 1024
/** A request is encoded in one turn. */
const requestRecords = 500
/** The library encodes only 32 bits of the difference between two timestamps. */
const requestSpanMs = 2 ** 30
/** After this time, requests of the full size are tried again. */
const reducedMs = 60_000

/** Produces to one topic. Each partition has one open request, so it keeps its order. */
export class KafkaSink implements Sink {
  readonly window = 1
  readonly #settings: KafkaTarget & RecordSettings
  readonly #context: SinkContext
  /** Offsets by id of the stored records of failed batches. While one partition fails, each attempt would repeat them. */
  readonly #stored = new Map<string, number>()
  /** The stream and generation of `#stored`. */
  #source = ''
  readonly #known: KnownCluster = {}
  /** The size of requests after one was too large. */
  #reduced = { bytes: requestBytes, untilMs: -Infinity }
  #client: KafkaClient | undefined
  #former: FormerProducers | undefined

  constructor(settings: KafkaTarget & RecordSettings, context: SinkContext) {
    this.#settings = settings
    this.#context = context
  }

  open(done: (result: OpenResult) => void): void {
    this.#former ??= new FormerProducers(this.#context)
    this.#client = new KafkaClient(this.#settings, this.#context.host.clock, this.#known)
    const opened = this.#client.partitionCount().then((): OpenResult => ({ type: 'open' }), openFailure)
    this.#answer(opened, done)
  }

  batch(): Batch {
    const records: OutgoingRecord[] = []
    let bytes = 0
    const conversion: ElementConversion<OutgoingRecord> = {
      each: this.#settings.each,
      part: (record) => outgoingRecord(record, this.#settings),
      sizeOf: (part) => part.bytes,
      keep(parts) {
        for (const part of parts) {
          records.push(part)
          bytes += part.bytes
        }
      },
    }
    return {
      get isFull() {
        return bytes >= requestBytes
      },
      add: (record) => convert(record, conversion),
      send: (end, done) => this.#answer(this.#send(this.#client!, records, end).catch(sendFailure), done),
      preview: () => records.map(describeRecord),
    }
  }

  close(): void {
    if (this.#known.producer?.isSettled) this.#former?.settle()
    this.#client?.close()
    this.#client = undefined
  }

  #answer<Result>(pending: Promise<Result>, done: (result: Result) => void): void {
    const client = this.#client
    void pending.then((result) => {
      if (client === this.#client) done(result)
    })
  }

  async #send(client: KafkaClient, records: readonly OutgoingRecord[], end: Position): Promise<SendResult> {
    const source = `${end.stream} ${end.generation}`
    if (source !== this.#source) this.#stored.clear()
    this.#source = source
    const count = await client.partitionCount()
    const { producer, clusterId } = this.#known
    if (producer && client === this.#client)
      await this.#former!.begin(`${clusterId}/${this.#settings.topic}`, String(producer.id))
    const partitions = new Map<number, OutgoingRecord[]>()
    for (const record of records) {
      if (this.#stored.has(record.id)) continue
      const partition = record.key === null ? record.offset % count : partitionOfKey(record.key, count)
      if (!partitions.has(partition)) partitions.set(partition, [])
      partitions.get(partition)!.push(record)
    }
    const sending = Array.from(partitions, ([partition, own]) => this.#produce(client, partition, own))
    const failures = (await Promise.allSettled(sending)).filter((result) => result.status === 'rejected')
    // A request that is too large can end the others on its connection.
    const failed = failures.find(({ reason }) => mayBeTooLarge(reason)) ?? failures[0]
    if (failed) {
      client.forgetLeaders()
      return sendFailure(failed.reason)
    }
    for (const [id, offset] of this.#stored) if (offset < end.offset) this.#stored.delete(id)
    return { type: 'confirmed', isRemembered: partitions.size === 0 }
  }

  async #produce(client: KafkaClient, partition: number, records: OutgoingRecord[]): Promise<void> {
    const { clock } = this.#context.host
    let maxBytes = clock.now() < this.#reduced.untilMs ? this.#reduced.bytes : requestBytes
    while (records.length > 0) {
      if (this.#context.buffer?.mayRun() === false) throw new Error('another node may have taken over')
      const taken = records.slice(0, requestLength(records, maxBytes))
      const first = taken[0]!
      if (this.#known.producer)
        await this.#former!.fence(partition, first.offset, (id) => client.fence(id, partition, first))
      try {
        await client.produce(partition, taken)
      } catch (error) {
        if (taken.length === 1 || !mayBeTooLarge(error)) throw error
        maxBytes = bytesOfRecords(taken) / 2
        this.#reduced = { bytes: maxBytes, untilMs: clock.now() + reducedMs }
        continue
      }
      records.splice(0, taken.length)
      for (const { id, offset } of taken) this.#stored.set(id, offset)
    }
  }
}

function requestLength(records: readonly OutgoingRecord[], maxBytes: number): number {
  let bytes = 0
  for (const [at, record] of records.entries()) {
    bytes += record.bytes
    const spanMs = Math.abs(Number(record.timestamp - records[0]!.timestamp))
    if (at === requestRecords || bytes > maxBytes || spanMs >= requestSpanMs) return Math.max(at, 1)
  }
  return records.length
}
