import { flatNameOf, hasDottedLevel, isFlatFilter } from '../base/message/amqp/dotted-levels.ts'
import type { ParsedFilter, Topic } from '../base/message/topic.ts'
import {
  type Delivery,
  MergedDelivery,
  type Grant,
  type Match,
  type Merger,
  type Subscriber,
  packGrant,
} from './delivery.ts'
import { FilterSearch } from './filter-search.ts'
import { FilterTrie } from './filter-trie.ts'
import { type FilterPattern, OwnFilters } from './own-filters.ts'
import { fitsInline, SubscriptionLists } from './subscription-lists.ts'
import { type HashKey, TopicPath } from './path.ts'
import { SubscriptionChanges, CachedMatch, compact, LargeMatches, outdated } from './cached-match.ts'
import { SubscriberTable } from './subscriber-table.ts'
import { SharedGroup } from './shared.ts'
import { defaultSharedSettings, type SharedSettings, type SharedStrategy } from './shared-strategy.ts'

/** Up to about 8 MiB, as deliveries are shared; 100 MiB if each subscription has its own id. */
const maxLargeMatchEntries = 1_000_000

/** More copies than this count as work for `pace`. */
const maxUncountedCopies = 16
/** With `+` at so many levels, a match visits up to 1,024 nodes for each level. */
const maxFastPlusLevels = 10

export interface TreeOptions<S, D = Delivery<S>> {
  /** For a tree of `subscribePacked`. The default merges grants. */
  readonly newDelivery?: (subscriber: S) => D & Merger
  /** Called when a subscription is added or removed, but not when its options change. */
  readonly onChange?: (subscriber: S, filter: ParsedFilter, present: boolean) => void
  /** Secret for the hash tables; should be random. */
  readonly hashKey?: HashKey | undefined
  /** Reduced by the work of each `match`: 1 for each copy, if there are many, and 1 for 64 visited nodes. */
  readonly pace?: { steps: number }
}

/**
 * All subscriptions. Finds the recipients of a topic.
 *
 *   filter ──▶ `FilterTrie` ──▶ `SubscriptionLists` ──▶ `SubscriberTable` or `SharedGroup`
 *          └─▶ `OwnFilters`, if it has the client ID of its subscriber as a level
 *   topic  ──▶ `CachedMatch` on the topic ──▶ still valid by `SubscriptionChanges`, or computed from the trie
 *
 * No table is rehashed as a whole, so a million subscriptions do not block the event loop.
 */
export class SubscriptionTree<S extends Subscriber, D = Delivery<S>> {
  /** The other trees of a broker use the same secret. */
  readonly hashKey: HashKey
  /** The settings give some group the strategy `hash-client`. */
  hashesClients = false
  #sharedSettings = defaultSharedSettings
  readonly #filters: FilterTrie
  readonly #lists: SubscriptionLists
  readonly #subscribers = new SubscriberTable<S, D & Merger>()
  readonly #ownFilters: OwnFilters<S>
  readonly #groups: (SharedGroup<S> | undefined)[] = []
  readonly #freeGroups: number[] = []
  readonly #changes = new SubscriptionChanges()
  readonly #largeMatches = new LargeMatches<S, D>(maxLargeMatchEntries)
  readonly #onChange: TreeOptions<S>['onChange']
  readonly #newDelivery: (subscriber: S) => D & Merger
  readonly #path: TopicPath
  readonly #groupPath: TopicPath
  readonly #listHeads: number[] = []
  readonly #pace: { steps: number }
  /** The last match that was merged since a subscription has changed, and its lists. */
  #lastMerged: CachedMatch<S, D> | undefined = undefined
  #lastHeads: readonly number[] = []
  /** Topics whose first `#decidingBytes` are those of `#lastName` have the recipients of `#lastMerged`. */
  #lastName: Uint8Array = new Uint8Array(0)
  #decidingBytes: number | undefined = undefined
  /** Until then, as during the start of a broker, a change has no cached match to make outdated. */
  #hasSearched = false
  #matchCount = 0
  size = 0
  /** It stays true, because cached matches may still have the subscribers of such filters. */
  #hadFlatFilters = false
  /** Subscriptions to filters with a dot. */
  #dottedFilters = 0

