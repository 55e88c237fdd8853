import {
  type Connection,
  createRecordsBatch,
  type MessageRecord,
  metadataV9,
  NumericMap,
  ProtocolError,
  protocolErrorsCodesById,
  type Writer,
} from '@platformatic/kafka'
import type { Clock } from '../../host.ts'
import { type Batches, bytesOfBatches } from './batches.ts'
import { type Address, BrokerConnections, type ConnectionSettings, nameOf } from './connections.ts'
import { DroppedRequest, hasError, sequenceErrors } from './failures.ts'
import { type BatchNumbers, fencingEpoch, IdempotentProducer } from './producer.ts'
import type { OutgoingRecord } from './records.ts'
import { apiVersionsV0, initProducerIdV1, produceV7 } from './requests.ts'
import type { SizeTrials } from './size-trials.ts'
import type { Throttles } from './throttles.ts'

export interface KafkaTarget extends ConnectionSettings {
  /** Asked in turn for the leaders. */
  readonly brokers: readonly Address[]
  readonly topic: string
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4'
}

/** What a client leaves for the next one of its sink. */
export interface KnownCluster {
  /** The last broker that has named the leaders. */
  answering?: Address
  /** The name of the last leader that has not answered. */
  failing?: string
  clusterId?: string | null | undefined
  brokers?: readonly Address[]
  /** Null: the cluster gives no id to this user. */
  producer?: IdempotentProducer | null
  readonly throttles: Throttles
  readonly sizeTrials: SizeTrials
}

/** By partition: why its batch is not confirmed. */
type Refusals = Map<number, Error>
/** Kafka's error code by partition. */
type Codes = Map<number, number>

/** No broker is expected to close a connection for the size of a smaller request. */
const safeRequestBytes = 1024
/** Kafka's default `message.max.bytes`. A smaller record is never given up, and waits for a connection that holds. */
const usualBatchBytes = 1_048_588
/** No topic has it. A broker reads the whole request, and answers UNKNOWN_TOPIC_OR_PARTITION. */
const absentPartition = 2 ** 31 - 1

/** After this time, new partitions are noticed. */
const leadersMaxAgeMs = 60_000

/**
 * The connections to a cluster, with requests that Kafka 2.4 to 4 understand. The library's `Producer` is not used: it can throw in the
 * callback of a socket, as when a leader is not among the brokers, which would end the process.
 */
export class KafkaClient {
  readonly #target: KafkaTarget
  readonly #clock: Clock
  readonly #connections: BrokerConnections
  readonly #known: KnownCluster
  #leaders: readonly (Address | undefined)[] = []
  #leadersAtMs = -Infinity
  #isClosed = false

  constructor(target: KafkaTarget, clock: Clock, known: KnownCluster) {
    this.#connections = new BrokerConnections(target, clock)
    this.#known = known
    this.#target = target
    this.#clock = clock
  }

  /** Call it before `produce`. */
  async partitionCount(): Promise<number> {
    if (this.#clock.now() - this.#leadersAtMs >= leadersMaxAgeMs) {
      const { brokers, topics } = await this.#metadata()
      const partitions = topics[0]?.partitions.toSorted((a, b) => a.partitionIndex - b.partitionIndex) ?? []
      if (partitions.length === 0) throw new Error('the topic has no partitions')
      this.#leaders = partitions.map(({ leaderId }) => brokers.find(({ nodeId }) => nodeId === leaderId))
      this.#leadersAtMs = this.#clock.now()
    }
    const known = this.#known
    if (known.producer === undefined || known.producer?.isSpent)
      known.producer = await this.#connections.use(known.answering!, newProducer)
    return this.#leaders.length
  }

  leaderOf(partition: number): Address | undefined {
    return this.#leaders[partition]
  }

