import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Message } from '../../base/message/message.ts'
import { rankedNodes } from '../../base/util/hash.ts'
import { baseAddress, partitionAddress, partitionIndex, publicFilters } from '../address.ts'
import type { ClientDefinition, Definition, Definitions } from '../definition.ts'
import type { Destinations } from '../destinations.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { isKafkaTopic } from '../kafka-topic.ts'
import { ReturnedParts } from '../stream/returned-parts.ts'
import type { DestinationState } from '../tables.ts'
import { balancingMoves, type PartitionMove, placement } from './balance.ts'
import { DeletedPartitions, type DeletionParts } from './deleted-partitions.ts'
import { stampOf, unwrap } from './envelope.ts'
import { type Layout, Layouts } from './layouts.ts'
import { PartitionRoute } from './routes.ts'
import { isHeldBack } from '../older-formats/partitions.ts'
import type { Part } from '../life/codec.ts'

type PartitionParts = DeletionParts & Pick<BrokerServices, 'host' | 'limits' | 'replicatedTables'>

/** Also the time in which all nodes learn of new partitions, before these get keys. */
const reviewMs = 500

/**
 * Queues and streams with partitions. Each partition is a destination that counts as configured on all nodes, so it is created, and
 * created again after an eviction, like one of the configuration.
 *
 *   definition of partition 0 ─▶ layout, on all nodes ─┬─▶ definitions of the other partitions
 *                                                      └─▶ routes, by which a publisher's node selects the partition
 */
export class Partitions {
  /** The destinations of the configuration file, with the buffers of outputs. */
  inFile: Definitions = new Map()
  /** All that must exist: the destinations of the file, and each partition. `expand` brings it up to date. */
  readonly configured = new Map<string, Definition>()
  /** Also of streams without partitions. */
  readonly returned: ReturnedParts
  readonly deleted: DeletedPartitions
  readonly #parts: PartitionParts
  readonly #destinations: Destinations
  readonly #layouts: Layouts
  readonly #apply: () => void
  /** The addresses in `configured`, by their base. */
  readonly #expanded = new Map<string, readonly string[]>()
  /** The bases whose layout or definition in the file has changed since `expand`. */
  readonly #changed = new Set<string>()
  /** The queues and streams whose new partitions existed at the last review. */
  readonly #grown = new WeakSet<Layout>()
  /** The bases that may have empty partitions to move from this node. */
  readonly #toBalance = new Set<string>()
  /** The nodes that could take partitions at the last review. */
  #balancedOver = ''
  #reviewAtMs = 0

