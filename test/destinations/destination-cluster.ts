import type { DrainProgress } from '../../src/cluster/drain.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import type { SessionOptions, TestClient, UserProperties } from '../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'

export const queue = '$queue/q'
export const stream = '$stream/s'
export const persistent = { clean: false, expirySeconds: 1000 }
export const earliest = { with: { 'stream-offset': 'earliest' } }

/** Simulated nodes with disks, whose configuration has queues and streams for the topics `t/#`. */
export class DestinationCluster extends TestCluster {
  readonly #destinations: Map<string, Definition>
  #clients = 0

  /** @param nodes one letter for each */
  constructor(nodes: string, options: TestClusterOptions = {}, seed?: number) {
    const destinations = new Map<string, Definition>()
    super(nodes.split(''), { joinsAll: true, ...options, destinations }, seed)
    this.#destinations = destinations
  }

  configure(address: string, settings: Partial<Definition> = {}, runMs = 6000): this {
    const defaults = address === queue ? queueDefaults : streamDefaults
    this.#destinations.set(address, { ...defaults, filter: 't/#', ...settings } as Definition)
    for (const { broker, isUp } of this.machines.values()) if (isUp) broker.destinations.configure(this.#destinations)
    this.run(runMs)
    return this
  }

  hostsOf(address: string): string[] {
    return [...this.machines.keys()].filter((node) => this.machine(node).broker.destinations.hosted.has(address))
  }

  destination(address: string) {
    return this.machine(this.hostsOf(address)[0]!).broker.destinations.hosted.get(address)!.destination
  }

  /** Packs the messages into segments early. */
  withSmallTail(address: string): this {
    Object.assign(this.destination(address).tailLimit, { offsets: 2 })
    return this
  }

  /** @returns the reason codes */
  send(node: string, texts: readonly string[], userProperties?: UserProperties, topic = 't/a'): number[] {
    const client = this.client(node, `client-${this.#clients++}`)
    for (const text of texts) client.publish(topic, text, 1, userProperties && { userProperties })
    this.until(() => client.acked.length === texts.length)
    client.disconnect()
    this.run(300)
    return client.acked.map(({ reason }) => reason)
  }

  consume(
    node: string,
    filter: string,
    options: SessionOptions & { id?: string; with?: UserProperties } = {},
  ): TestClient {
    const client = this.client(node, options.id ?? `client-${this.#clients++}`, options)
    client.subscribe(filter, 1, options.with)
    this.until(() => client.granted !== undefined)
    this.run(500)
    return client
  }

  /** Drains a node. @returns the result, once there is one */
  drain(node: string): () => DrainProgress | undefined {
    let result: DrainProgress | undefined
    const { process, cluster } = this.machine(node)
    process.enter(() => cluster.drain(1000, (progress) => (result = progress)))
    return () => result
  }

  powerCycle(node: string): void {
    this.run(500)
    this.crash(node, 'power')
    this.restart(node)
    this.run(3000)
  }
}
