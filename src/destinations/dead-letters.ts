import type { Clock, Log } from '../base/host.ts'
import { LogThrottle } from '../base/util/log-throttle.ts'
import { deadLetterLevel } from '../base/message/dead-letter-topic.ts'
import { delayedSource, deniedSource } from '../base/message/publisher-source.ts'
import type { Message } from '../base/message/message.ts'
import {
  decodeMessageProperties,
  encodeMessageProperties,
  noPropertyLimits,
} from '../base/message/message-properties.ts'
import { MqttError, orRefusal } from '../base/message/reason.ts'
import { asPropertyText } from '../base/message/text.ts'
import { TenantTopicPrefix } from '../mqtt/tenant-topic-prefix.ts'
import { timeText } from '../base/platform/host.ts'
import { type Topic, topicMatches, type TopicTable } from '../base/message/topic.ts'
import { isSearchablePublisher, type PublisherFacts, publisherFactsIn, shareUserOf } from '../base/message/origin.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import { keptLosses, type MessageLoss } from '../sessions/losses.ts'
import type { Sessions } from '../sessions/sessions.ts'
import { type Lsn, type RecoveredSession, skipsWaiting } from '../store/port.ts'
import { anonymous, ownerOf, type Quota, fitQuotas } from '../base/quotas/quotas.ts'
import { MiB } from '../base/util/units.ts'
import { dropSeconds } from '../store/store-time.ts'
import { isDestinationKey } from './address.ts'
import { LetterCounts } from './letter-counts.ts'
import {
  canBeLetter,
  copyOf,
  type DeadLetter,
  type DelayedFacts,
  factsOf,
  isDeadLetter,
  isExpendable,
  isOfOutput,
  type LetterCause,
  type LetterDetails,
  letterDetailsOf,
  type LetterFacts,
  names,
  ownNames,
  publishedLetter,
  readLetter,
  sourceOf,
} from './letter-message.ts'
import { LetterPool } from './letter-pool.ts'
import { type StoredContext, StoredMessages } from '../sessions/stored/stored-messages.ts'
import { internalQueues } from '../sessions/stored/stored-sessions.ts'

/** Which lost deliveries are kept, and for how long. */
export interface DeadLetterPolicy {
  /** Topic filters; the topic of the message must match one. Queues and outputs keep their failures without a match. */
  readonly filters: readonly string[]
  /** `LetterPool` decides which letter a new one replaces. */
  readonly messages: number
  readonly seconds: number
}

/** The publisher of a message that was never published. */
interface UnpublishedDetails {
  readonly owner: string
  readonly publisher: PublisherFacts
  readonly delayed: DelayedFacts
}

type OwnedLetter = readonly [letter: Message, owner: string, lost: PublisherFacts, delayed?: DelayedFacts]

/** For the messages that queues send to their dead-letter exchanges. These are not kept in `DeadLetters`. */
export interface LetterExchanges {
  alternateOf(tenantPrefix: string, exchange: string): string | undefined
  /** False: the node has started, and does not know the queues and bindings of the others yet. */
  isReady(): boolean
  isRoutable(letter: Message): boolean
  /** See `DelayedRoutes.delayed`. */
  delayed(letter: Message, delayMs: number): Message | string | undefined
  /** Whether a queue refuses the letter because of a limit of its own, and not for lack of space. */
  isAtLimit(letter: Message): boolean
  publish(letter: Message): Lsn | MqttError
}

export interface DeadLetterContext extends StoredContext {
  readonly exchanges: LetterExchanges
  readonly publish: (letter: Message) => void
  readonly queues: Sessions
  readonly topics: TopicTable
  readonly clock: Clock
  readonly log: Log
}

/** The default of the configuration. Its limits also apply to a broker without a policy. */
export const defaultDeadLetterPolicy: DeadLetterPolicy = { filters: ['#'], messages: 100_000, seconds: 30 * 86_400 }

/** Any client can send denied messages, so their letters have limits of their own, which are this part of the others'. */
const deniedPart = 1 / 4
/** A larger one would replace many letters of its user. */
const maxDeniedBytes = MiB

