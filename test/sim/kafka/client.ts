import assert from 'node:assert/strict'
import type { Api } from '../../../src/protocols/kafka/api.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import type { Read } from '../../../src/protocols/kafka/wire/fields.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient, type Request } from '../../protocols/kafka/support/client.ts'
import type { Process } from '../process.ts'
import type { SimulationRandom } from '../random.ts'
import type { History } from './history.ts'

export const topic = 's'

/** The program of a client. It yields the milliseconds that it waits. */
export type Steps<Result = void> = Generator<number, Result, void>

export interface Environment<Checker = History> {
  readonly cluster: TestCluster
  readonly random: SimulationRandom
  readonly history: Checker
  /** Producers begin nothing new, and clients no longer fail. */
  readonly isEnding: boolean
}

export type AnyEnvironment = Environment<{ readonly partitions: number }>

interface Connection {
  readonly client: KafkaTestClient
  readonly process: Process
}

const timeoutMs = 8000

/** The connections of one Kafka client. It reaches all nodes, also while they do not reach each other. */
export class SimulatedClient {
  readonly #environment: AnyEnvironment
  /** The one whose leaders it knows. */
  readonly topic: string
  readonly #connections = new Map<string, Connection>()
  /** By partition. A leader is used until it fails. */
  readonly leaders = new Map<number, string | undefined>()

  constructor(environment: AnyEnvironment, name = topic) {
    this.topic = name
    this.#environment = environment
  }

  get anyNode(): string {
    return this.#environment.random.pick([...this.#environment.cluster.machines.keys()])
  }

  /** Sends at once. @returns waits for the response; undefined: the connection has failed */
  call<A extends Api>(
    node: string | undefined,
    api: A,
    request: Request<A>,
    version?: number,
  ): Steps<Read<A['response']> | undefined> {
    const connection = node === undefined ? undefined : this.#connect(node)
    return this.#wait(node, connection, connection?.client.send(api, request, version) ?? {})
  }

  *leaderOf(partition: number): Steps<string | undefined> {
    if (this.leaders.get(partition) === undefined) {
      const response = yield* this.call(this.anyNode, metadata, { topics: [{ name: this.topic }] })
      const partitions = response?.topics[0]!.partitions ?? []
      assert([0, this.#environment.history.partitions].includes(partitions.length), 'Metadata lacks partitions')
      const leaderId = partitions[partition]?.leaderId
      this.leaders.set(partition, response?.brokers.find(({ nodeId }) => nodeId === leaderId)?.host)
    }
    return this.leaders.get(partition)
  }

  *#wait<T>(node = '', connection: Connection | undefined, sent: { response?: T }): Steps<T | undefined> {
    const { random, isEnding } = this.#environment
    const limitMs = !isEnding && random.chance(0.02) ? random.below(10) : timeoutMs
    for (let ms = 0, stepMs = 1; ms < limitMs && this.#isOpen(node, connection); ms += stepMs) {
      stepMs = Math.min(2 * stepMs, 100)
      yield stepMs
      if (sent.response !== undefined) return sent.response
    }
    connection?.process.enter(() => connection.client.close())
    yield 20
    return undefined
  }

  #isOpen(node: string, connection: Connection | undefined): boolean {
    return (
      connection?.client.closed === false &&
      this.#environment.cluster.machines.get(node)?.process === connection.process
    )
  }

  #connect(node: string): Connection | undefined {
    const machine = this.#environment.cluster.machines.get(node)
    if (!machine?.isUp || !machine.ready) return undefined
    if (!this.#isOpen(node, this.#connections.get(node)))
      this.#connections.set(node, { client: new KafkaTestClient(kafkaOf(machine.broker)), process: machine.process })
    return this.#connections.get(node)
  }
}
