import assert from 'node:assert/strict'
import { type Definitions, streamDefaults } from '../../../src/destinations/definition.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import type { SimulationRandom } from '../random.ts'
import { type Environment, type Steps, topic } from './client.ts'
import { consumer, readAll, watchOffset } from './consumers.ts'
import { History, type Log } from './history.ts'
import { GroupMember } from './member.ts'
import { kafkaProducer, mqttPublisher } from './producers.ts'

const partitions = 4

/** Clients that use a cluster with `destinations` from their construction until `finish`. */
export interface WorkloadClass {
  readonly destinations: Definitions
  new (
    cluster: TestCluster,
    random: SimulationRandom,
    log?: (line: string) => void,
  ): {
    finish(): number
    /** A node starts with an empty disk, and no other one has stood in for it. */
    restoring?(): void
  }
}

/** Producers and a consumer group. */
export class Workload implements Environment {
  static readonly destinations = new Map([
    [`$stream/${topic}`, { ...streamDefaults, filter: 't/#', key: 'level:2', partitions }],
  ])

  readonly history = new History(partitions)
  isEnding = false
  readonly #producers: readonly (() => boolean)[]

  constructor(
    readonly cluster: TestCluster,
    readonly random: SimulationRandom,
  ) {
    const programs = [
      kafkaProducer(this, 'k1'),
      kafkaProducer(this, 'k2'),
      mqttPublisher(this, 'm1'),
      mqttPublisher(this, 'm2'),
    ]
    this.#producers = programs.map((steps) => start(cluster, steps))
    for (const instanceId of [null, null, 'static'])
      start(cluster, new GroupMember(this, instanceId).run(consumer(this)))
    for (let index = 0; index < partitions; index++) start(cluster, watchOffset(this, index))
  }

  /** @returns the number of confirmed records @throws when a guarantee is broken */
  finish(): number {
    const { cluster, history } = this
    this.isEnding = true
    assert(
      eventually(cluster, () => this.#producers.every((isDone) => isDone())),
      'a producer cannot finish',
    )
    eventually(cluster, () => history.unconsumed === undefined)
    const logs: Log[] = []
    assert(
      eventually(cluster, start(cluster, readAll(this, logs))),
      `partition ${logs.length} or its offset cannot be read`,
    )
    history.check(logs)
    return history.confirmed.size
  }
}

export function eventually(cluster: TestCluster, isDone: () => boolean): boolean {
  for (let ms = 0; ms < 120_000 && !isDone(); ms += 500) cluster.run(500)
  return isDone()
}

/** @returns whether the program has ended */
export function start(cluster: TestCluster, steps: Steps): () => boolean {
  let isDone = false
  const next = (): void => {
    const step = steps.next()
    if (step.done) isDone = true
    else cluster.time.after(step.value, next)
  }
  next()
  return () => isDone
}