/** The part that letters may take of the disk space which other data leaves. */
const diskPart = 1 / 4

const minBytesPerTurn = 2 ** 24
/** A smaller message that is in memory becomes a letter also in a full turn. */
const smallBytes = 1024

const keptReasons: ReadonlySet<string> = new Set(keptLosses)

/**
 * QoS 1 and 2 deliveries that were lost. Each is published, and kept until an operator replays or removes it.
 *
 *   lost       a/b for client lamp-7, as its queue was full
 *   published  $dlq/queue-full/a/b   user properties dlq-reason, dlq-topic, dlq-client, dlq-time, dlq-count
 */
export class DeadLetters extends StoredMessages {
  /** Called for each new dead letter, unless its message has only expired. @param key a session key, the address of a queue, or `$share/GROUP/ADDRESS` */
  onLetter: ((loss: string, key: string, isOfSource: boolean, message: Message) => void) | undefined = undefined
  /** Called for a letter that nobody has replayed or removed in its time, unless its message had expired too. */
  onExpired: (() => void) | undefined = undefined
  /** Called for each denied message that `wants` has selected. @param key the session key of its publisher @param source undefined: it is too large to keep */
  onDenied: ((key: string, message: Message, source: string | undefined) => void) | undefined = undefined
  /** Whose share the dead letters of a queue or of `$share/GROUP/ADDRESS` use. */
  ownerOfDestination = (destination: string): string => destination
  /** `Definition.key` of a queue or stream. Undefined: this node does not know it. */
  keyOfDestination = (_address: string): string | undefined => undefined
  /** Why this node's ACL rules or users may be out of date. Undefined: the nodes agree, so a denial is deliberate. */
  rulesMismatch = (): string | undefined => undefined
  readonly exchanges: LetterExchanges
  #policy: DeadLetterPolicy | undefined = undefined
  readonly #pool: LetterPool
  readonly #deniedPool: LetterPool
  readonly #counts = new LetterCounts()
  readonly countQuota: Quota
  readonly bytesQuota: Quota
  readonly #context: DeadLetterContext
  /** Sessions have lost messages since the last `recordNew`. A field, because each PUBLISH reads it. */
  hasNew = false
  /** Letters of losses that have happened while the record of a message was being written. */
  readonly #unrecorded: OwnedLetter[] = []
  /** A loss happens in the middle of a delivery, when nothing can be published. */
  readonly #unpublished: Message[] = []
  #lettersInTurn = 0
  #unpublishedBytes = 0
  #lastLsn: Lsn = 0
  readonly #throttle: LogThrottle
  /** Expired letters that the log has not reported yet. */
  #unreported = 0