  /** @param apply calls `expand`, and makes the destinations of this node follow it */
  constructor(parts: PartitionParts, destinations: Destinations, apply: () => void) {
    this.#parts = parts
    this.#destinations = destinations
    this.#apply = apply
    const adopted = (base: string): void => {
      this.#change(base)
      apply()
    }
    this.#layouts = new Layouts(parts, adopted, (...frame) => this.returned.frame(...frame))
    this.#layouts.onRevision = (base) => {
      for (const address of this.#expanded.get(base) ?? [base]) parts.absentDestinations.changed(address)
    }
    this.deleted = new DeletedPartitions(parts, destinations, this.#layouts)
    this.returned = new ReturnedParts(parts, destinations, this.#layouts.channel)
    destinations.directory.onChange((address) => {
      if (this.#layouts.get(baseAddress(address))) this.#toBalance.add(baseAddress(address))
    })
  }

  /** Whether `expand` has work. */
  get isChanged(): boolean {
    return this.#changed.size > 0
  }

  /** Takes the destinations of the configuration file. Call `expand` afterwards. */
  configure(inFile: Definitions): void {
    this.inFile = inFile
    const withLayouts = this.#layouts.all().map(([base]) => base)
    for (const base of new Set([...this.#expanded.keys(), ...inFile.keys(), ...withLayouts])) this.#change(base)
    this.deleted.remove()
  }

  revisionOf(address: string): number | undefined {
    return this.#layouts.revisionOf(baseAddress(address))
  }

  /** Whether the node will delete its partition when it hears from the others. */
  isDeletedOn(node: string, address: string): boolean {
    return this.#layouts.isOutdatedOn(node, baseAddress(address))
  }

  /**
   * Whether a wrapped message belongs to a queue or stream that was deleted. A node that has missed the deletion goes on accepting
   * messages, of which the new one gets those that are later and pass its filters.
   */
  isForDeleted(address: string, copy: Message): boolean {
    const base = baseAddress(address)
    const deletion = this.#layouts.deletionOf(base)
    if (deletion === 0) return false
    const [known = 0, atMs = Infinity] = stampOf(copy).split(',').map(Number)
    if (known >= deletion) return false
    if (atMs < deletion) return true
    const definition = this.definitionOf(base) ?? this.#destinations.hosted.get(base)?.state.definition
    if (definition === undefined || definition.kind === 'buffer') return false
    const { topics, partitionRoutes } = this.#parts
    const route = partitionRoutes.of(base) ?? new PartitionRoute(base, definition, 1, topics)
    const message = unwrap(copy, topics)
    return message.topic.name !== route.direct && route.takes(message) !== true
  }

  /** Finds the messages that only the definition in the file takes, while `node` cannot bring that into the layout. */
  missedBy(node: string, base: string, definition: ClientDefinition): ((message: Message) => boolean) | undefined {
    const { cluster, partitionRoutes, topics } = this.#parts
    const isUnsubscribed = cluster.missedBy(node, publicFilters(base, definition))
    if (isUnsubscribed === undefined && this.#destinations.moves.reaches(node)) return undefined
    const wanted = new PartitionRoute(base, definition, 1, topics)
    const current = this.#layouts.get(base) && partitionRoutes.of(base)
    return (message) =>
      wanted.takes(message) === true &&
      (current ? current.takes(message) !== true : isUnsubscribed?.(message.topic) === true)
  }

  /** 1 for a destination without partitions. */
  countOf(base: string): number {
    return this.#layouts.get(base)?.count ?? 1
  }

  addressesOf(base: string): string[] {
    return addressesOf(base, this.countOf(base))
  }

  /** Undefined: it has no partitions. */
  definitionOf(base: string): ClientDefinition | undefined {
    return this.#layouts.get(base)?.definition
  }

  /** Deletes all partitions. Other nodes follow when they hear of it. */
  delete(base: string): void {
    if (this.#set(base, undefined)) this.#apply()
  }

  /**
   * The node that has each partition or will create it, by index.
   * @param first the node of partition 0, if no node has that or is creating it
   */
  nodesFor(base: string, count: number, first?: string): string[] {
    const hosts = addressesOf(base, count).map((address) => this.#destinations.holderOf(address))
    hosts[0] ??= first
    const staying = this.#stayingNodes(base)
    return placement(hosts, staying.length > 0 ? staying : this.#rankedNodes(base))
  }

  /** The reachable nodes that can have a partition, in the order in which they create it. */
  candidatesFor(address: string): string[] {
    const base = baseAddress(address)
    const nodes = this.#rankedNodes(base)
    const planned = this.nodesFor(base, partitionIndex(address) + 1).at(-1)!
    const first = Math.max(0, nodes.indexOf(planned))
    return [...nodes.slice(first), ...nodes.slice(0, first)]
  }

  plan(base: string): PartitionMove[] {
    if (this.definitionOf(base)?.node !== undefined) return []
    const { directory } = this.#destinations
    const hosts = this.addressesOf(base).map((address) => [address, directory.nodesOf(address)[0]] as const)
    if (hosts.some(([, node]) => node === undefined)) return []
    const nodes = this.#stayingNodes(base)
    return balancingMoves(
      nodes.map((node) => [node, hosts.flatMap(([address, host]) => (host === node ? address : []))]),
    )
  }

  /** What `rebalance` would move, on all nodes. */
  plannedMoves(): PartitionMove[] {
    return this.#layouts.all().flatMap(([base]) => this.plan(base))
  }

  /** Begins the planned moves from this node. @returns the number of those that have not ended */
  rebalance(): number {
    return this.#layouts.all().reduce((sum, [base]) => sum + this.#balance(base, () => true), 0)
  }

  /**
   * Updates `configured`, and removes deleted partitions. Only the queues and streams that have changed are visited.
   * @returns their present and former addresses
   */
  expand(): string[] {
    const addresses = [...this.#changed].flatMap((base) => this.#expandOne(base))
    this.#changed.clear()
    for (const address of addresses) this.#destinations.directory.changed(address)
    this.deleted.remove(addresses)
    return addresses
  }

  /** For an address of `configured`. */
  originOf(address: string): Pick<DestinationState, 'origin' | 'owner'> {
    const layout = this.#layouts.get(baseAddress(address))
    if (layout === undefined || this.inFile.has(address)) return { origin: 'configuration' }
    const hasLeftFile = layout.origin === 'configuration' && partitionIndex(address) === 0
    const originAfterFile = isKafkaTopic(layout.definition) ? 'client' : 'api'
    return { origin: hasLeftFile ? originAfterFile : layout.origin, owner: layout.owner }
  }

  /** Partition 0 comes first, because it decides the layout. */
  mayCreate(address: string): boolean {
    return partitionIndex(address) < this.countOf(baseAddress(address))
  }

  /** The definition with at least the partitions that exist. */
  withExisting(address: string, definition: Definition): Definition {
    const partitions = this.#layouts.get(baseAddress(address))?.count
    if (partitions === undefined || definition.kind === 'buffer' || (definition.partitions ?? 0) >= partitions)
      return definition
    if (partitions > 1)
      this.#parts.host.log.warn({ address, partitions }, 'the partition count cannot be reduced, and is unchanged')
    return { ...definition, partitions }
  }

  /** Takes the layout from the state of partition 0. Call it before that changes its subscriptions. */
  follow(address: string, part: Part, cause: 'created' | 'defined' | 'other'): void {
    const { definition, origin, owner } = part.state
    if (definition.partitions === undefined || partitionIndex(address) > 0 || !part.life.allows('change-shared-rows'))
      return
    const before = this.#layouts.get(address)
    if (cause === 'other' && (before !== undefined || this.#layouts.isDeleted(address))) return
    if (before !== undefined && this.#destinations.directory.isOutranked(address, part)) return
    const count = Math.max(definition.partitions, before?.count ?? 1)
    const active = this.#parts.cluster.alone ? count : (before?.active ?? (cause === 'created' ? count : 1))
    this.#set(address, { definition, origin, owner, count, active })
  }

  tick(nowMs: number): void {
    if (this.#layouts.size > 0 && nowMs >= this.#reviewAtMs && this.#parts.cluster.ready) {
      this.#reviewAtMs = nowMs + reviewMs
      this.deleted.remove()
      this.#layouts.forgetDeletions()
      for (const [base, layout] of this.#layouts.all()) this.#review(base, layout)
      this.#moveEmpty()
    }
    if (this.isChanged) this.#apply()
  }

  #review(base: string, layout: Layout): void {
    if (layout.active === layout.count && !isHeldBack(layout)) return
    const { hosted, directory, moves } = this.#destinations
    const first = hosted.get(base)
    if (first === undefined || moves.has(base) || !this.#layouts.channel.knowsAll()) return
    if (isHeldBack(layout)) return first.update({ definition: first.state.definition })
    if (!this.addressesOf(base).every((one) => directory.takesMessages(one))) return
    if (this.#grown.has(layout)) this.#set(base, { ...layout, active: layout.count })
    else this.#grown.add(layout)
  }

  /** The first node of a new cluster creates all partitions. */
  #moveEmpty(): void {
    const nodes = this.#stayingNodes('').join()
    if (nodes !== this.#balancedOver) for (const [base] of this.#layouts.all()) this.#toBalance.add(base)
    this.#balancedOver = nodes
    for (const base of this.#toBalance)
      if (this.#balance(base, ({ destination }) => destination.received === 0) === 0) this.#toBalance.delete(base)
  }

  /** As `rebalance`, for some partitions of one queue or stream. */
  #balance(base: string, selects: (hosted: HostedDestination) => boolean): number {
    const { hosted, moves, self } = this.#destinations
    const own = this.addressesOf(base).filter((address) => hosted.has(address) && selects(hosted.get(address)!))
    if (own.length === 0) return 0
    const moving = own.filter((address) => moves.has(address))
    const planned = this.plan(base).filter(({ address, from }) => from === self && own.includes(address))
    // A plan does not know of the moves that are under way.
    if (moving.length === 0) for (const { address, to } of planned) moves.follow(hosted.get(address)!, to)
    return new Set([...moving, ...planned.map(({ address }) => address)]).size
  }

  /** @returns false when nothing has changed */
  #set(base: string, layout: Layout | undefined): boolean {
    const isChanged = this.#layouts.set(base, layout)
    if (isChanged) this.#change(base)
    return isChanged
  }

  #change(base: string): void {
    this.#parts.partitionRoutes.set(base, this.#routeOf(base))
    this.#changed.add(base)
  }

  /** @returns its present and former addresses */
  #expandOne(base: string): readonly string[] {
    const layout = this.#layouts.get(base)
    const inFile = this.inFile.get(base)
    const definition = layout?.definition ?? inFile
    const before = this.#expanded.get(base) ?? [base]
    const addresses = definition ? addressesOf(base, layout?.count ?? definition.partitions ?? 1) : []
    for (const address of before.slice(addresses.length)) this.configured.delete(address)
    if (definition === undefined) this.#expanded.delete(base)
    else {
      this.#expanded.set(base, addresses)
      for (const address of addresses) this.configured.set(address, this.inFile.get(address) ?? definition)
    }
    return before.length > addresses.length ? before : addresses
  }

  #routeOf(base: string): PartitionRoute | undefined {
    const { topics, clock } = this.#parts
    const stamp = (): string => `${this.#layouts.deletionOf(base)},${Math.floor(clock.wall())}`
    const layout = this.#layouts.get(base)
    if (layout !== undefined) return new PartitionRoute(base, layout.definition, layout.active, topics, stamp)
    const definition = this.inFile.get(base)
    if (definition?.partitions === undefined) return undefined
    // The messages of a missing partition are kept or refused until it exists.
    const route = new PartitionRoute(base, definition, definition.partitions, topics, stamp)
    route.applies = () => !this.#destinations.directory.takesMessages(base)
    return route
  }

  #rankedNodes(base: string): string[] {
    const { channel } = this.#layouts
    return rankedNodes([channel.self, ...channel.nodes()], base)
  }

  #stayingNodes(base: string): string[] {
    return this.#rankedNodes(base).filter((node) => !this.#parts.cluster.nodes.isDraining(node))
  }
}

function addressesOf(base: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => partitionAddress(base, index))
}
