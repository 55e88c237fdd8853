import { type HostPort, hostPortText } from '../../base/util/host-port.ts'
import type { Host } from '../../base/host.ts'
import { initProducerId } from '../../protocols/kafka/tables/init-producer-id.ts'
import { metadata } from '../../protocols/kafka/tables/metadata.ts'
import { type partitionAnswer, produce } from '../../protocols/kafka/tables/produce.ts'
import { ErrorCode } from '../../protocols/kafka/wire/errors.ts'
import type { Read } from '../../protocols/kafka/wire/fields.ts'
import { type Batches, bytesOfBatches, type CompressionName, encodeBatch } from './batches.ts'
import { BrokerConnection, type ConnectionSettings } from './connection.ts'
import {
  DroppedRequest,
  hasError,
  KafkaError,
  LostConnection,
  sequenceErrors,
  withAddressAdvice,
  withIdempotenceAdvice,
} from './failures.ts'
import { type BatchNumbers, fencingEpoch, IdempotentProducer, type NumberedBatch } from './producer.ts'
import type { OutgoingRecord } from './records.ts'
import type { SizeTrials } from './size-trials.ts'
import type { Throttles } from './throttles.ts'

export interface KafkaTarget extends ConnectionSettings {
  /** Asked in turn for the leaders. */
  readonly brokers: readonly HostPort[]
  readonly topic: string
  readonly compression: CompressionName
  readonly isIdempotent: boolean
}

/** What a client leaves for the next one of its sink. */
export interface KnownCluster {
  /** The last broker that has named the leaders. */
  answering?: HostPort
  /** The answer of `answering` has led to a failure. A broker that is cut off from the controller names former leaders. */
  isDoubted?: boolean
  /** The name of a leader that has not answered since the leaders were named. */
  failing?: string
  /** The names of the brokers to which a connection has worked. */
  readonly reached: Set<string>
  clusterId?: string | null | undefined
  brokers?: readonly HostPort[]
  /** Null: the cluster gives no id to this user. */
  producer?: IdempotentProducer | null
  readonly throttles: Throttles
  readonly sizeTrials: SizeTrials
}

/** By partition: why its batch is not confirmed. */
type Refusals = Map<number, Error>
/** By partition. */
type Answers = Map<number, Read<typeof partitionAnswer>>
type Metadata = Read<typeof metadata.response>

interface EncodedBatch {
  /** The partition. */
  readonly index: number
  readonly records: Buffer
}

const allReplicas = -1
/** In earlier versions of Produce, the broker has delayed its answer by the throttle time (KIP-219). */
const clientThrottlesFrom = 6

/** No broker is expected to close a connection for the size of a smaller request. */
const safeRequestBytes = 1024
/** Just below the limits of Kafka and Event Hubs. A smaller record is never given up, and waits for a connection that holds. */
const usualBatchBytes = 1_040_000
/** No topic has it. A broker reads the whole request, and answers UNKNOWN_TOPIC_OR_PARTITION. */
const absentPartition = 2 ** 31 - 1

/** After this time, new partitions are noticed. */
const leadersMaxAgeMs = 60_000

/** The connections to a cluster, one for each broker, and the leaders of the topic. */
export class KafkaClient {
  readonly #target: KafkaTarget
  readonly #host: Host
  readonly #connections = new Map<string, BrokerConnection>()
  readonly #known: KnownCluster
  #leaders: readonly (HostPort | undefined)[] = []
  #leadersAtMs = -Infinity
  #isClosed = false

  constructor(target: KafkaTarget, host: Host, known: KnownCluster) {
    this.#known = known
    this.#target = target
    this.#host = host
  }