  constructor(context: DeadLetterContext) {
    super(internalQueues.deadLetters.prefix, context)
    context.stored.onRestore(internalQueues.deadLetters.prefix, ([session]) => session && this.restore(session))
    this.#context = context
    this.#throttle = new LogThrottle(context.clock)
    this.exchanges = context.exchanges
    const { quotas, limits } = context.queues
    this.countQuota = quotas.unlisted('deadLetters.messages', () => (this.#policy ?? defaultDeadLetterPolicy).messages)
    this.bytesQuota = quotas.unlisted('limits.deadLetterBytes', () =>
      Math.min(limits.deadLetterBytes, this.#diskBytes()),
    )
    this.#pool = new LetterPool(this, (seq) =>
      this.#replace(seq, this.#pool.isExpendable(seq) ? 'expired' : 'dead-letters-full'),
    )
    const partOf = (total: Quota): Quota => quotas.unlisted(total.key, () => Math.ceil(total.limit * deniedPart))
    const denied = { countQuota: partOf(this.countQuota), bytesQuota: partOf(this.bytesQuota) }
    this.#deniedPool = new LetterPool(denied, (seq) => this.#replace(seq, 'dead-letters-full'))
  }

  /** A queue at its quota leaves little of the disk, and its letters must not fill the rest. On a full disk, they stay in memory. */
  #diskBytes(): number {
    const { full, spareBytes } = this.context.store
    return full || spareBytes === undefined ? Infinity : Math.ceil((spareBytes + this.bytesQuota.used) * diskPart)
  }

  override restore(session: RecoveredSession): void {
    super.restore(session)
    for (const seq of super.numbers()) {
      const copy = this.copyOf(seq, true)
      if (copy === undefined) this.#pool.add(seq, { ...damagedCharge, bytes: this.bytesOf(seq) })
      else this.#charge(seq, factsOf(copy.message, letterDetailsOf(copy)))
    }
  }

  override remove(seq: number): boolean {
    if (!this.has(seq)) return false
    this.#counts.delete(seq)
    for (const pool of [this.#pool, this.#deniedPool]) pool.delete(seq, this.bytesOf(seq))
    return super.remove(seq)
  }

  /** How many letters wait now. */
  waiting(): number {
    this.#removeExpired()
    return this.size
  }

  /** How many letters wait now for each recipient. */
  counts(): Omit<LetterCounts, 'add' | 'delete'> {
    this.#removeExpired()
    return this.#counts
  }

  /** The time until the first letter expires, apart from those of expired messages. Undefined: there is none. */
  secondsToExpiry(): number | undefined {
    this.#removeExpired()
    const oldest = [this.#pool.oldest, this.#deniedPool.oldest].filter((seq) => seq !== undefined)
    return oldest.length === 0 ? undefined : Math.min(...oldest.map((seq) => this.#secondsLeft(seq)))
  }

  get lifetimeSeconds(): number {
    return (this.#policy ?? defaultDeadLetterPolicy).seconds
  }

  /** Undefined: lost deliveries are only counted. */
  set policy(policy: DeadLetterPolicy | undefined) {
    this.#policy = policy
    this.context.readsLost = this.#hasFilters
  }

  get #hasFilters(): boolean {
    return (this.#policy?.filters.length ?? 0) > 0
  }

  /** A delivery has failed. @param key the session key of the client @returns whether it has become a dead letter */
  lost(loss: string, key: string, message: Message | undefined): boolean {
    if (message === undefined || !keptReasons.has(loss) || !canBeLetter(message)) return false
    // Late messages for a session that has moved belong to its client.
    if (key.startsWith(internalQueues.moved.prefix)) key = key.slice(internalQueues.moved.prefix.length)
    const detail = loss === 'not-allowed' ? this.rulesMismatch() : undefined
    const isWanted = this.wants(message)
    if ((!isWanted && detail === undefined) || isDestinationKey(key)) return false
    if (message.bytes >= smallBytes && this.#isTurnFull()) return false
    const owner = this.#context.queues.ownerOf(key) ?? anonymous
    // ACL rules that narrow a wide subscription deny messages all the time. Those must not replace other letters.
    if ((!isWanted || isExpendable(loss, detail)) && !this.#pool.hasRoomFor(owner, message.bytes)) return false
    const letter = this.#letter(loss, clientIdOf(key), message, undefined, { detail })
    if (!isExpendable(loss, detail)) this.onLetter?.(loss, key, false, message)
    // The filters of the policy decide which messages the subscribers of `$dlq/#` may see.
    this.#addInDelivery(letter, owner, message, isWanted)
    return true
  }

  /**
   * As `lost`, for a message that a full queue, stream or output has not taken, and whose publisher cannot be told.
   * @param detail the share that is used up
   */
  missed(address: string, message: Message, detail: string | undefined): boolean {
    if (!this.wants(message) || (message.bytes >= smallBytes && this.#isTurnFull())) return false
    const source = sourceOf(address)
    this.onLetter?.('queue-full', source, true, message)
    const letter = this.#letter('queue-full', source, message, 0, { detail })
    this.#addInDelivery(letter, this.ownerOfDestination(address), message, true)
    return true
  }

  /** The record of a message may be open, and nothing can be published. */
  #addInDelivery(letter: Message, owner: string, message: Message, isPublished: boolean): void {
    this.hasNew = true
    // The letter is recorded before the removal of the message, so a crash cannot lose both.
    if (this.context.store.isRecording === true) this.#unrecorded.push([letter, owner, message.origin])
    else this.#keep([letter, owner, message.origin])
    if (isPublished) this.#unpublished.push(publishedLetter(letter, owner, message))
    if (++this.#lettersInTurn === 1) this.#context.clock.endOfTurn(() => this.#publishNew())
    this.#unpublishedBytes += letter.bytes
    if (this.#isTurnFull()) this.context.readsLost = false
  }

  /** A queue on disk, or the copies of one message, can exceed the memory, where letters are until they are written. */
  #isTurnFull(): boolean {
    const bytes = this.#unpublishedBytes
    if (bytes < minBytesPerTurn) return false
    return bytes >= this.bytesQuota.limit / 4 || this.#lettersInTurn >= this.countQuota.limit
  }

  /** Call it when the record of a routed message is complete. @returns the lsn of the last letter */
  recordNew(): Lsn {
    this.hasNew = false
    for (const letter of this.#unrecorded.splice(0)) this.#keep(letter)
    return this.#lastLsn
  }

  #publishNew(): void {
    this.recordNew()
    this.#lettersInTurn = this.#unpublishedBytes = 0
    this.context.readsLost = this.#hasFilters
    for (const letter of this.#unpublished.splice(0)) this.#context.publish(letter)
  }

  /** Whether a message that has expired in this queue becomes a dead letter. */
  keepsExpired(address: string, message: Message): boolean {
    return this.wants(message) && this.#pool.hasRoomFor(this.ownerOfDestination(address), message.bytes)
  }

  /** Whether the configuration asks for a dead letter when this message is lost. */
  wants(message: Message): boolean {
    if (this.#policy === undefined || !canBeLetter(message)) return false
    const { topic } = message
    return this.#policy.filters.some((filter) => filter === '#' || topicMatches(filter, topic.shown))
  }

  /**
   * Records a dead letter of a destination now. Not while the record of a message is being written.
   * @param detail why an output has rejected the message
   */
  add(loss: MessageLoss, destination: string, message: Message, failures: number, detail?: string): void {
    this.#add(loss, destination, message, failures, { detail }, detail !== undefined)
  }

  /** As `add`, for a message of a queue or consumer group. */
  addJob(loss: MessageLoss, destination: string, message: Message, failures: number, cause: LetterCause = {}): void {
    this.#add(loss, destination, message, failures, cause, false)
  }

  /** As `addJob`, for a message whose session or shared subscription was lost with a node. @param filter stands for the client id */
  addOrphan(filter: string, message: Message, detail: string): void {
    this.onLetter?.('session-ended', filter, false, message)
    const letter = this.#letter('session-ended', filter, message, undefined, { detail })
    this.#keep([letter, anonymous, message.origin])
    if (!isDeadLetter(message.topic)) this.#context.publish(publishedLetter(letter, anonymous, message))
  }

  /** Records the letter of a delayed message that is refused. It is not published, because nobody may get the message. */
  addDelayed(message: Message, detail: string, { owner, publisher, delayed }: UnpublishedDetails): void {
    const source = delayedSource(asPropertyText(publisher.user))
    this.onLetter?.('withdrawn', source, true, message)
    this.#keep([this.#letter('withdrawn', source, message, 1, { detail }), owner, publisher, delayed])
  }

  /**
   * Records the letter of a denied message, without a sync. It is not published either.
   * @param key the session key of its publisher
   * @returns its number; undefined: it is too large
   */
  addDenied(key: string, message: Message, detail: string, details: UnpublishedDetails): number | undefined {
    const { owner, publisher, delayed } = details
    const source = message.bytes > maxDeniedBytes ? undefined : deniedSource(asPropertyText(publisher.user))
    this.onDenied?.(key, message, source)
    if (source === undefined) return undefined
    this.#keep([this.#letter('publish-denied', source, message, 1, { detail }), owner, publisher, delayed])
    return this.next - 1
  }

  #add(
    loss: MessageLoss,
    destination: string,
    message: Message,
    failures: number,
    cause: LetterCause,
    isRejected: boolean,
  ): void {
    const source = sourceOf(destination)
    if (!isExpendable(loss, cause.detail)) this.onLetter?.(loss, source, true, message)
    const letter = this.#letter(loss, source, message, failures, cause)
    const owner = isRejected ? this.#ownerOfRejected(destination, message) : this.ownerOfDestination(destination)
    if (isRejected) letter.origin = message.origin
    this.#keep([letter, owner, message.origin])
    // A queue for `$dlq/#` would get its own dead letters without end.
    if (!isDeadLetter(message.topic)) this.#context.publish(publishedLetter(letter, owner, message))
  }

  /** Whether the letters of an output would be stored on disk, and replace only those of expired messages. */
  hasSpace(destination: string, letters: readonly (readonly [message: Message, bytes: number])[]): boolean {
    this.#removeExpired()
    const demands = letters.map(([message, bytes]) => ({ owner: this.#ownerOfRejected(destination, message), bytes }))
    return !this.context.store.full && this.#pool.clearRoomFor(demands)
  }

  /** A message that an output has rejected uses the share of its publisher, so that it replaces no letter of another user. */
  #ownerOfRejected(destination: string, { origin, topic: { tenantPrefix } }: Message): string {
    const user = shareUserOf(origin)
    if (user === '' || !this.#context.queues.quotas.verifiesUsers()) return this.ownerOfDestination(destination)
    return ownerOf(tenantPrefix === '' ? undefined : TenantTopicPrefix.tenantOf(tenantPrefix), user)
  }

  /** Whether these letters of another node would replace only those of expired messages. */
  canAdopt(letters: readonly (LetterDetails & { readonly message: Message })[]): boolean {
    const all = letters.map((letter) => factsOf(letter.message, letter))
    return this.#pool.clearRoomFor(all.filter((facts) => !facts.isExpendable && !facts.isDenied))
  }

  /** Stores a dead letter of another node, without publishing it. */
  adopt(letter: Message, { origin, ...details }: LetterDetails): void {
    letter.origin = origin
    letter.persistent = this.context.store.hasDisk
    const facts = factsOf(letter, details)
    // The letters of denied and expired messages do not hold up a drain.
    if (facts.isDenied) this.#deniedPool.makeSpace(facts)
    if (facts.isExpendable && !fitQuotas(this, [facts])) this.context.ledger.loseUncounted('expired', this)
    else this.#append(letter, details, facts)
  }

  /** All dead letters that have not expired, the oldest first. */
  override *numbers(): Iterable<number> {
    this.#removeExpired()
    // Letters that a drain has moved here may expire before earlier ones.
    for (const seq of super.numbers())
      if (this.#secondsLeft(seq) <= 0) this.#expire(seq)
      else yield seq
  }

  /** Reads a dead letter, from the disk if necessary. Undefined: it is gone or damaged. */
  letter(seq: number): DeadLetter | undefined {
    const copy = this.copyOf(seq, true)
    return copy && readLetter(copy, this.#context.topics)
  }

  /** The time since the loss, which setting the wall clock does not change. Undefined: the letter is gone or damaged. */
  ageSeconds(seq: number): number | undefined {
    const { clock } = this.#context
    const copy = this.copyOf(seq, true)
    if (copy === undefined) return undefined
    const { seconds } = letterDetailsOf(copy)
    if (seconds === undefined) return (clock.wall() - Date.parse(this.letter(seq)!.at)) / 1000
    return Math.max(0, seconds - (copy.message.expiresAtMs - clock.now()) / 1000)
  }

  /** @param failures undefined for the loss of a session */
  #letter(loss: string, client: string, message: Message, failures: number | undefined, cause: LetterCause): Message {
    const { detail, worker } = cause
    const seconds = this.lifetimeSeconds
    const { userProperties = [], ...others } = decodeMessageProperties(message.properties) ?? {}
    const { shown, tenantPrefix } = message.topic
    const before = Number(userProperties.find(([known]) => known === names.count)?.[1] ?? 0)
    const added = [
      [names.reason, loss],
      [names.topic, shown],
      [names.client, client],
      [names.time, timeText(this.#context.clock.wall())],
      [names.count, String(before + (failures || 1))],
      ...(failures === undefined ? [] : [[names.source, client] as const]),
      ...(detail === undefined ? [] : [[names.detail, asPropertyText(detail)] as const]),
      ...(worker === undefined ? [] : [[names.worker, asPropertyText(worker)] as const]),
    ] as const
    const kept = userProperties.filter(([known]) => !ownNames.has(known))
    const properties = encodeMessageProperties({ ...others, userProperties: [...kept, ...added] }, noPropertyLimits)
    const topic = this.#topic(tenantPrefix, loss, shown)
    const letter = copyOf(message, topic, properties, this.#context.clock.now() + seconds * 1000)
    return letter.withAmqpOriginOf(message).keep()
  }

  #topic(tenantPrefix: string, loss: string, shown: string): Topic {
    const { topics } = this.#context
    const topic = orRefusal(() => topics.named(`${tenantPrefix}${deadLetterLevel}/${loss}/${shown}`))
    // The topic can be too long with these levels.
    return topic instanceof MqttError ? topics.named(`${tenantPrefix}${deadLetterLevel}/${loss}`) : topic
  }

  #keep([letter, owner, lost, delayed]: OwnedLetter): void {
    const { store } = this.context
    const seconds = this.lifetimeSeconds
    const hasPublisher = !isOfOutput(letter.origin) && isSearchablePublisher(lost.client, lost.user)
    const details = { owner, seconds, publisher: hasPublisher ? publisherFactsIn(lost) : undefined, delayed }
    const facts = factsOf(letter, details)
    this.#removeExpired()
    this.#poolOf(facts).makeSpace(facts)
    // An output removes the original. It may use the reserve, because it frees space when it goes on.
    // An outage of the replica leaves the disk usable.
    letter.persistent = store.hasDisk && (!(skipsWaiting(store) || store.stalled) || isOfOutput(letter.origin))
    this.#append(letter, details, facts)
  }

  #append(
    letter: Message,
    { owner, seconds, publisher, delayed }: Omit<LetterDetails, 'origin'>,
    facts: LetterFacts,
  ): void {
    const { store } = this.context
    const seq = this.next
    const details = JSON.stringify({ owner, seconds, publisher, delayed })
    if (this.addMessage(letter, dropSeconds(letter.expiresAtMs + store.offsetMs), details)) {
      if (facts.isDenied) store.endUnsynced()
      else this.#lastLsn = store.endMessage(letter)
    }
    this.#charge(seq, facts)
  }

  #charge(seq: number, facts: LetterFacts): void {
    this.#counts.add(seq, facts.client, facts.isOfSource, facts.tenantPrefix)
    this.#poolOf(facts).add(seq, { ...facts, bytes: this.bytesOf(seq) })
  }

  #poolOf({ isDenied }: LetterFacts): LetterPool {
    return isDenied ? this.#deniedPool : this.#pool
  }

  /** Only now is the message lost. */
  #replace(seq: number, loss: MessageLoss): void {
    this.remove(seq)
    this.context.ledger.loseUncounted(loss, this)
  }

  #expire(seq: number): void {
    if (!this.#pool.isExpendable(seq)) this.onExpired?.()
    this.remove(seq)
    this.context.ledger.loseUncounted('expired', this)
    this.#unreported++
  }

  #removeExpired(): void {
    while (this.size > 0 && this.#secondsLeft(this.head) <= 0) this.#expire(this.head)
    if (this.#unreported === 0) return
    this.#throttle.log('expired', () => {
      const why = 'dead letters were deleted because they expired; to keep new ones longer, raise deadLetters.days'
      this.#context.log.warn({ count: this.#unreported }, why)
      this.#unreported = 0
    })
  }

  #secondsLeft(seq: number): number {
    return (this.expiryOf(seq) || Infinity) - (this.#context.clock.now() + this.context.store.offsetMs) / 1000
  }
}

const damagedCharge = { owner: anonymous, holder: '', isExpendable: false }