  /** Call it before each `produce` and `fence`. */
  async whenReady(leader: Address): Promise<void> {
    if (!this.#isClosed) await this.#known.throttles.wait(nameOf(leader))
    if (this.#isClosed) throw new Error('the output was closed')
  }

  /** Resolves when all in-sync replicas have the batches that are not refused. */
  async produce(leader: Address, batches: Batches): Promise<Refusals> {
    const { producer } = this.#known
    const numbers = new Map(
      Array.from(batches, ([partition, { length }]) => [partition, producer?.number(partition, length)]),
    )
    const refusals = await this.#request(leader, batches, (partition) => numbers.get(partition))
    for (const [partition, batch] of numbers) if (!refusals.has(partition)) batch?.confirm()
    return refusals
  }

  /** Makes partitions refuse the requests of a producer. That takes a record for each, which may or may not be stored. */
  async fence(leader: Address, producerId: bigint, batches: Batches): Promise<Refusals> {
    const numbers = { producerId, producerEpoch: fencingEpoch, sequence: 0 }
    const refusals = await this.#request(leader, batches, () => numbers)
    return new Map([...refusals].filter(([, error]) => !hasError(error, sequenceErrors)))
  }

  forgetLeaders(): void {
    this.#leadersAtMs = -Infinity
  }

  close(): void {
    this.#isClosed = true
    this.#connections.close()
    this.#known.throttles.endWaits()
  }

  async #request(
    leader: Address,
    batches: Batches,
    numbersOf: (partition: number) => BatchNumbers | undefined,
  ): Promise<Refusals> {
    const encoded = Array.from(
      batches,
      ([partition, records]) => [partition, this.#encode(partition, records, numbersOf(partition))] as const,
    )
    const bytes = bytesOfBatches(batches.values())
    const { sizeTrials } = this.#known
    let codes: Codes | undefined
    try {
      codes = await this.#exchange(leader, encoded, bytes >= safeRequestBytes)
      if (codes === undefined) throw await this.#explainDrop(leader, batches, encoded[0]![1])
    } catch (error) {
      this.#known.failing = nameOf(leader)
      if (!(error instanceof DroppedRequest)) sizeTrials.contradicted(nameOf(leader), bytes)
      throw error
    }
    sizeTrials.contradicted(nameOf(leader), bytes)
    const refusals: Refusals = new Map()
    for (const partition of batches.keys()) {
      const code = codes.get(partition)
      if (code !== 0) refusals.set(partition, refusalOf(partition, code))
    }
    return refusals
  }

  #encode(partition: number, records: readonly OutgoingRecord[], given?: BatchNumbers): Writer {
    const { topic, compression } = this.#target
    const { sequence = 0, ...numbers } = given ?? {}
    const sequences = new NumericMap([[`${topic}:${partition}`, sequence]])
    // The library also writes null, which its types leave out.
    const placed = records.map((record) => ({ ...record, topic, partition }) as MessageRecord)
    return createRecordsBatch(placed, { compression, sequences, ...numbers })
  }

  /** @param mayDrop if the broker closes the connection, the result is undefined and no error */
  #exchange(leader: Address, encoded: (readonly [number, Writer])[], mayDrop: boolean): Promise<Codes | undefined> {
    const { topic, timeoutMs } = this.#target
    return this.#connections.use(leader, async (connection) => {
      try {
        const { codes, throttleMs } = await produceV7.async(connection, topic, timeoutMs, encoded)
        this.#known.throttles.begin(nameOf(leader), throttleMs)
        return codes
      } catch (error) {
        if (mayDrop && connection.socket.destroyed) return undefined
        throw error
      }
    })
  }

  /**
   * Tests a large record with requests that store nothing, because a later record that is stored first would break the order of its key.
   * The size is the cause if the same batch is dropped again, between two small ones that are answered.
   * @throws in an outage
   */
  async #explainDrop(leader: Address, batches: Batches, batch: Writer): Promise<Error> {
    await this.#metadataFrom(leader)
    const bytes = bytesOfBatches(batches.values())
    const [record, second] = [...batches.values()].flat() as [OutgoingRecord, OutgoingRecord?]
    if (second !== undefined || bytes <= usualBatchBytes) return new DroppedRequest(bytes, false)
    const small = this.#encode(absentPartition, [{ ...record, key: null, value: null, headers: new Map() }])
    for (const probe of [small, batch, small]) {
      await this.whenReady(leader)
      const codes = await this.#exchange(leader, [[absentPartition, probe]], probe === batch)
      if (probe === batch && codes !== undefined) return new Error('the broker has closed the connection')
    }
    return new DroppedRequest(bytes, this.#known.sizeTrials.dropped(nameOf(leader), record.id, bytes))
  }

  async #metadata(): Promise<metadataV9.MetadataResponse> {
    const known = this.#known
    const all = [known.answering ?? [], this.#target.brokers, known.brokers ?? []].flat()
    // A broker that has lost its power would cost another timeout.
    all.sort((a, b) => Number(nameOf(a) === known.failing) - Number(nameOf(b) === known.failing))
    const errors: unknown[] = []
    for (const broker of new Map(all.map((each) => [nameOf(each), each])).values()) {
      try {
        const answer = await this.#metadataFrom(broker)
        known.answering = broker
        // In another cluster, the id may belong to another producer.
        if (known.clusterId !== answer.clusterId) delete known.producer
        known.clusterId = answer.clusterId
        known.brokers = answer.brokers
        return answer
      } catch (error) {
        errors.push(error)
      }
    }
    throw new AggregateError(errors)
  }

  async #metadataFrom(broker: Address): Promise<metadataV9.MetadataResponse> {
    // The broker does not read from a throttled connection.
    if (this.#known.throttles.remainingMs(nameOf(broker)) > 0) this.#connections.disconnect(broker)
    try {
      return await this.#connections.use(broker, (connection) =>
        metadataV9.api.async(connection, [this.#target.topic], true, false),
      )
    } catch (error) {
      // The library also throws for the error of one partition.
      const { response } = error as { response?: metadataV9.MetadataResponse }
      if (response?.topics[0]?.errorCode === 0) return response
      throw error
    }
  }
}

function refusalOf(partition: number, code: number | undefined): Error {
  if (code === undefined) return new Error(`the answer does not confirm partition ${partition}`)
  return code in protocolErrorsCodesById
    ? new ProtocolError(code)
    : new Error(`partition ${partition} has error ${code}`)
}

async function newProducer(connection: Connection): Promise<IdempotentProducer | null> {
  if (!(await apiVersionsV0.async(connection)).includes(initProducerIdV1.key)) return null
  try {
    return new IdempotentProducer(await initProducerIdV1.async(connection))
  } catch (error) {
    // Before Kafka 2.8, it needs the permission IdempotentWrite.
    if (hasError(error, ['CLUSTER_AUTHORIZATION_FAILED'])) return null
    throw error
  }
}
