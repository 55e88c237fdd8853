import { type HostPort, hostPortText } from '../../base/util/host-port.ts'
import { partitionOfKey } from '../../destinations/partitions/murmur2.ts'
import type { SinkContext } from '../definition.ts'
import { convert, type ElementConversion } from '../../payloads/expressions/each.ts'
import type { Batch, Blocked, FailureReason, OpenResult, Position, SendResult, Sink } from '../sink.ts'
import { type Batches, bytesOfBatches, nextRequest } from './batches.ts'
import { KafkaClient, type KafkaTarget, type KnownCluster } from './client.ts'
import {
  hasError,
  idempotenceErrors,
  mayBeTooLarge,
  openFailure,
  sendFailure,
  sequenceErrors,
  withIdempotenceAdvice,
} from './failures.ts'
import { MissingTopic, type Step } from './missing-topic.ts'
import { PreviousProducers } from './previous-producers.ts'
import { describeRecord, type OutgoingRecord, recordConverter, type RecordSettings } from './records.ts'
import { SizeTrials } from './size-trials.ts'
import { Throttles } from './throttles.ts'

/** By default, Kafka refuses a batch above 1 MiB. */
const requestBytes = 512 * 1024
/** After this time, requests of the full size are tried again. */
const reducedMs = 60_000

/** Produces to one topic. Each leader has one open request for all its partitions, so they keep their order. */
export class KafkaSink implements Sink {
  readonly window = 1
  readonly strictOrder = true
  readonly #settings: KafkaTarget & RecordSettings
  readonly #context: SinkContext
  /** Offsets by id of the stored records of failed batches. While one partition fails, each attempt would repeat them. */
  readonly #stored = new Map<string, number>()
  /** The stream and generation of `#stored`. */
  #source = ''
  readonly #known: KnownCluster
  readonly #missingTopic: MissingTopic
  /** The size of requests after one was too large. */
  #reduced = { bytes: requestBytes, untilMs: -Infinity }
  #client: KafkaClient | undefined
  #previous: PreviousProducers | undefined

  constructor(settings: KafkaTarget & RecordSettings, context: SinkContext) {
    this.#settings = settings
    this.#context = context
    const { clock } = context.host
    this.#known = { reached: new Set(), throttles: new Throttles(clock), sizeTrials: new SizeTrials(clock) }
    this.#missingTopic = new MissingTopic(clock)
  }

  get warning(): string | undefined {
    return this.#known.throttles.warning
  }

  open(done: (result: OpenResult) => void): void {
    this.#previous ??= new PreviousProducers(this.#context)
    this.#client = new KafkaClient(this.#settings, this.#context.host, this.#known)
    const opened = this.#client.partitionCount().then((): OpenResult => ({ type: 'open' }))
    this.#answer('open', opened, openFailure, done)
  }

