import { expect } from 'vitest'
import { streamDefaults } from '../../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../../src/destinations/stream/stream.ts'
import { deleteGroups } from '../../../../src/protocols/kafka/groups/administration.ts'
import { heartbeat, joinGroup, syncGroup } from '../../../../src/protocols/kafka/groups/membership.ts'
import { offsetCommit, offsetFetch } from '../../../../src/protocols/kafka/groups/offsets.ts'
import { saslAuthenticate, saslHandshake } from '../../../../src/protocols/kafka/tables/sasl.ts'
import { rankedNodes } from '../../../../src/base/util/hash.ts'
import { TestCluster, type TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './client.ts'
import { subscription } from './subscription.ts'

/** In the order in which they coordinate the group `g`. The last one has the streams. */
export const nodes = rankedNodes(['a', 'b', 'c'], '/g') as [string, string, string]
export const [first, second, host] = nodes

export function start(names = [host], options: TestClusterOptions = {}): TestCluster {
  const addresses = ['$stream/s', '$stream/open', '$stream/s@north']
  const destinations = new Map(addresses.map((address) => [address, { ...streamDefaults, node: host }]))
  const cluster = new TestCluster(names, { destinations, withBroker: kafkaOf, ...options })
  cluster.run(3000)
  return cluster
}

export function streamOf(cluster: TestCluster): MessageStream {
  return cluster.machine(host).broker.destinations.hosted.get('$stream/s')!.destination as MessageStream
}

export class Consumer extends KafkaTestClient {
  readonly claim = { group: 'g', memberId: '', generation: -1, instanceId: null as string | null }

  constructor(
    readonly cluster: TestCluster,
    node = host,
    user?: string,
  ) {
    super(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
    if (user === undefined) return
    this.call(saslHandshake, { mechanism: 'PLAIN' })
    this.call(saslAuthenticate, { data: Buffer.from(`\0${user}\0x`) })
  }

  /** @returns waits for the answer */
  join(changes: object = {}) {
    const sent = this.send(joinGroup, { ...this.claim, ...subscription('s'), sessionMs: 10_000, ...changes })
    return () => {
      this.cluster.until(() => sent.response !== undefined)
      const { memberId, generation } = sent.response!
      Object.assign(this.claim, { memberId, generation })
      return sent.response!
    }
  }

  sync(...members: Consumer[]): string {
    const assignments = members.map(({ claim }, at) => ({ ...claim, assignment: Buffer.from(`part ${at}`) }))
    return Buffer.from(this.call(syncGroup, { ...this.claim, assignments }).assignment).toString()
  }

  lead(changes: object = {}): this {
    this.join(changes)()
    expect(this.sync(this)).toBe('part 0')
    return this
  }

  beat(): number {
    return this.call(heartbeat, this.claim).errorCode
  }

  commit(offset: number, metadata = '', name = 's'): number {
    const topics = [{ name, partitions: [{ index: 0, offset, metadata }] }]
    return this.call(offsetCommit, { ...this.claim, topics }).topics[0]!.partitions[0]!.errorCode
  }

  fetch(name = 's') {
    const { errorCode, topics } = this.call(
      offsetFetch,
      { group: this.claim.group, topics: [{ name, partitions: [0] }] },
      7,
    )
    return { errorCode, offset: topics[0]?.partitions[0]!.offset }
  }

  delete(): number {
    return this.call(deleteGroups, { groups: [this.claim.group] }).groups[0]!.errorCode
  }
}
