import { Connection, type MessageRecord, metadataV9, ProduceAcks, produceV7 } from '@platformatic/kafka'
import type { Clock } from '../../host.ts'
import type { OutgoingRecord } from './records.ts'

interface Address {
  readonly host: string
  readonly port: number
}

export interface KafkaTarget {
  readonly clientId: string
  /** Asked in turn for the leaders. */
  readonly brokers: readonly Address[]
  readonly topic: string
  readonly isTls: boolean
  readonly ca: string | undefined
  readonly sasl:
    | {
        readonly mechanism: 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512'
        readonly username: string
        readonly password: string
      }
    | undefined
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4'
  readonly timeoutMs: number
}

/** After this time, new partitions are noticed. */
const leadersMaxAgeMs = 60_000

/**
 * The connections to a cluster, with requests that Kafka 2.4 to 4 understand. The library's `Producer` is not used: it can throw in the
 * callback of a socket, as when a leader is not among the brokers, which would end the process.
 */
export class KafkaClient {
  readonly #target: KafkaTarget
  readonly #clock: Clock
  readonly #connections = new Map<string, { connection: Connection; ready: Promise<void> | void }>()
  #leaders: readonly (Address | undefined)[] = []
  #leadersAtMs = -Infinity
  #isClosed = false

  constructor(target: KafkaTarget, clock: Clock) {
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
    return this.#leaders.length
  }

  /** Resolves when all in-sync replicas have the records. */
  async produce(partition: number, records: readonly OutgoingRecord[]): Promise<void> {
    const { topic, timeoutMs, compression } = this.#target
    const leader = this.#leaders[partition]
    if (leader === undefined) throw new Error(`partition ${partition} has no leader`)
    const connection = await this.#connect(leader)
    // The library also writes null, which its types leave out.
    const placed = records.map((record) => ({ ...record, topic, partition }) as MessageRecord)
    const answer = await produceV7.api.async(connection, ProduceAcks.ALL, timeoutMs, placed, { compression })
    if (typeof answer === 'boolean' || answer.responses[0]?.partitionResponses[0]?.index !== partition)
      throw new Error(`the answer does not confirm partition ${partition}`)
  }

  forgetLeaders(): void {
    this.#leadersAtMs = -Infinity
  }

  close(): void {
    this.#isClosed = true
    for (const { connection } of this.#connections.values()) {
      connection.close(() => {})
      // `close` waits for unsent bytes.
      connection.socket.destroy()
    }
  }

  async #metadata(): Promise<metadataV9.MetadataResponse> {
    const errors: unknown[] = []
    for (const broker of this.#target.brokers) {
      try {
        return await metadataV9.api.async(await this.#connect(broker), [this.#target.topic], true, false)
      } catch (error) {
        errors.push(error)
      }
    }
    throw new AggregateError(errors)
  }

  async #connect({ host, port }: Address): Promise<Connection> {
    if (this.#isClosed) throw new Error('the output was closed')
    const name = `${host}:${port}`
    if (!this.#connections.has(name)) {
      const { clientId, isTls, ca, sasl, timeoutMs } = this.#target
      const connection = new Connection(clientId, {
        connectTimeout: timeoutMs,
        requestTimeout: timeoutMs,
        // A server name must not be an IP address (RFC 6066).
        ...(isTls && { tls: { ca }, tlsServerName: !/^[\d.]+$|:/.test(host) }),
        ...(sasl && { sasl }),
      })
      // The open requests report the error.
      connection.on('error', () => connection.socket.destroy())
      this.#connections.set(name, { connection, ready: connection.connect(host, port) })
      closeOnThrow(connection.socket)
      connection.socket.once('close', () => this.#connections.delete(name))
    }
    const { connection, ready } = this.#connections.get(name)!
    await ready
    return connection
  }
}

/** The library throws in its listener for data if a frame is too short, as from a server that is not Kafka. */
function closeOnThrow(socket: Connection['socket']): void {
  const emit = socket.emit.bind(socket)
  socket.emit = (event: string, ...values: unknown[]): boolean => {
    try {
      return emit(event, ...values)
    } catch (error) {
      socket.destroy(error as Error)
      return true
    }
  }
}