  constructor(options: TreeOptions<S, D> = {}) {
    const key = (this.hashKey = options.hashKey ?? [0x243f6a88, 0x13198a2e])
    this.#filters = new FilterTrie(key)
    this.#lists = new SubscriptionLists(key[0])
    this.#ownFilters = new OwnFilters(this.#subscribers, key)
    this.#path = new TopicPath(key)
    this.#groupPath = new TopicPath(key)
    this.#onChange = options.onChange
    this.#newDelivery = options.newDelivery ?? ((subscriber) => new MergedDelivery(subscriber) as Merger as D & Merger)
    this.#pace = options.pace ?? { steps: 0 }
  }

  /** Nodes of the filter trie. */
  get nodes(): number {
    return this.#filters.nodes
  }

  /** Distinct levels and group names. */
  get levels(): number {
    return this.#filters.levels.size
  }

  /** Bytes of the tables. */
  get bytes(): number {
    return this.#filters.bytes + this.#lists.bytes + this.#ownFilters.bytes
  }

  /** True when it replaced a subscription to the same filter [MQTT-3.8.4-3]. */
  subscribe(subscriber: S, parsed: ParsedFilter, grant: Grant): boolean {
    const { filter, group } = parsed
    if (group === undefined) return this.subscribePacked(subscriber, parsed, packGrant(grant))
    const number = this.#filters.enter(this.#path.readText(filter))
    return this.#subscribed(subscriber, parsed, this.#joinGroup(number, filter, group, subscriber, grant))
  }

  /** As `subscribe`, for a filter that is not shared. @param options up to 32 bits, which `Merger.add` gets */
  subscribePacked(subscriber: S, parsed: ParsedFilter, options: number): boolean {
    const { filter } = parsed
    const owner = this.#subscribers.find(subscriber)
    const held = this.#ownFilters.find(owner, filter)
    if (held?.grant === options) return true
    if (held !== undefined) this.#removeOwn(owner, held)
    const isNew =
      this.#addOwn(subscriber, filter, options) ||
      this.#add(this.#filters.enter(this.#path.readText(filter)), subscriber, options)
    return this.#subscribed(subscriber, parsed, isNew && held === undefined)
  }

  /** False: the subscription belongs in the trie, or is there already. */
  #addOwn(subscriber: S, filter: string, grant: number): boolean {
    const subscribers = this.#subscribers
    const pattern = this.#ownFilters.patternFor(subscriber, filter, grant)
    if (pattern === undefined) return false
    const known = subscribers.find(subscriber)
    if (!fitsInline(known || subscribers.highestNumber + 1, grant)) return false
    if (known !== 0 && subscribers.isInTrie(known)) {
      const number = this.#filters.find(this.#path.readText(filter))
      if (number !== 0 && this.#findEntry(number, known) !== 0) return false
    }
    const owner = subscribers.addSubscription(subscriber)
    this.#ownFilters.add(owner, pattern)
    this.#markOwnChanged(owner, pattern)
    return true
  }

