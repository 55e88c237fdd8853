import type { Destinations } from './destinations.ts'
import type { Clock, Log } from '../base/host.ts'
import { LogThrottle } from '../base/util/log-throttle.ts'
import type { Message } from '../base/message/message.ts'
import { type Topic, topicMatches, type TopicTable } from '../base/message/topic.ts'
import type { Delivery } from '../routing/delivery.ts'
import { FilterIndex } from '../routing/filter-index.ts'
import type { HashKey } from '../routing/path.ts'
import {
  type Cluster,
  type DestinationBacklog,
  lostRecipientMs,
  type NodeDestinations,
} from '../coordination/port/cluster-port.ts'
import type { StoredContext } from '../sessions/stored/stored-messages.ts'
import { internalQueues } from '../sessions/stored/stored-sessions.ts'
import { Tasks } from '../base/util/tasks.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import { type Lsn, type RecoveredSession, whyFull } from '../store/port.ts'
import { destinationKey, filtersOf, partitionTopic, publicFilters, topicOfAddress } from './address.ts'
import { hasOwnCopy, unwrap, wrappedFor } from './partitions/envelope.ts'
import { UnplacedMessages } from './unplaced-messages.ts'
import type { DeadLetters } from './dead-letters.ts'
import type { Definition } from './definition.ts'
import { AnnouncedFilters } from './remote/announced-filters.ts'
import { destinationsOn } from './remote/destinations-on.ts'

interface AbsenceContext extends StoredContext {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: Log
  readonly topics: TopicTable
  readonly hashKey: HashKey
  readonly deadLetters: DeadLetters
}

/** A configured or pending destination that takes no new messages. */
interface Absence {
  readonly address: string
  readonly filters: readonly string[]
  /** The setting `node`. */
  readonly node: string | undefined
  /** Why messages are refused. Undefined: they are kept. */
  readonly why: string | undefined
  /** A node has it, but is getting the backlog or lacks a filter. */
  readonly exists: boolean
  /** Only these messages of its filters are refused. */
  readonly isMissed?: (message: Message) => boolean
}

const noAbsences: readonly Absence[] = []

/** Limits a backlog for messages that are published here. */
const maxKept = 100_000
/** The size of the messages that are sent in one turn. */
const runBytes = 256 * 1024
/** Pause after a node has returned a message. */
const retryMs = 5000
const lostDetail = "its queue or stream was lost with its node's data"

/**
 * Configured and pending destinations that no known node has: they are new, or their node has not started, is not known here, or
 * was removed. Nothing subscribes for them, so their messages would be acknowledged and dropped.
 *
 *   PUBLISH for a configured destination that the cluster cannot create ─▶ refused
 *   any other PUBLISH, will, dead letter, what waited for a removed node ─▶ `UnplacedMessages` ─▶ the destination alone, once it exists
 *
 * New messages join a backlog until it is empty, so that they do not overtake the kept ones. Only a client or an operator can
 * create other destinations again, so their backlogs become dead letters after `lostRecipientMs`.
 */
export class AbsentDestinations implements DestinationBacklog {
  readonly #broker: { readonly destinations: Destinations }
  readonly #context: AbsenceContext
  /** By address. */
  readonly #backlogs = new Map<string, UnplacedMessages>()
  readonly #announced: AnnouncedFilters
  readonly #log: LogThrottle
  readonly #tasks: Tasks
  readonly #sendSoon: () => void
  /** By address, and by their filters. */
  readonly #absences: FilterIndex<string, readonly Absence[]>
  /** The addresses whose absences are outdated. Undefined: those of all addresses are. */
  #changed: Set<string> | undefined = undefined
  /** The nodes that have had a configured or pending destination since all absences were last computed. */
  readonly #hosts = new Set<string>()
  /** The version of the pending streams from which the absences were computed. */
  #pendingVersion = -1

