import type { Message } from '../../base/message/message.ts'
import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import type { Cluster } from '../../coordination/port/cluster-port.ts'
import { struct, text, type ValueOf, variants, writing } from '../../coordination/port/wire/fields.ts'
import type { Store } from '../../store/port.ts'
import { numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import { fnvStep, hashOf } from '../../base/util/hash.ts'
import { convertFormerHosts } from '../older-formats/former-hosts.ts'

const about = struct({ address: text })
/** These are not calls: `tick` repeats a question until `hasNone` comes, which is valid whichever question it answers. */
const keptFrame = variants({ question: [0, about], hasNone: [1, about], hasKept: [2, about] })
type KeptFrame = NonNullable<ValueOf<typeof keptFrame>>

/** As many as a node stores for another one by default. */
const maxRows = 1_000_000

/**
 * A node that does not know a new queue or stream yet may keep a message for it, and also send the message to its node for another
 * subscriber. So the destination remembers the messages of each node until that one has nothing more for it, and takes each once.
 *
 *   row   ADDRESS NODE          the node may still have kept messages
 *         ADDRESS NODE SERIAL   the hash of a message; a serial can come again after a restart with a wrong clock
 */
export class EarlyMessages {
  /** The nodes that may still have kept messages, by address, each with the keys of the rows of its messages. */
  readonly #awaited = new Map<string, Map<string, string[]>>()
  /** See `keepersOf`. */
  #keepers: { readonly address: string; readonly node: string }[] = []
  readonly #hasBacklog: (address: string) => boolean
  readonly #rows: Table<number>
  readonly #channel: Channel

  /** @param mayKeep whether this node has kept messages for the destination of another one, or may still get some */
  constructor(
    cluster: Cluster,
    store: Store,
    mayKeep: (address: string, host: string) => boolean,
    hasBacklog: (address: string) => boolean,
  ) {
    this.#hasBacklog = hasBacklog
    this.#rows = store.table('early-messages', numberCodec)
    convertFormerHosts(this.#rows, store.table('former-hosts', numberCodec))
    const channel = (this.#channel = cluster.channel(ChannelKind.keptMessages, {
      frame: (from, reader) => {
        const frame = keptFrame.read(reader)
        if (frame === undefined) return
        const { type, address } = frame
        if (type === 'hasNone') channel.whenForwarded(() => this.#end(address, from))
        else if (type === 'hasKept') this.#addKeeper(address, from)
        else if (!mayKeep(address, from)) this.#send(from, 'hasNone', address)
      },
      // Each wait needs all links.
      unlinked: () => void (this.#keepers = []),
    }))
    for (const key of this.#rows.keys()) {
      const [address, node, serial] = key.split('\0') as [string, string, string?]
      const keys = this.#await(address, node)
      if (serial !== undefined) keys.push(key)
    }
  }

  /** Whether messages of the destination are still remembered. A move would leave their rows behind. */
  has(address: string): boolean {
    return this.#awaited.size > 0 && this.#awaited.has(address)
  }

  /**
   * The nodes that are sending messages which they have also kept for a destination that this node has lost. If it took the last of
   * them directly, these would overtake the first.
   */
  keepersOf(address: string): string[] {
    return this.#keepers.filter((keeper) => keeper.address === address).map(({ node }) => node)
  }

  tellKept(node: string, address: string): void {
    this.#send(node, 'hasKept', address)
  }

  created(address: string): void {
    for (const { node } of this.#channel.members()) {
      this.#await(address, node)
      this.#rows.set(`${address}\0${node}`, 1)
    }
  }

  deleted(address: string): void {
    for (const node of this.#awaited.get(address)?.keys() ?? []) this.#end(address, node)
  }

  /** Remembers a message for a destination for which `has` is true. @returns whether it was known */
  add(address: string, message: Message): boolean {
    const { firstNode, serial, qos } = message
    const keys = firstNode === undefined ? undefined : this.#awaited.get(address)?.get(firstNode)
    if (keys === undefined || serial === 0 || qos === 0) return false
    const key = `${address}\0${firstNode}\0${serial}`
    let hash = hashOf(message.topic.name)
    for (const byte of message.payload()) hash = fnvStep(hash, byte) >>> 0
    if (this.#rows.get(key) === hash) return true
    if (this.#rows.size >= maxRows) return false
    this.#rows.set(key, hash)
    keys.push(key)
    return false
  }

  /** Call it regularly once the cluster is ready. */
  tick(): void {
    if (this.#awaited.size === 0) return
    const members = new Map(this.#channel.members().map((member) => [member.node, member]))
    for (const [address, nodes] of this.#awaited)
      for (const node of nodes.keys()) {
        const member = members.get(node)
        if (member === undefined) this.#end(address, node)
        else if (member.isReachable && !this.#hasBacklog(address)) this.#send(node, 'question', address)
      }
  }

  #addKeeper(address: string, node: string): void {
    const keeper = { address, node }
    this.#keepers.push(keeper)
    this.#channel.whenForwarded(() => (this.#keepers = this.#keepers.filter((one) => one !== keeper)))
  }

  /** @returns the keys of the rows of its messages */
  #await(address: string, node: string): string[] {
    return this.#awaited.getOrInsertComputed(address, () => new Map()).getOrInsert(node, [])
  }

  #end(address: string, node: string): void {
    const nodes = this.#awaited.get(address)
    if (!nodes?.has(node)) return
    for (const key of nodes.get(node) ?? []) this.#rows.delete(key)
    nodes.delete(node)
    if (nodes.size === 0) this.#awaited.delete(address)
    this.#rows.delete(`${address}\0${node}`)
  }

  #send(node: string, type: KeptFrame['type'], address: string): void {
    this.#channel.send(node, writing(keptFrame, { type, address }))
  }
}
