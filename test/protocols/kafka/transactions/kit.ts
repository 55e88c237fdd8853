import { expect } from 'vitest'
import { streamDefaults } from '../../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../../src/destinations/stream/stream.ts'
import { findCoordinator } from '../../../../src/protocols/kafka/groups/membership.ts'
import { initProducerId } from '../../../../src/protocols/kafka/tables/init-producer-id.ts'
import { addPartitionsToTxn, endTxn } from '../../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster, type TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { kafkaOf } from '../support/client.ts'
import { Consumer } from '../support/consumer.ts'
import { encodeBatch, produced } from '../support/record-batches.ts'

/** The first node has the stream `s` and becomes the coordinator, and the last one has the stream `t`. */
export class TransactionCluster extends TestCluster {
  readonly lines: string[]

  constructor(nodes = ['a'], options: TestClusterOptions = {}) {
    const lines: string[] = []
    super(nodes, { withBroker: kafkaOf, joinsAll: true, logged: ({ message }) => lines.push(message), ...options })
    this.lines = lines
    this.run(3000)
    this.machine('a').broker.destinations.declare('$stream/s', streamDefaults, 'api')
    this.machine(nodes.at(-1)!).broker.destinations.declare('$stream/t', streamDefaults, 'api')
    this.run(500)
  }

  hostOf(address: string): string {
    return [...this.machines.values()].find(({ isUp, broker }) => isUp && broker.destinations.hosted.has(address))!.name
  }

  /** The values that a committed reader gets from `s` and `t`, and `open` for each transaction that has not ended there. */
  committed(names = ['s', 't']): string[] {
    this.run(50)
    return names.flatMap((name) => {
      const { hosted } = this.machine(this.hostOf(`$stream/${name}`)).broker.destinations
      const { log, transactions } = hosted.get(`$stream/${name}`)!.destination as MessageStream
      const values: string[] = []
      for (let at = log.seek(0); at < Math.min(log.end, log.committed.heldFrom); at = log.seek(at + 1))
        if (!log.committed.hidden.has(at)) values.push(Buffer.from(log.read(at, true)!.message.payload()).toString())
      return [...values, ...transactions.open.map(() => 'open')]
    })
  }

  powerCycle(node: string): void {
    this.crash(node, 'power')
    this.restart(node)
    this.run(5000)
  }
}

/** It opens a connection for each request. */
export class Producer {
  readonly fields = { transactionalId: 'id', producerId: -1, producerEpoch: -1 }
  /** Where it looks for the coordinator. */
  bootstrap = 'a'
  #client: Consumer | undefined
  readonly #sequences = new Map<string, number>()

  constructor(
    readonly cluster: TransactionCluster,
    readonly user?: string,
  ) {}

  at(node: string): Consumer {
    this.#client?.close()
    return (this.#client = new Consumer(this.cluster, node, this.user))
  }

  find() {
    return this.at(this.bootstrap).call(findCoordinator, { keyType: 1, keys: ['id'] }).coordinators[0]!
  }

  get coordinator(): Consumer {
    return this.at(this.find().host)
  }

  init(timeoutMs = 600_000): number {
    const { errorCode, producerId, producerEpoch } = this.coordinator.call(initProducerId, {
      ...this.fields,
      timeoutMs,
    })
    if (errorCode !== ErrorCode.none) return errorCode
    Object.assign(this.fields, { producerId: Number(producerId), producerEpoch })
    this.#sequences.clear()
    return errorCode
  }

  add(...names: string[]): number[] {
    const request = { ...this.fields, topics: names.map((name) => ({ name, partitions: [0] })) }
    return this.coordinator.call(addPartitionsToTxn, request).topics.map(({ partitions }) => partitions[0]!.errorCode)
  }

  write(value: string, names = ['s', 't']): this {
    if (this.fields.producerId < 0) expect(this.init()).toBe(ErrorCode.none)
    const { producerId: producer, producerEpoch: epoch } = this.fields
    for (const name of names) {
      expect(this.add(name)).toEqual([ErrorCode.none])
      const sequence = this.#sequences.get(name) ?? 0
      this.#sequences.set(name, sequence + 1)
      const batch = encodeBatch([{ value }], { producer, epoch, sequence, attributes: 0x10 })
      expect(produced(this.at(this.cluster.hostOf(`$stream/${name}`)), batch, name).errorCode).toBe(ErrorCode.none)
    }
    return this
  }

  end(commits: boolean, version?: number): number {
    return this.coordinator.call(endTxn, { ...this.fields, commits }, version).errorCode
  }
}
