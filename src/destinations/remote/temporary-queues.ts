import { setNested } from '../../base/util/nested-map.ts'
import { type Channel, ChannelKind, type OpenChannel } from '../../coordination/port/channel.ts'
import { type Definition, isExclusive } from '../definition.ts'

const Value = { shared: 1, exclusive: 2 } as const

/** Which nodes have which temporary queues. No node stores these announcements, and they count only while there is a link. */
export class TemporaryQueues {
  readonly #channel: Channel
  /** The announced values by address and node, including this node. */
  readonly #values = new Map<string, Map<string, number>>()
  readonly #changed: (address: string) => void

  constructor(open: OpenChannel, changed: (address: string) => void) {
    this.#changed = changed
    this.#channel = open(ChannelKind.temporaryQueues, {
      linked: (node) => this.#linkChanged(node),
      unlinked: (node) => this.#linkChanged(node),
      announced: (node, address, value) => this.#record(node, address, value),
    })
  }

  nodesOf(address: string): string[] {
    const channel = this.#channel
    const nodes = [...(this.#values.get(address)?.keys() ?? [])]
    return nodes.filter((node) => node === channel.self || channel.wireVersion(node) !== 0).sort()
  }

  isExclusive(address: string): boolean {
    return this.nodesOf(address).some((node) => this.#values.get(address)!.get(node) === Value.exclusive)
  }

  /** @param definition undefined: the queue is deleted */
  publish(address: string, definition: Definition | undefined): void {
    const value = definition === undefined ? 0 : isExclusive(definition) ? Value.exclusive : Value.shared
    this.#channel.announce(address, value)
    this.#record(this.#channel.self, address, value)
  }

  #linkChanged(node: string): void {
    for (const [address, byNode] of this.#values) if (byNode.has(node)) this.#changed(address)
  }

  #record(node: string, address: string, value: number): void {
    setNested(this.#values, address, node, value || undefined)
    this.#changed(address)
  }
}
