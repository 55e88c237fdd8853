import assert from 'node:assert/strict'
import { streamDefaults } from '../../../../src/destinations/definition.ts'
import type { TestCluster } from '../../../cluster/support/test-cluster.ts'
import type { SimulationRandom } from '../../random.ts'
import { SimulatedClient, type Steps, topic as source } from '../client.ts'
import type { Log } from '../history.ts'
import { type Consume, coordinatorOf, GroupMember } from '../member.ts'
import { mqttPublisher } from '../producers.ts'
import { eventually, start } from '../workload.ts'
import { checkCopies, compactedTopic, plainPrefix, TransactionHistory } from './history.ts'
import { TransactionalProducer } from './producer.ts'
import {
  kafkaReader,
  mqttReader,
  readCommitted,
  readToEnd,
  stableOffset,
  type TransactionEnvironment,
  watchOffsets,
} from './readers.ts'

const target = 'out'
const topics = [source, target, compactedTopic]
const indexes = [0, 1, 2]

/** Writers commit and abort transactions in three topics, and the members of a group copy the first topic into the second. */
export class TransactionWorkload implements TransactionEnvironment {
  static readonly destinations = new Map(
    topics.map((name) => [
      `$stream/${name}`,
      { ...streamDefaults, partitions: indexes.length, compact: name === compactedTopic, compactAfterSeconds: 1 },
    ]),
  )

  readonly history: TransactionHistory
  isEnding = false
  readonly #writers: (() => boolean)[]
  readonly #receivedByMqtt = new Set<string>()

  constructor(
    readonly cluster: TestCluster,
    readonly random: SimulationRandom,
    log: (line: string) => void = () => {},
  ) {
    this.history = new TransactionHistory(indexes.length, log)
    const writers = [
      new TransactionalProducer(this, 'alone'),
      new TransactionalProducer(this, 'shared', { hasRival: true }),
      new TransactionalProducer(this, 'shared', { hasRival: true }),
    ]
    this.#writers = writers.map((producer) => start(cluster, this.#write(producer)))
    if (random.chance(0.5)) this.#writers.push(start(cluster, mqttPublisher(this, plainPrefix, `$stream/${target}`)))
    for (const [at, instanceId] of [null, null, 'static'].entries()) {
      const copy = this.#copier(new TransactionalProducer(this, `copier-${at}`))
      start(cluster, new GroupMember(this, instanceId).run(copy, 200))
    }
    for (const index of indexes) start(cluster, kafkaReader(this, target, index))
    start(cluster, kafkaReader(this, compactedTopic, 0))
    start(cluster, mqttReader(this, target, this.#receivedByMqtt))
    // Its requests also fence former members, which could hide that those of the members do not.
    if (random.chance(0.5)) start(cluster, watchOffsets(this))
  }

  restoring(): void {
    this.history.restores++
  }

  /** @returns the number of copied records @throws when a guarantee is broken */
  finish(): number {
    const { cluster, history } = this
    this.isEnding = true
    assert(
      eventually(cluster, () => this.#writers.every((isDone) => isDone())),
      'a writer cannot finish',
    )
    const logs = new Map<string, Log>()
    for (const name of topics)
      for (const index of indexes) {
        const partition = `${name}:${index}`
        const { log, next } = this.#complete(readToEnd(this, name, index), `a transaction stays open in ${partition}`)
        if (name === source) this.#complete(this.#awaitOffset(index, next), `the group keeps a lag in ${partition}`)
        logs.set(partition, log)
      }
    history.check(logs)
    for (const index of indexes) checkCopies(logs.get(`${source}:${index}`)!, logs.get(`${target}:${index}`)!)
    const valuesOf = (name: string): string[] => indexes.flatMap((index) => [...logs.get(`${name}:${index}`)!.values()])
    const unread = (): string | undefined => valuesOf(target).find((value) => !this.#receivedByMqtt.has(value))
    assert(
      eventually(cluster, () => unread() === undefined),
      `the MQTT client has not got "${unread()}"`,
    )
    return valuesOf(source).length
  }

  *#write(producer: TransactionalProducer): Steps {
    const { random } = this
    while (!this.isEnding) {
      yield random.below(random.pick([1, 600]))
      const writes = Array.from({ length: 1 + random.below(4) }, () => ({
        topic: random.pick(topics),
        index: random.pick(indexes),
        suffixes: Array.from({ length: 1 + random.below(4) }, () => ''),
      }))
      yield* producer.transact(writes)
    }
  }

  #copier(producer: TransactionalProducer): Consume {
    return (member, index, positions) => this.#copy(producer, member, index, positions)
  }

  *#copy(producer: TransactionalProducer, ...[member, index, positions]: Parameters<Consume>): Steps {
    yield* producer.initialize()
    const offset = positions.get(index) ?? (yield* stableOffset(this, member.client, member.coordinator, index))
    if (offset === undefined) return
    if (!positions.has(index))
      this.history.log(`${JSON.stringify(member.claim)} begins ${index} at ${offset} on ${member.coordinator}`)
    positions.set(index, offset)
    const fetched = yield* readCommitted(this, member.client, index, offset)
    if (fetched === undefined || fetched.next === offset) return
    const suffixes = Array.from(fetched.log.values(), (value) => ` of ${value}`)
    const writes = suffixes.length === 0 ? [] : [{ topic: target, index, suffixes }]
    if (yield* producer.transact(writes, { member, index, offset: fetched.next })) positions.set(index, fetched.next)
    else positions.clear()
  }

  *#awaitOffset(index: number, end: number): Steps {
    const client = new SimulatedClient(this)
    while ((yield* stableOffset(this, client, yield* coordinatorOf(client), index)) !== end) yield 200
  }

  #complete<Result>(steps: Steps<Result>, problem: string): Result {
    let result!: Result
    function* run(): Steps {
      result = yield* steps
    }
    assert(eventually(this.cluster, start(this.cluster, run())), problem)
    return result
  }
}