  #removeOwn(owner: number, pattern: FilterPattern): void {
    this.#ownFilters.remove(owner, pattern)
    this.#markOwnChanged(owner, pattern)
    this.#subscribers.removeSubscription(owner)
  }

  #subscribed(subscriber: S, parsed: ParsedFilter, isNew: boolean): boolean {
    if (isNew) {
      this.#count(parsed.filter, 1)
      this.#onChange?.(subscriber, parsed, true)
    }
    return !isNew
  }

  #count(filter: string, change: 1 | -1): void {
    this.size += change
    if (isFlatFilter(filter)) this.#hadFlatFilters = true
    else if (filter.includes('.')) this.#dottedFilters += change
  }

  /** False when there was no such subscription. */
  unsubscribe(subscriber: S, parsed: ParsedFilter): boolean {
    const removed = this.#removeAny(subscriber, parsed)
    if (removed) {
      this.#count(parsed.filter, -1)
      this.#onChange?.(subscriber, parsed, false)
    }
    return removed
  }

  #removeAny(subscriber: S, { filter, group }: ParsedFilter): boolean {
    const owner = group === undefined ? this.#subscribers.find(subscriber) : 0
    const pattern = this.#ownFilters.find(owner, filter)
    if (pattern !== undefined) {
      this.#removeOwn(owner, pattern)
      return true
    }
    const number = this.#filters.find(this.#path.readText(filter))
    if (number === 0) return false
    return group === undefined ? this.#remove(number, owner) : this.#leaveGroup(number, group, subscriber)
  }

  /** No later match has the subscriber, except in its groups. So the caller can take its time to unsubscribe it. */
  retire(subscriber: S): void {
    const owner = this.#subscribers.find(subscriber)
    if (owner === 0) return
    this.#subscribers.retire(owner)
    this.#lastMerged = undefined
    this.#changes.addAll()
  }

  /** Sets the strategies of existing and future shared subscriptions. */
  configureGroups(settings: SharedSettings): void {
    this.#sharedSettings = settings
    this.hashesClients = [settings.strategy, ...settings.groups.values()].includes('hash-client')
    for (const shared of this.groups()) shared.strategy = this.strategyOf(shared.group)
  }

  /** @param group the GROUP of `$share/GROUP/FILTER` */
  strategyOf(group: string): SharedStrategy {
    const { strategy, groups } = this.#sharedSettings
    return groups.size === 0 ? strategy : (groups.get(group) ?? strategy)
  }

  /** The groups of all shared subscriptions. */
  *groups(): Generator<SharedGroup<S>, void> {
    for (const group of this.#groups) if (group !== undefined) yield group
  }

  /** The group of a shared subscription; undefined when it has no members. */
  group({ filter, group }: ParsedFilter): SharedGroup<S> | undefined {
    if (group === undefined) return undefined
    const number = this.#filters.find(this.#path.readText(filter))
    const entry = number === 0 ? 0 : this.#findGroupEntry(number, group)
    return entry === 0 ? undefined : this.#groups[this.#lists.grant(entry)]
  }

  /**
   * The recipients of a message on `topic`. The result is cached on the topic until a matching subscription changes.
   * Its arrays are then replaced, so a loop over the previous ones is not affected. If several trees match the same
   * topic, their results form a linked list.
   */
  match(topic: Topic): Match<S, D> {
    const route = topic.route as CachedMatch<S, D> | undefined
    const current =
      route !== undefined && route.version === this.#changes.version && route.owner === this
        ? route
        : this.#refresh(topic)
    const { length } = current.deliveries
    if (length > maxUncountedCopies) this.#pace.steps -= length
    return current
  }

  /** The names of the topics that have a dot for some slashes of `topic`, and match a filter that has these dots. */
  spellingsOf(topic: Topic): string[] {
    if (this.#dottedFilters === 0 || topic.shown.startsWith('$') || hasDottedLevel(topic)) return []
    return this.#filters.spellings(topic.name.split('/'), topic.hiddenBytes === 0 ? 0 : 2, this.#groupPath)
  }

  /** Whether `match` could take several milliseconds for this topic. */
  mayBeSlow(topic: Topic): boolean {
    return this.#filters.plusLevels > maxFastPlusLevels && !this.#isValid(this.#routeOf(topic), topic)
  }

  /**
   * Prepares the result of `match` in short steps. If a matching subscription changes meanwhile, `match` searches again.
   * @returns a function that runs one step; true: it was the last
   */
  matchInSteps(topic: Topic): () => boolean {
    this.#hasSearched = true
    const search = new FilterSearch()
    const { version } = this.#changes
    return () => {
      const path = this.#path.read(topic.bytes)
      if (this.#changes.changedSince(version, path)) return true
      if (!this.#filters.collectStep(path, search)) return false
      this.#ownFilters.collect(path, search.found, search.found.length)
      const heads = this.#isFlattened(topic) ? [...search.found, ...this.#flatHeads(topic)] : search.found
      this.#mergeLists(this.#routeOf(topic), heads, heads.length)
      return true
    }
  }

  #refresh(topic: Topic): CachedMatch<S, D> {
    const route = this.#routeOf(topic)
    // In a cluster, every message comes here for the tree of the other nodes, whose match is not the first on the topic.
    if (route.version === this.#changes.version) return route
    if (this.#isFlattened(topic)) return this.#refreshDotted(route, topic)
    if (route.version === outdated && this.#beginsLikeLast(topic.bytes) && this.#copyLast(route)) return route
    if (this.#isValid(route, topic)) return route
    this.#mergeLists(route, this.#listHeads, this.#collect(this.#path))
    this.#lastName = topic.bytes
    const { decidingBytes } = this.#filters
    this.#decidingBytes = decidingBytes && Math.max(decidingBytes, this.#ownFilters.decidingBytes)
    return route
  }

  /** Stores the lists that match the topic in `#listHeads`. Returns their number. */
  #collect(topic: TopicPath): number {
    const count = this.#filters.collect(topic, this.#listHeads)
    this.#pace.steps -= this.#filters.visited >> 6
    return this.#ownFilters.collect(topic, this.#listHeads, count)
  }

  /** A topic with a dotted level also reaches the flat filters of AMQP bindings. */
  #refreshDotted(route: CachedMatch<S, D>, topic: Topic): CachedMatch<S, D> {
    if (this.#isValid(route, topic)) return route
    const own = this.#listHeads.slice(0, this.#collect(this.#path.read(topic.bytes)))
    const heads = [...own, ...this.#flatHeads(topic)]
    this.#mergeLists(route, heads, heads.length)
    return route
  }

  #isFlattened(topic: Topic): boolean {
    return this.#hadFlatFilters && hasDottedLevel(topic)
  }

  #flatHeads(topic: Topic): number[] {
    const heads: number[] = []
    this.#filters.collect(this.#path.readText(flatNameOf(topic)), heads)
    return heads
  }

  #beginsLikeLast(name: Uint8Array): boolean {
    const length = this.#decidingBytes
    if (length === undefined || length > name.length) return false
    for (let at = 0; at < length; at++) if (name[at] !== this.#lastName[at]) return false
    return true
  }

  /** Gives `route` the recipients of `#lastMerged`. False: they are outdated. */
  #copyLast(route: CachedMatch<S, D>): boolean {
    const last = this.#lastMerged
    if (last === undefined || last.version !== this.#changes.version) return false
    this.#largeMatches.update(route, last.deliveries, last.groups)
    route.version = this.#changes.version
    return true
  }

  /** The match that this tree has cached on the topic, or a new one, which is outdated. */
  #routeOf(topic: Topic): CachedMatch<S, D> {
    const first = topic.route as CachedMatch<S, D> | undefined
    for (let route = first; route !== undefined; route = route.next as CachedMatch<S, D> | undefined)
      if (route.owner === this) return route
    this.#hasSearched = true
    const route = new CachedMatch<S, D>(this)
    if (first === undefined) return (topic.route = route)
    route.next = first.next
    return (first.next = route)
  }

  /** If it is not, `#path` has the topic afterwards, unless `#isFlattened`. */
  #isValid(route: CachedMatch<S, D>, topic: Topic): boolean {
    if (route.version === this.#changes.version) return true
    if (this.#changes.changedSince(route.version, this.#path.read(topic.bytes))) return false
    if (this.#isFlattened(topic) && this.#changes.changedSince(route.version, this.#path.readText(flatNameOf(topic))))
      return false
    route.version = this.#changes.version
    return true
  }

  /** Merges the first `count` lists into the match. */
  #mergeLists(route: CachedMatch<S, D>, heads: readonly number[], count: number): void {
    this.#decidingBytes = undefined
    // Topics that follow each other often match the same filters, such as the `#` of a backend.
    if (this.#areLastHeads(heads, count) && this.#copyLast(route)) return
    this.#lastMerged = route
    this.#lastHeads = heads.slice(0, count)
    const deliveries: (D & Merger)[] = []
    const groups: SharedGroup<S>[] = []
    const match = ++this.#matchCount
    const isSingle = count === 1 && this.#lists.nextOf(heads[0]!) === 0
    for (let i = 0; i < count; i++)
      for (let entry = heads[i]!; entry !== 0; entry = this.#lists.nextOf(entry)) {
        const owner = this.#lists.ownerOf(entry)
        const grant = this.#lists.grant(entry)
        if (owner < 0) groups.push(this.#groups[grant]!)
        else if (this.#subscribers.isRetired(owner)) continue
        // A slot would stay in memory for each device that has ever got a message on a topic of its own.
        else if (isSingle) deliveries.push(this.#newDelivery(this.#subscribers.get(owner)!).add(grant))
        else this.#merge(deliveries, owner, grant, match)
      }
    this.#largeMatches.update(route, compact(deliveries), compact(groups))
    route.version = this.#changes.version
  }

  /** Merges a matching subscription into the subscriber's delivery. */
  #merge(deliveries: (D & Merger)[], owner: number, grant: number, match: number): void {
    const slot = this.#subscribers.slot(owner)
    if (slot.lastMatch !== match) {
      slot.lastMatch = match
      slot.deliveryIndex = deliveries.length
      slot.firstGrant = grant
      slot.merged = false
      deliveries.push(slot.delivery(grant, this.#newDelivery))
    } else if (slot.merged) deliveries[slot.deliveryIndex]!.add(grant)
    else {
      slot.merged = true
      deliveries[slot.deliveryIndex] = this.#newDelivery(slot.subscriber).add(slot.firstGrant).add(grant)
    }
  }

  #areLastHeads(heads: readonly number[], count: number): boolean {
    const last = this.#lastHeads
    if (last.length !== count) return false
    for (let i = 0; i < count; i++) if (last[i] !== heads[i]) return false
    return true
  }

  #add(number: number, subscriber: S, grant: number): boolean {
    const entry = this.#findEntry(number, this.#subscribers.find(subscriber))
    if (entry !== 0) {
      // A client that reconnects often repeats its subscriptions: without a change, cached matches stay valid.
      if (this.#lists.grant(entry) !== grant) {
        this.#filters.setHead(number, this.#lists.setGrant(this.#filters.head(number), entry, grant))
        this.#markChanged()
      }
      return false
    }
    this.#addEntry(number, this.#subscribers.addSubscription(subscriber), grant)
    return true
  }

  #remove(number: number, owner: number): boolean {
    const entry = this.#findEntry(number, owner)
    if (entry === 0) return false
    this.#removeEntry(number, entry)
    this.#subscribers.removeSubscription(owner)
    return true
  }

  #joinGroup(number: number, filter: ParsedFilter['filter'], group: string, subscriber: S, grant: Grant): boolean {
    const { levels } = this.#filters
    const entry = this.#findGroupEntry(number, group)
    // Matches refer to the group, so a change of its members does not affect them.
    if (entry !== 0) return !this.#groups[this.#lists.grant(entry)]!.join(subscriber, grant)
    const shared = new SharedGroup<S>(group, filter)
    shared.strategy = this.strategyOf(group)
    shared.join(subscriber, grant)
    const index = this.#freeGroups.pop() ?? this.#groups.length
    this.#groups[index] = shared
    const newName = levels.intern(this.#groupPath, 0)
    levels.hold(newName)
    this.#addEntry(number, -newName, index)
    return true
  }

  #leaveGroup(number: number, group: string, subscriber: S): boolean {
    const { levels } = this.#filters
    const entry = this.#findGroupEntry(number, group)
    if (entry === 0) return false
    const index = this.#lists.grant(entry)
    const shared = this.#groups[index]!
    if (!shared.leave(subscriber)) return false
    if (shared.members > 0) return true
    this.#groups[index] = undefined
    this.#freeGroups.push(index)
    const name = -this.#lists.ownerOf(entry)
    this.#removeEntry(number, entry)
    levels.release(name)
    return true
  }

  /** The entry of a subscriber or group in the list of filter `number`; 0 when there is none. */
  #findEntry(number: number, owner: number): number {
    return owner === 0 ? 0 : this.#lists.find(this.#filters.head(number), number, owner)
  }

  /** As `#findEntry`. The owner of a group's entry is the negative level number of its name, which `#groupPath` has afterwards. */
  #findGroupEntry(number: number, group: string): number {
    const name = this.#filters.levels.find(this.#groupPath.readText(group), 0)
    return name === 0 ? 0 : this.#findEntry(number, -name)
  }

  /** Adds an entry to the list of the filter in `#path`. */
  #addEntry(number: number, owner: number, grant: number): void {
    this.#filters.setHead(number, this.#lists.add(this.#filters.head(number), number, owner, grant))
    this.#filters.hold(this.#path)
    this.#markChanged()
  }

  /** Removes an entry from the list of the filter in `#path`. */
  #removeEntry(number: number, entry: number): void {
    this.#filters.setHead(number, this.#lists.remove(this.#filters.head(number), entry))
    this.#markChanged()
    this.#filters.release(this.#path)
    this.#filters.prune(number)
  }

  #markOwnChanged(owner: number, { level }: FilterPattern): void {
    if (!this.#hasSearched) return
    this.#lastMerged = undefined
    this.#changes.addLevel(this.#ownFilters.hashOf(owner), level)
  }

  #markChanged(): void {
    if (!this.#hasSearched) return
    this.#lastMerged = undefined
    this.#changes.add(this.#path, this.#filters.levels)
  }
}