  /** Call it before `produce`. */
  async partitionCount(): Promise<number> {
    try {
      if (this.#host.clock.now() - this.#leadersAtMs >= leadersMaxAgeMs) await this.#findLeaders()
      if (this.#target.isIdempotent) await this.#ensureProducer()
    } catch (error) {
      this.forgetLeaders()
      throw error
    }
    return this.#leaders.length
  }

  leaderOf(partition: number): HostPort | undefined {
    return this.#leaders[partition]
  }

  /** Call it before each `produce` and `fence`. */
  async whenReady(leader: HostPort): Promise<void> {
    if (!this.#isClosed) await this.#known.throttles.wait(hostPortText(leader))
    if (this.#isClosed) throw new Error('the output was closed')
  }

  /** Resolves when all in-sync replicas have the batches that are not refused. */
  async produce(leader: HostPort, batches: Batches): Promise<Refusals> {
    const { producer } = this.#known
    const numbers = new Map<number, NumberedBatch | undefined>()
    const refusals = await this.#request(leader, batches, (partition, count) =>
      numbers.set(partition, producer?.number(partition, count)).get(partition),
    )
    for (const [partition, batch] of numbers) batch?.answered(!refusals.has(partition))
    return refusals
  }

  /** Makes partitions refuse the requests of a producer. That takes a record for each, which may or may not be stored. */
  async fence(leader: HostPort, producerId: bigint, batches: Batches): Promise<Refusals> {
    const numbers = { producerId, producerEpoch: fencingEpoch, sequence: 0 }
    const refusals = await this.#request(leader, batches, () => numbers)
    return new Map([...refusals].filter(([, error]) => !hasError(error, sequenceErrors)))
  }

  /** Call it after a failure. Another broker is then asked first. */
  forgetLeaders(): void {
    this.#leadersAtMs = -Infinity
    if (!this.#isClosed) this.#known.isDoubted = true
  }

  close(): void {
    this.#isClosed = true
    for (const connection of this.#connections.values()) connection.close()
    this.#known.throttles.endWaits()
  }

  async #findLeaders(): Promise<void> {
    const { brokers, topics } = await this.#metadata()
    const partitions = topics[0]?.partitions.toSorted((a, b) => a.index - b.index) ?? []
    if (partitions.length === 0) throw new Error('the topic has no partitions')
    this.#leaders = partitions.map(({ leaderId }) => brokers.find(({ nodeId }) => nodeId === leaderId))
    this.#leadersAtMs = this.#host.clock.now()
  }

  async #ensureProducer(): Promise<void> {
    const known = this.#known
    if (known.producer !== undefined && !known.producer?.isSpent) return
    const connection = await this.#connectionTo(known.answering!)
    known.producer = await newProducer(connection).catch((error: unknown) => {
      throw known.producer?.hasWritten ? error : withIdempotenceAdvice(error)
    })
  }

  async #request(
    leader: HostPort,
    batches: Batches,
    numbersOf: (partition: number, count: number) => BatchNumbers | undefined,
  ): Promise<Refusals> {
    const bytes = bytesOfBatches(batches.values())
    const { sizeTrials } = this.#known
    let answers: Answers | undefined
    try {
      // Without a connection, no request is under way, and the producer need not be fenced.
      await this.#connectionTo(leader).catch((error: unknown) => {
        throw this.#known.reached.has(hostPortText(leader)) ? error : withAddressAdvice(error, hostPortText(leader))
      })
      const encoded = Array.from(batches, ([index, records]) => ({
        index,
        records: encodeBatch(records, this.#target.compression, numbersOf(index, records.length)),
      }))
      answers = await this.#exchange(leader, encoded, bytes >= safeRequestBytes)
      if (answers === undefined) throw await this.#explainDrop(leader, batches, encoded[0]!.records)
    } catch (error) {
      this.#known.failing = hostPortText(leader)
      if (!(error instanceof DroppedRequest)) sizeTrials.contradicted(hostPortText(leader), bytes)
      throw error
    }
    sizeTrials.contradicted(hostPortText(leader), bytes)
    const refusals: Refusals = new Map()
    for (const partition of batches.keys()) {
      const answer = answers.get(partition)
      if (answer === undefined)
        refusals.set(partition, new Error(`the response does not confirm partition ${partition}`))
      else if (answer.errorCode !== ErrorCode.none)
        refusals.set(partition, new KafkaError(answer.errorCode, answer.errorMessage))
    }
    return refusals
  }

  /** @param mayDrop if the broker closes the connection, the result is undefined and no error */
  async #exchange(leader: HostPort, partitions: EncodedBatch[], mayDrop: boolean): Promise<Answers | undefined> {
    const { topic: name, timeoutMs } = this.#target
    const connection = await this.#connectionTo(leader)
    try {
      const request = { transactionalId: null, acks: allReplicas, timeoutMs, topics: [{ name, partitions }] }
      const { topics, throttleTimeMs } = await connection.request(produce, request)
      if (connection.versionOf(produce) >= clientThrottlesFrom)
        this.#known.throttles.begin(hostPortText(leader), throttleTimeMs)
      return new Map(topics[0]?.partitions.map((answer) => [answer.index, answer]))
    } catch (error) {
      if (mayDrop && error instanceof LostConnection) return undefined
      throw error
    }
  }

