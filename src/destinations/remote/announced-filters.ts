import { setNested } from '../../base/util/nested-map.ts'
import { type Channel, ChannelKind, type OpenChannel } from '../../coordination/port/channel.ts'
import { publicFilters, topicOfAddress } from '../address.ts'
import type { Part } from '../life/codec.ts'

/**
 * The filters of the queues and streams whose definition only their node has. If that node loses one, the others can tell which of
 * the waiting messages are for it.
 *
 *   key   ADDRESS FILTER
 */
export class AnnouncedFilters {
  readonly #channel: Channel
  /** By node and address, including this node. */
  readonly #filters = new Map<string, Map<string, true>>()
  readonly #changed = new Set<string>()

  constructor(open: OpenChannel) {
    this.#channel = open(ChannelKind.destinationFilters, {
      announced: (node, key, value) => {
        const space = key.indexOf(' ')
        if (space >= 0) this.#record(node, key.slice(0, space), key.slice(space + 1), value !== 0)
      },
    })
  }

  /** Without the topic of its address. */
  of(node: string, address: string): string[] {
    return [...(this.#filters.get(keyOf(node, address))?.keys() ?? [])]
  }

  /** The destination may have been created, changed or deleted on this node. */
  changed(address: string): void {
    this.#changed.add(address)
  }

  /** Announces the changes. @param hosted the destinations of this node */
  update(hosted: ReadonlyMap<string, Part>): void {
    for (const address of this.#changed) this.#publish(address, hosted.get(address))
    this.#changed.clear()
  }

  #publish(address: string, part: Part | undefined): void {
    const before = this.of(this.#channel.self, address)
    const now = part === undefined ? [] : unknownFilters(address, part)
    for (const filter of now) if (!before.includes(filter)) this.#announce(address, filter, true)
    for (const filter of before) if (!now.includes(filter)) this.#announce(address, filter, false)
  }

  #announce(address: string, filter: string, isPresent: boolean): void {
    this.#channel.announce(`${address} ${filter}`, isPresent ? 1 : 0)
    this.#record(this.#channel.self, address, filter, isPresent)
  }

  #record(node: string, address: string, filter: string, isPresent: boolean): void {
    setNested(this.#filters, keyOf(node, address), filter, isPresent || undefined)
  }
}

/** All nodes have the configuration, and the layouts of partitions. */
function unknownFilters(address: string, { state: { definition, origin } }: Part): string[] {
  if (origin === 'configuration' || definition.kind === 'buffer' || definition.partitions !== undefined) return []
  return publicFilters(address, definition).filter((filter) => filter !== topicOfAddress(address))
}

function keyOf(node: string, address: string): string {
  return `${node}\0${address}`
}