  constructor(context: AbsenceContext, broker: { readonly destinations: Destinations }) {
    this.#broker = broker
    this.#context = context
    this.#absences = new FilterIndex(context.hashKey)
    this.#announced = new AnnouncedFilters(context.cluster.channel)
    this.#log = new LogThrottle(context.clock)
    this.#tasks = new Tasks(context.clock)
    this.#sendSoon = this.#tasks.create(() => this.#send())
    context.stored.onRestore(internalQueues.backlog.prefix, (sessions) => this.#restore(sessions))
    context.cluster.onDrain({
      left: () => this.pending,
      // A backlog goes only to its destination, but a drain moves dead letters.
      handOver: () => {
        for (const backlog of this.#backlogs.values()) if (backlog.endMs !== undefined) backlog.endMs = 0
      },
      holdings: () => Array.from(this.#backlogs, ([name, { size }]) => ({ kind: 'kept-messages', name, count: size })),
      describe: () =>
        [...this.#backlogs].map(([address, { size }]) => `messages waiting until ${address} exists: ${size}`),
    })
  }

  /** The number of messages in all backlogs. */
  get pending(): number {
    return [...this.#backlogs.values()].reduce((sum, { size }) => sum + size, 0)
  }

  /** Whether messages wait here for a destination. */
  has(address: string): boolean {
    return this.#backlogs.has(address)
  }

  /** Whether the copy of a message for a partition must go to `keepPublished` alone, even if a node subscribes to it. */
  mustKeep(address: string, copy: Message, mayBeRefused: boolean): boolean {
    if (this.#current().size === 0 || copy.qos === 0) return false
    for (const absence of this.#absences.get(address) ?? []) if (this.#keeps(absence, copy, mayBeRefused)) return true
    return false
  }

  /** See `Partitions.isForDeleted`. */
  isForDeleted(address: string, copy: Message): boolean {
    return this.#broker.destinations.partitions.isForDeleted(address, copy)
  }

  /** See `DeletedPartitions.redirect`. */
  redirect(address: string, copy: Message, enters: () => void): Lsn | undefined {
    return this.#broker.destinations.partitions.deleted.redirect(address, copy, enters)
  }

  /** Why a message cannot be stored for a destination. @param isPublished false: only to explain, without a log line */
  refusal(message: Message, isPublished: boolean): string | undefined {
    const { topic, qos } = message
    if (qos === 0) return undefined
    const absences = this.#candidatesFor(topic)
    for (let i = 0; i < absences.length; i++) {
      const { address, filters, isMissed, why = this.#whyNoSpace(address) } = absences[i]!
      if (why === undefined || !takes(filters, topic) || isMissed?.(message) === false) continue
      if (isPublished) this.#logRefusal(address, why)
      return why
    }
    return undefined
  }

  /**
   * Keeps a message that is published here: one that was not refused, or one that cannot be refused.
   * Call it before the message goes to its other recipients.
   * @returns true when the message was added to the store's record, which must not have begun before
   */
  keepPublished(message: Message, mayBeRefused: boolean): boolean {
    const absences = this.#candidatesFor(message.topic)
    return absences.length > 0 && message.qos > 0 && this.#keepForAll(absences, message, mayBeRefused)
  }

  #keepForAll(absences: readonly Absence[], message: Message, mayBeRefused: boolean): boolean {
    const backlogs: UnplacedMessages[] = []
    for (const absence of absences) {
      if (!this.#keeps(absence, message, mayBeRefused)) continue
      const { address, filters, why } = absence
      const backlog = this.#backlogOf(address, why === undefined ? 'info' : 'warn')
      backlog.filters = filters
      if (mayBeRefused || backlog.size < maxKept) backlogs.push(backlog)
      else this.#context.queues.ledger.loseUncounted('queue-full', { clientId: destinationKey(address) }, message)
    }
    // The message may also reach the node of the destination for another subscriber, and would overtake the backlog there.
    if (backlogs.length > 0 && wrappedFor(message) === undefined) {
      const partitioned = [...message.origin.partitioned, ...backlogs.map(({ address }) => address)]
      message.origin = { ...message.origin, partitioned }
    }
    this.#context.queues.ledger.copiesElsewhere += backlogs.length
    let isRecorded = false
    for (const backlog of backlogs) {
      if (backlog.add(message)) isRecorded = true
      backlog.orderedEnd = backlog.next
    }
    return isRecorded
  }

  #keeps({ address, filters, why, exists }: Absence, message: Message, mayBeRefused: boolean): boolean {
    if (!takes(filters, message.topic) || hasOwnCopy(address, message)) return false
    if (mayBeRefused) return why === undefined
    // A message that does not fit into the backlog overtakes it, rather than being lost.
    return !exists || (why === undefined && !this.#isFull(address))
  }

  /**
   * Keeps a forwarded message for the destinations that this node is to create. Such messages come when it has replaced a node of its name.
   * Also gives it to those that no longer subscribe to its topic.
   * @param awaited as in `ForwardedMessage`
   * @returns true when the message was added to the store's record, which must not have begun before
   */
  keepForwarded(message: Message, awaited: boolean | undefined): boolean {
    const absences = this.#candidatesFor(message.topic)
    const { formerFilters } = this.#broker.destinations
    const isKept = absences.length > 0 && message.qos > 0 && this.#keepForOwn(absences, message)
    return formerFilters.deliver(message, awaited) || isKept
  }

  #keepForOwn(absences: readonly Absence[], message: Message): boolean {
    const { self, earlyMessages } = this.#broker.destinations
    return absences
      .filter(({ filters, node, exists }) => !exists && node === self && takes(filters, message.topic))
      .filter(({ address }) => !hasOwnCopy(address, message))
      .filter(({ address }) => !earlyMessages.keepersOf(address).includes(message.firstNode!))
      .map(({ address }) => this.#backlogOf(address, 'info'))
      .map((backlog) => backlog.add(message))
      .includes(true)
  }

  keep(key: string, message: Message): Lsn {
    if (hasOwnCopy(clientIdOf(key), message)) return 0
    const backlog = this.#backlogOf(clientIdOf(key))
    // A destination that is declared again may have other filters, but it has this one.
    if (!this.#broker.destinations.configured.has(backlog.address) && backlog.filters.length === 0)
      backlog.filters = [topicOfAddress(backlog.address)]
    const lsn = this.#record(backlog, message)
    backlog.orderedEnd = backlog.next
    this.changed(clientIdOf(key))
    return lsn
  }

  keepReturned(key: string, message: Message): Lsn {
    const backlog = this.#backlogOf(clientIdOf(key))
    backlog.retryMs = this.#context.clock.now() + retryMs
    return this.#record(backlog, message)
  }

  keptInsteadOf(node: string, key: string): void {
    if (this.has(clientIdOf(key))) this.#broker.destinations.earlyMessages.tellKept(node, clientIdOf(key))
  }

  nodeOf(key: string): string | undefined {
    return this.#broker.destinations.directory.nodesOf(clientIdOf(key))[0]
  }

  announcedFilters(node: string, address: string): readonly string[] {
    return this.#announced.of(node, address)
  }

  destinationsOn(node: string): NodeDestinations {
    return destinationsOn(node, this.#broker.destinations, this.#announced, this.#context.hashKey)
  }

  /** The subscription of a destination on this node, if it takes messages. */
  hosted(key: string): Delivery<LocalSubscriber> | undefined {
    const hosted = this.#broker.destinations.hosted.get(clientIdOf(key))
    return hosted?.life.allows('take-direct-message') ? hosted.delivery : undefined
  }

  /** Call it when the nodes or the definition of a destination have changed. */
  changed(address: string): void {
    this.#changed?.add(address)
    this.#announced.changed(address)
  }

  /** Call it after a change that can concern each destination. */
  invalidate(): void {
    this.#changed = undefined
  }

  tick(): void {
    this.#markOutdated()
    this.#announced.update(this.#broker.destinations.hosted)
    if (this.#backlogs.size === 0) return
    // Restored backlogs get their filters.
    this.#findAbsences()
    this.#sendSoon()
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** A destination that is in place on a reachable node becomes absent only by a change that is reported to `changed`. */
  #markOutdated(): void {
    if (this.#changed === undefined) return
    const { configured, moves } = this.#broker.destinations
    const isHostAway = [...this.#hosts].some((node) => !moves.reaches(node) || this.#context.cluster.isOutOfReach(node))
    // Without messages, nothing else empties the set of changed addresses.
    if (isHostAway || this.#changed.size > configured.size) return this.invalidate()
    for (const address of [...this.#absences.keys(), ...this.#backlogs.keys()]) this.changed(address)
  }

  /** The absences of each address that has one whose filters match the topic. */
  #candidatesFor(topic: Topic): readonly Absence[] {
    const matching = this.#current().matching(topic)
    return matching.length === 0 ? noAbsences : matching.flatMap(({ value }) => value)
  }

  #current(): FilterIndex<string, readonly Absence[]> {
    if (this.#broker.destinations.pending.version !== this.#pendingVersion) this.invalidate()
    if (this.#changed?.size !== 0) this.#findAbsences()
    return this.#absences
  }

  #findAbsences(): void {
    const { configured, pending } = this.#broker.destinations
    const pendingFilters = new Map<string, string[]>()
    for (const { address, filter } of pending.filters) pendingFilters.getOrInsert(address, []).push(filter)
    if (this.#changed === undefined) this.#hosts.clear()
    const addresses =
      this.#changed ??
      new Set([...pendingFilters.keys(), ...configured.keys(), ...this.#backlogs.keys(), ...this.#absences.keys()])
    for (const address of addresses) {
      const absences = this.#absencesOf(address, pendingFilters.get(address))
      const filters = absences.flatMap((one) => one.filters)
      if (absences.length > 0) this.#absences.set(address, absences, filters)
      else this.#absences.delete(address)
    }
    this.#changed = new Set()
    this.#pendingVersion = pending.version
  }

  /** Also gives the backlog of the address its filters. */
  #absencesOf(address: string, pendingFilters: readonly string[] | undefined): Absence[] {
    const { configured, directory } = this.#broker.destinations
    const definition = configured.get(address)
    const backlog = this.#backlogs.get(address)
    const wanted = definition ? filtersOf(address, definition) : pendingFilters
    if (backlog && wanted) backlog.filters = wanted
    if (!directory.takesMessages(address)) {
      const isRefused = definition !== undefined && !this.#broker.destinations.creation.isExpected(address, definition)
      const why = isRefused ? whyAbsent(address, definition) : undefined
      return wanted ? [{ address, filters: wanted, node: definition?.node, why, exists: false }] : []
    }
    const filters = wanted ?? backlog?.filters
    if (filters === undefined) return []
    const node = directory.nodesOf(address)[0]!
    this.#hosts.add(node)
    // The host would delete the messages with its partition.
    if (this.#isDeletedOnHost(address)) {
      const why = this.#broker.destinations.moves.reaches(node)
        ? undefined
        : `${address} does not exist yet: node ${node} still has a deleted one with this name`
      return [{ address, filters, node, why, exists: false }]
    }
    if (backlog === undefined || backlog.head >= backlog.orderedEnd) return this.#outdated(address)
    return [{ address, filters, node: undefined, why: undefined, exists: true }]
  }

  #isDeletedOnHost(address: string): boolean {
    const { directory, partitions } = this.#broker.destinations
    return partitions.isDeletedOn(directory.nodesOf(address)[0]!, address)
  }

  /** The node of the destination has missed a new filter. */
  #outdated(address: string): Absence[] {
    const { configured, directory, partitions } = this.#broker.destinations
    const definition = configured.get(address)
    const filters = definition === undefined ? [] : filtersOf(address, definition)
    const node = directory.nodesOf(address)[0]!
    const absences: Absence[] = []
    const known = { address, filters, node, exists: true }
    const why = `${address} does not have this filter yet: its node ${node} is unreachable`
    const isUnsubscribed = this.#context.cluster.missedBy(node, filters)
    if (isUnsubscribed) absences.push({ ...known, why, isMissed: ({ topic }) => isUnsubscribed(topic) })
    else if (this.#awaitsSubscription(address, node)) absences.push({ ...known, why: undefined })
    const inFile = partitions.inFile.get(address)
    if (inFile?.partitions === undefined) return absences
    const isMissed = partitions.missedBy(node, address, inFile)
    if (isMissed)
      absences.push({
        ...known,
        filters: publicFilters(address, inFile),
        why,
        isMissed,
      })
    return absences
  }

  /** When a queue or stream gets partitions, its layout can arrive before the gossip with the new subscription of partition 0. */
  #awaitsSubscription(address: string, node: string): boolean {
    const { partitions, self } = this.#broker.destinations
    const { cluster, topics } = this.#context
    if (node === self || partitions.definitionOf(address) === undefined) return false
    return !cluster.forwarding.isSubscribed(topics.named(partitionTopic(address)), () => false)
  }

  #whyNoSpace(address: string): string | undefined {
    const { store } = this.#context.queues
    if (store.full) return whyFull(store)
    return this.#isFull(address) ? `${address} does not accept messages yet, and no more can be kept for it` : undefined
  }

  /** A backlog leaves as much space as it takes, because a node with a full disk could not send it. */
  #isFull(address: string): boolean {
    const backlog = this.#backlogs.get(address)
    const { spareBytes = Infinity } = this.#context.queues.store
    return backlog !== undefined && (backlog.size >= maxKept || backlog.bytes >= spareBytes)
  }

  #logRefusal(address: string, why: string): void {
    this.#log.log(address, (more) =>
      this.#context.log.warn({ address, why, ...more }, 'messages for a queue or stream are being rejected'),
    )
  }

  #record(backlog: UnplacedMessages, message: Message): Lsn {
    const { store } = this.#context.queues
    message.persistent = store.hasDisk
    return backlog.add(message) ? store.endMessage(message) : 0
  }

  #backlogOf(address: string, level: 'info' | 'warn' = 'warn', recovered?: RecoveredSession): UnplacedMessages {
    let backlog = this.#backlogs.get(address)
    if (backlog === undefined) {
      this.#backlogs.set(address, (backlog = new UnplacedMessages(address, this.#context)))
      if (recovered) backlog.resume(recovered)
      else if (this.#context.queues.store.hasDisk) backlog.save()
      this.#context.log[level]({ address }, 'messages are kept until their queue or stream exists')
    }
    return backlog
  }

  #restore(sessions: readonly RecoveredSession[]): void {
    for (const session of sessions)
      this.#backlogOf(session.clientId.slice(internalQueues.backlog.prefix.length), 'warn', session)
  }

  #send(): void {
    const { queues, clock, log } = this.#context
    const { store } = queues
    for (const [address, backlog] of this.#backlogs) {
      if (store.full || store.behind || clock.now() < backlog.retryMs) continue
      backlog.endMs = this.#isLost(address) ? (backlog.endMs ?? clock.now() + lostRecipientMs) : undefined
      if (clock.now() >= (backlog.endMs ?? Infinity)) this.#giveUp(backlog)
      if (!this.#broker.destinations.directory.takesMessages(address) || this.#isDeletedOnHost(address)) continue
      // After a crash, each message is in one of the two places.
      if (!store.atomically(() => this.#sendOldest(address, backlog))) continue
      this.changed(address)
      if (backlog.size > 0) this.#sendSoon()
      else {
        backlog.delete()
        this.#backlogs.delete(address)
        log.info({ address }, 'the kept messages were sent to their queue or stream')
      }
    }
  }

  /** No node has the destination, and none will create it by itself. */
  #isLost(address: string): boolean {
    const { directory } = this.#broker.destinations
    return this.#context.cluster.ready && !directory.takesMessages(address) && !this.#current().get(address)
  }

  /** Makes dead letters of the oldest messages. */
  #giveUp(backlog: UnplacedMessages): void {
    const { queues, clock, log, topics } = this.#context
    const { address } = backlog
    const endBytes = backlog.bytes - runBytes
    while (backlog.size > 0 && backlog.bytes > endBytes) {
      const kept = backlog.oldest()
      const message = kept && wrappedFor(kept) !== undefined ? unwrap(kept, topics) : kept
      if (message === undefined || message.expiresAtMs <= clock.now())
        queues.ledger.loseUncounted(message ? 'expired' : 'damaged', { clientId: destinationKey(address) }, message)
      else this.#context.deadLetters.addJob('session-ended', address, message, 0, { detail: lostDetail })
      backlog.remove(backlog.head)
    }
    if (backlog.size > 0) return this.#sendSoon()
    backlog.delete()
    this.#backlogs.delete(address)
    log.warn({ address }, 'a lost queue or stream was not recreated: its kept messages are now dead letters')
  }

  /** False: the destination takes no messages now. */
  #sendOldest(address: string, backlog: UnplacedMessages): boolean {
    const { head } = backlog
    const key = destinationKey(address)
    const endBytes = backlog.bytes - runBytes
    while (backlog.size > 0 && backlog.bytes > endBytes) {
      const message = backlog.oldest()
      if (message === undefined) this.#context.queues.ledger.loseUncounted('damaged', { clientId: key })
      else if (!this.#deliver(key, message)) break
      backlog.remove(backlog.head)
    }
    if (backlog.head === head) return backlog.size === 0
    this.#context.queues.store.sync()
    return true
  }

  #deliver(key: string, kept: Message): boolean {
    const { store, ledger } = this.#context.queues
    if (this.nodeOf(key) !== this.#broker.destinations.self)
      return this.#context.cluster.forwarding.move(kept, store.highestDurability, key)
    const delivery = this.hosted(key)
    if (delivery === undefined) return false
    const partition = wrappedFor(kept)
    if (partition !== undefined && this.isForDeleted(partition, kept)) return true
    const message = partition === undefined ? kept : unwrap(kept, this.#context.topics)
    message.persistent = store.hasDisk
    ledger.topics.of(message.topic).copies++
    if (delivery.subscriber.deliver(message, delivery, false)) store.endMessage(message)
    return true
  }
}

function takes(filters: readonly string[], { name }: Topic): boolean {
  return filters.some((filter) => topicMatches(filter, name))
}

function whyAbsent(address: string, { node }: Definition): string {
  return node === undefined
    ? `${address} does not exist yet: too few nodes are reachable to create it, or its node was removed a moment ago`
    : `${address} does not exist yet: its node ${node} has not joined the cluster, or was removed`
}