  /**
   * Tests a large record with requests that store nothing, because a later record that is stored first would break the order of its key.
   * The size is the cause if the same batch is dropped again, between two small ones that are answered.
   * @throws in an outage
   */
  async #explainDrop(leader: HostPort, batches: Batches, batch: Buffer): Promise<Error> {
    await this.#metadataFrom(leader)
    const bytes = bytesOfBatches(batches.values())
    const [record, second] = [...batches.values()].flat() as [OutgoingRecord, OutgoingRecord?]
    if (second !== undefined || bytes <= usualBatchBytes) return new DroppedRequest(bytes, false)
    const small = encodeBatch([{ ...record, key: null, value: null, headers: [] }], 'none')
    for (const probe of [small, batch, small]) {
      await this.whenReady(leader)
      const answers = await this.#exchange(leader, [{ index: absentPartition, records: probe }], probe === batch)
      if (probe === batch && answers !== undefined) return new Error('the broker has closed the connection')
    }
    return new DroppedRequest(bytes, this.#known.sizeTrials.dropped(hostPortText(leader), record.id, bytes))
  }

  async #metadata(): Promise<Metadata> {
    const known = this.#known
    const errors: unknown[] = []
    for (const broker of askingOrder(this.#target.brokers, known)) {
      try {
        const answer = await this.#metadataFrom(broker)
        known.answering = broker
        known.isDoubted = false
        delete known.failing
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

  async #metadataFrom(broker: HostPort): Promise<Metadata> {
    const { topic: name } = this.#target
    // The broker does not read from a throttled connection.
    if (this.#known.throttles.remainingMs(hostPortText(broker)) > 0)
      this.#connections.get(hostPortText(broker))?.close()
    const connection = await this.#connectionTo(broker)
    const answer = await connection.request(metadata, { topics: [{ name }], allowsCreation: true })
    const errorCode = answer.topics[0]?.errorCode ?? ErrorCode.unknownTopicOrPartition
    if (errorCode !== ErrorCode.none) throw new KafkaError(errorCode, `the topic ${name} is not available`)
    return answer
  }

  async #connectionTo(broker: HostPort): Promise<BrokerConnection> {
    if (this.#isClosed) throw new Error('the output was closed')
    let connection = this.#connections.get(hostPortText(broker))
    if (!connection?.isUsable) {
      connection?.close()
      connection = new BrokerConnection(broker, this.#target, this.#host)
      this.#connections.set(hostPortText(broker), connection)
    }
    await connection.ready
    this.#known.reached.add(hostPortText(broker))
    return connection
  }
}

/** The brokers to ask for the leaders. While their answers lead to failures, they take turns. */
function askingOrder(configured: readonly HostPort[], known: KnownCluster): HostPort[] {
  const { answering, isDoubted, failing, brokers = [] } = known
  // Kafka shuffles the brokers in each answer.
  const announced = brokers.toSorted((a, b) => (hostPortText(a) < hostPortText(b) ? -1 : 1))
  const all = distinct([...configured, ...announced])
  const next = answering ? all.map(hostPortText).indexOf(hostPortText(answering)) + 1 : 0
  const first = isDoubted ? all.slice(next) : (answering ?? [])
  // A broker that has lost its power would cost another timeout.
  return distinct([first, all].flat()).sort(
    (a, b) => Number(hostPortText(a) === failing) - Number(hostPortText(b) === failing),
  )
}

function distinct(brokers: readonly HostPort[]): HostPort[] {
  return [...new Map(brokers.map((each) => [hostPortText(each), each])).values()]
}

async function newProducer(connection: BrokerConnection): Promise<IdempotentProducer | null> {
  if (!connection.offers(initProducerId)) return null
  const { errorCode, producerId } = await connection.request(initProducerId, {
    transactionalId: null,
    timeoutMs: 60_000,
  })
  // Before Kafka 2.8, it needs the permission IdempotentWrite.
  if (errorCode === ErrorCode.clusterAuthorizationFailed) return null
  if (errorCode !== ErrorCode.none) throw new KafkaError(errorCode)
  return new IdempotentProducer(producerId)
}