  batch(): Batch {
    const records: OutgoingRecord[] = []
    let bytes = 0
    const conversion: ElementConversion<OutgoingRecord> = {
      each: this.#settings.each,
      content: recordConverter(this.#settings.key, this.#settings.value),
      part: (content) => content,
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
      send: (end, done) => this.#answer('send', this.#send(this.#client!, records, end), sendFailure, done),
      preview: () => records.map(describeRecord),
    }
  }

  close(): void {
    this.#previous?.settle()
    this.#client?.close()
    this.#client = undefined
  }

  /** The other brokers stay known. They are asked last, and are the only way to the cluster while the configured ones are down. */
  forgetTarget(): void {
    const known = this.#known
    delete known.answering
    delete known.failing
    if (known.producer) known.producer.isSpent = true
    else delete known.producer
  }

  #answer<Result, Failure extends FailureReason>(
    step: Step,
    pending: Promise<Result>,
    failureOf: (error: unknown) => Failure,
    done: (result: Result | Failure | Blocked) => void,
  ): void {
    const client = this.#client
    void pending.then(
      (result) => {
        if (client !== this.#client) return
        this.#missingTopic.succeeded(step)
        done(result)
      },
      (error: unknown) => {
        if (client === this.#client) done(this.#missingTopic.failed(step, error, failureOf(error)))
      },
    )
  }

  async #send(client: KafkaClient, records: readonly OutgoingRecord[], end: Position): Promise<SendResult> {
    const source = `${end.stream} ${end.generation}`
    if (source !== this.#source) this.#stored.clear()
    this.#source = source
    const count = await client.partitionCount()
    const { producer, clusterId } = this.#known
    if (producer && client === this.#client)
      await this.#previous!.begin(`${clusterId}/${this.#settings.topic}`, producer)
    const leaders = new Map<string, { leader: HostPort; waiting: Batches }>()
    const failures: unknown[] = []
    for (const record of records) {
      if (this.#stored.has(record.id)) continue
      const partition = record.key === null ? record.offset % count : partitionOfKey(record.key, count)
      const leader = client.leaderOf(partition)
      if (leader === undefined) {
        failures[0] ??= new Error(`partition ${partition} has no leader`)
        continue
      }
      const { waiting } = leaders.getOrInsertComputed(hostPortText(leader), () => ({ leader, waiting: new Map() }))
      waiting.getOrInsert(partition, []).push(record)
    }
    const fail = (error: unknown): void => void failures.push(error)
    await Promise.all(
      Array.from(leaders.values(), ({ leader, waiting }) => this.#produce(client, leader, waiting, fail).catch(fail)),
    )
    if (failures.length > 0) {
      client.forgetLeaders()
      throw failures.find(mayBeTooLarge) ?? failures[0]
    }
    for (const [id, offset] of this.#stored) if (offset < end.offset) this.#stored.delete(id)
    return { type: 'confirmed', isRemembered: leaders.size === 0 }
  }

  /**
   * Sends requests until nothing is `waiting`, or one has no answer.
   * @param fail called for a partition that is given up, while the others continue
   */
  async #produce(client: KafkaClient, leader: HostPort, waiting: Batches, fail: (error: Error) => void): Promise<void> {
    const { clock } = this.#context.host
    const { producer } = this.#known
    let maxBytes = clock.now() < this.#reduced.untilMs ? this.#reduced.bytes : requestBytes
    /** False: smaller requests cannot help. */
    const reduce = (error: unknown, batches: OutgoingRecord[][]): boolean => {
      if (!mayBeTooLarge(error) || batches.flat().length === 1) return false
      maxBytes = Math.min(maxBytes, bytesOfBatches(batches) / 2)
      this.#reduced = { bytes: maxBytes, untilMs: clock.now() + reducedMs }
      return true
    }
    /** The partitions whose last batch was refused for its numbers. */
    const renumbered = new Set<number>()
    while (waiting.size > 0) {
      await client.whenReady(leader)
      if (this.#context.buffer?.mayRun() === false) throw new Error('another node may have taken over')
      const next = nextRequest(waiting, maxBytes)
      const previous = producer ? this.#previous!.unfenced(next) : undefined
      const batches = previous?.batches ?? next
      const request = previous ? client.fence(leader, BigInt(previous.id), batches) : client.produce(leader, batches)
      const refusals = await request.catch((error: unknown) => {
        if (!reduce(error, [...batches.values()])) throw error
      })
      if (!refusals) continue
      for (const [partition, batch] of batches) {
        const error = refusals.get(partition)
        const isMisnumbered = producer && hasError(error, sequenceErrors)
        if (error === undefined && previous) this.#previous!.fenced(previous.id, partition)
        else if (error === undefined) {
          renumbered.delete(partition)
          this.#confirm(waiting, partition, batch.length)
        } else if (isMisnumbered && !renumbered.has(partition)) {
          // A broker that has forgotten the producer accepts the next epoch.
          renumbered.add(partition)
        } else if (!reduce(error, [batch])) {
          if (isMisnumbered) producer.isSpent = true
          if (previous) this.#previous!.refused(previous.id, partition)
          waiting.delete(partition)
          fail(
            producer?.hasWritten === false && hasError(error, idempotenceErrors) ? withIdempotenceAdvice(error) : error,
          )
        }
      }
    }
  }

  #confirm(waiting: Batches, partition: number, count: number): void {
    const records = waiting.get(partition)!
    for (const { id, offset } of records.splice(0, count)) this.#stored.set(id, offset)
    if (records.length === 0) waiting.delete(partition)
  }
}
