import {
  type Connection,
  type CreateRecordsBatchOptions,
  type MessageRecord,
  metadataV9,
  ProduceAcks,
  produceV7,
} from '@platformatic/kafka'
import type { Clock } from '../../host.ts'
import { type Address, BrokerConnections, type ConnectionSettings, nameOf } from './connections.ts'
import { DroppedRequest, hasError, sequenceErrors } from './failures.ts'
import { fencingEpoch, IdempotentProducer } from './producer.ts'
import { bytesOfRecords, type OutgoingRecord } from './records.ts'
import { apiVersionsV0, initProducerIdV1 } from './requests.ts'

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
  clusterId?: string | null | undefined
  brokers?: readonly Address[]
  /** Null: the cluster gives no id to this user. */
  producer?: IdempotentProducer | null
}

/** No broker is expected to close a connection for the size of a smaller request. */
const safeRequestBytes = 1024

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

  /** Resolves when all in-sync replicas have the records. */
  async produce(partition: number, records: readonly OutgoingRecord[]): Promise<void> {
    const leader = this.#leaderOf(partition)
    const { producer } = this.#known
    const request = (numbers = {}): Promise<void> => this.#request(leader, partition, records, numbers)
    if (!producer) return request()
    const send = (): Promise<void> => producer.send(this.#target.topic, partition, records.length, request)
    try {
      await send().catch((error: unknown) => {
        // A broker that has forgotten the producer accepts the next epoch.
        if (hasError(error, sequenceErrors)) return send()
        throw error
      })
    } catch (error) {
      producer.isSpent ||= hasError(error, sequenceErrors)
      throw error
    }
  }

  /** Makes a partition refuse the requests of a producer. That takes a record, which may or may not be stored. */
  async fence(producerId: bigint, partition: number, record: OutgoingRecord): Promise<void> {
    try {
      await this.#request(this.#leaderOf(partition), partition, [record], { producerId, producerEpoch: fencingEpoch })
    } catch (error) {
      if (!hasError(error, sequenceErrors)) throw error
    }
  }

  forgetLeaders(): void {
    this.#leadersAtMs = -Infinity
  }

  close(): void {
    this.#connections.close()
  }

  #leaderOf(partition: number): Address {
    const leader = this.#leaders[partition]
    if (leader === undefined) throw new Error(`partition ${partition} has no leader`)
    return leader
  }

  #request(
    leader: Address,
    partition: number,
    records: readonly OutgoingRecord[],
    numbers: Partial<CreateRecordsBatchOptions>,
  ): Promise<void> {
    const { topic, timeoutMs, compression } = this.#target
    // The library also writes null, which its types leave out.
    const placed = records.map((record) => ({ ...record, topic, partition }) as MessageRecord)
    return this.#connections.use(leader, async (connection) => {
      const answer = await produceV7.api
        .async(connection, ProduceAcks.ALL, timeoutMs, placed, { compression, ...numbers })
        .catch(async (error: unknown) => {
          if (!connection.socket.destroyed || bytesOfRecords(records) < safeRequestBytes) throw error
          // In an outage, this fails too.
          await this.#metadataFrom(leader)
          throw new DroppedRequest(bytesOfRecords(records))
        })
      if (typeof answer === 'boolean' || answer.responses[0]?.partitionResponses[0]?.index !== partition)
        throw new Error(`the answer does not confirm partition ${partition}`)
    })
  }

  async #metadata(): Promise<metadataV9.MetadataResponse> {
    const known = this.#known
    const all = [known.answering ?? [], this.#target.brokers, known.brokers ?? []].flat()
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
