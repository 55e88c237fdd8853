import { isRetainedCopy, isCopyOf, retainedCopiesProperty } from '../../routing/bridge-id.ts'
import { Message } from '../../base/message/message.ts'
import type { TopicFilter } from '../../base/message/topic.ts'
import type { BridgeParts } from './connection.ts'
import type { AcceptedLink } from './connector.ts'
import type { ImportedMessages, ImportKind } from './imported.ts'
import type { IdleCheck, RemoteQueue } from './idle-check.ts'
import { RetainedReplay } from './replay.ts'
import { retainedCopyOf } from './retained-copy.ts'
import { payloadChecksum } from './retained-memory.ts'
import type { BridgeRule } from '../bridge-topics.ts'
import { importedTopic, isTwoWay } from './settings.ts'
import { BridgeKey } from './state.ts'
import type { BridgeSubscriptions } from './subscriptions.ts'
import { TopicBudget } from './topic-budget.ts'
import { MqttError } from '../../base/message/reason.ts'

/** `known`: this broker has the message already. */
type RetainedVerdict = ImportKind | 'known'

interface SyncParts extends Pick<BridgeParts, 'settings' | 'context' | 'tag' | 'memory' | 'copies'> {
  readonly idleCheck: IdleCheck
  readonly imported: ImportedMessages
  readonly subscriptions: BridgeSubscriptions
}

/** How a message has arrived. */
interface IncomingPacket {
  readonly remoteTopic: string
  /** 0 with QoS 0. */
  readonly packetId: number
  readonly isRepeated: boolean
}

interface CheckedTopic {
  readonly local: string
  readonly remote: string
  readonly rule: BridgeRule
}

/** The local message at the start of a check, and whether the remote broker has one. */
type CheckResult = readonly [local: Message, isThere: boolean]

/** Brokers that look for retained messages in the background get this time for the next one. */
const waitMs = { replay: 1000, check: 200, marker: 50 }
/** Longest wait for the next one on a connection that is never idle: after the backlog has passed, and before. */
const busyWaitMs = { begun: 5000, notBegun: 60_000 }
const stepTopics = 1000
const maxUnansweredChecks = 3
const nothing = new Uint8Array(0)

/**
 * Makes the retained messages of `in` equal on both brokers, at the start of a connection. Changes with QoS 0 or in a lost session have
 * not waited for the bridge.
 *
 *   SUBSCRIBE ─▶ retained messages: those that differ are published ─▶ local ones that did not come ─▶ check ─▶ delete, or send again
 *
 * The check is a short subscription to the topic itself. Mosquitto drops the retained messages that exceed its queue, and AWS sends none
 * for a wildcard.
 */
export class RetainedSync {
  readonly #parts: SyncParts
  readonly #accepted: AcceptedLink
  /** The remote broker flags the retained messages that a subscription causes, so they need not be counted. */
  readonly #flagsCopies: boolean
  /** The replay of the previous connection, while its rest can arrive. */
  #interrupted: RetainedReplay | undefined
  /** A replay was interrupted with plain MQTT 3.1.1, where its messages need not be counted. This also survives a restart. */
  readonly #wasReplaying: boolean
  /** Undefined: no retained messages are expected. */
  #replay: RetainedReplay | undefined = undefined
  #steps: Iterator<void, void> | undefined = undefined
  #isDrained = true
  #hasEarlyCopies = false
  #phase: 'before' | 'running' | 'done' = 'before'
  /** The buffer had unconfirmed messages up to this offset at the first SUBSCRIBE. */
  #backlogEnd = 0
  /** The checksum of the last retained message that this connection has sent before its first SUBSCRIBE, by local topic. */
  readonly #sentBefore = new Map<string, number>()
  readonly #sentSince = new Set<string>()
  /** Local topics whose message was missing there, and is in the buffer again. */
  readonly #repaired = new Set<string>()
  /** Local topics that an incoming message has changed, or was kept from changing. */
  readonly #received = new Map<string, RetainedVerdict>()
  /** Local topics whose last change went to another URL, and is not in the buffer again yet. */
  readonly #missed = new Set<string>()
  readonly #budgets: Record<'sent' | 'replayed', TopicBudget>
  /** A topic was not recorded, so nothing may be concluded from a missing message. */
  #isIncomplete = false

  constructor(accepted: AcceptedLink, parts: SyncParts) {
    this.#accepted = accepted
    const consequence = 'missed deletions of retained messages wait for the next connection'
    this.#budgets = {
      sent: new TopicBudget(parts.context, consequence),
      replayed: new TopicBudget(parts.context, consequence),
    }
    const retain = parts.settings.retain && accepted.connack.properties?.retainAvailable !== false
    this.#parts = { ...parts, settings: { ...parts.settings, retain } }
    this.#flagsCopies = accepted.connack.properties?.userProperties?.[retainedCopiesProperty] !== undefined
    this.#interrupted = accepted.connack.sessionPresent ? parts.memory.openReplay : undefined
    this.#wasReplaying = accepted.isPlain && parts.context.buffer!.state.get(BridgeKey.replaying) === true
  }

  get isDone(): boolean {
    return this.#phase === 'done' && this.#missed.size === 0
  }

  /** Call it before the first SUBSCRIBE. @param isDrained the remote session has no backlog */
  begin(isDrained: boolean): void {
    const { progress, end } = this.#parts.context.buffer!
    this.#interrupted = undefined
    this.#isDrained = isDrained
    this.#backlogEnd = progress.offset < end ? end : 0
    this.#phase = this.#parts.settings.in.length > 0 ? 'running' : 'done'
    if (this.#phase === 'running') this.#steps = this.#run()
  }

  subscribing(filter: string): void {
    if (this.#accepted.isPlain && this.#replay === undefined) {
      const { buffer, broker } = this.#parts.context
      const { store } = broker!.parts
      buffer!.state.set(BridgeKey.replaying, true)
      this.#accepted.link.delayOutput((then) => store.whenDurable(store.sync(), then))
    }
    if (this.#replay === undefined) this.#budgets.replayed.clear()
    this.#replay ??= new RetainedReplay(this.#isDrained, this.#budgets.replayed)
    this.#parts.memory.openReplay = this.#replay
    this.#replay.subscribing(filter)
  }

  subscribed(filter: string, isGranted: boolean, isCheck: boolean): void {
    this.#replay?.answered(filter, isGranted, this.#nowMs)
    // A subscription that was refused at first.
    if (isGranted && !isCheck) this.#steps = this.#run()
  }

  /** The bridge has sent a retained message. */
  sent(topic: string, payload: Uint8Array, isUnretained: boolean): void {
    const { readable, delivered } = this.#parts.memory
    if (this.#hidesOwn) readable.delete(topic)
    if (isUnretained) delivered.set(topic, payload)
    else delivered.delete(topic)
    if (this.#phase === 'done') return
    const isNew = !this.#sentBefore.has(topic) && !this.#sentSince.has(topic)
    if (isNew && !this.#budgets.sent.admit(topic)) this.#isIncomplete = true
    else if (this.#phase === 'before' && !isUnretained) this.#sentBefore.set(topic, payloadChecksum(payload))
    else this.#sentSince.add(topic)
  }

  /** An incoming message was published with its retain flag. */
  published(message: Message, isUnretained: boolean): void {
    const { delivered } = this.#parts.memory
    if (isUnretained) delivered.set(message.topic.name, message.payload())
    else if (!this.#accepted.isPlain) delivered.delete(message.topic.name)
  }

  /** A godwit has answered a retained message. It refuses the check of a topic that the bridge may not read. */
  answered(topic: string, isAccepted: boolean): void {
    const { settings, memory } = this.#parts
    if (isAccepted && isTwoWay(settings, topic)) memory.readable.set(topic, true)
    else memory.readable.delete(topic)
  }

  tick(): void {
    this.#sendMissed()
    if (this.#parts.subscriptions.isAnswered && this.#steps?.next().done === true) this.#steps = undefined
  }

  /**
   * Whether a message with the retain flag must wait. ActiveMQ reports no session, but restores the subscriptions, and sends their
   * retained messages after CONNACK instead of after SUBSCRIBE.
   */
  defersRetained(): boolean {
    this.#hasEarlyCopies ||=
      this.#phase === 'before' && this.#accepted.isPlain && !this.#accepted.connack.sessionPresent
    return this.#hasEarlyCopies && this.#phase !== 'done' && !this.#parts.subscriptions.isAnswered
  }

  judge(message: Message, packet: IncomingPacket): RetainedVerdict {
    const verdict = this.#verdictOn(message, packet)
    if (message.retain && verdict !== 'known') this.#recordRemote(message)
    return verdict
  }

  #recordRemote(message: Message): void {
    const { settings, copies } = this.#parts
    const { name } = message.topic
    this.#missed.delete(name)
    if (isTwoWay(settings, name)) copies.exchanged(name, message.payload())
  }

  #sendMissed(): void {
    const { buffer, broker } = this.#parts.context
    let count = 0
    for (const topic of this.#missed) {
      const message = this.#retained(topic) ?? new Message(broker!.parts.topics.named(topic), 1, true, nothing)
      if (++count > stepTopics || !buffer!.add(retainedCopyOf(message))) return
      this.#missed.delete(topic)
    }
  }

  #verdictOn(message: Message, packet: IncomingPacket): RetainedVerdict {
    const isTagged = this.#parts.tag.isOn(message)
    const { delivered } = this.#parts.memory
    const { name } = message.topic
    if (!message.retain && this.#accepted.isPlain) delivered.set(name, message.payload())
    if (!message.retain) return isTagged ? 'known' : 'live'
    const replay = this.#replay
    if (replay === undefined && (isTagged || this.#isLeftOver(message, packet))) return 'known'
    const verdict = replay === undefined ? 'live' : this.#compare(message, packet, isTagged, replay)
    const mayBeLeft = this.#wasReplaying && this.#phase !== 'done'
    if (verdict === 'known' || (mayBeLeft && this.#isCurrent(message))) return 'known'
    if (replay?.has(packet.remoteTopic) === true) this.#received.set(name, verdict)
    const mayBeCopy = this.#accepted.isPlain ? replay !== undefined || mayBeLeft : verdict !== 'live'
    if (mayBeCopy && delivered.has(name, message.payload())) return verdict === 'outdated' ? 'known' : 'repeated'
    delivered.delete(name)
    return verdict
  }

  /** Whether a subscription of the connection before has caused the message, and it changes nothing. */
  #isLeftOver(message: Message, { remoteTopic, packetId, isRepeated }: IncomingPacket): boolean {
    const replay = this.#interrupted
    if (this.#flagsCopies ? !isRetainedCopy(message) : replay === undefined || packetId === 0) return false
    const local = this.#retained(message.topic.name)
    const isEqual = (local !== undefined && isCopyOf(local, message)) || this.#isUnretained(message)
    if (this.#flagsCopies || (isRepeated && replay!.packetIds.get(remoteTopic) === packetId)) return isEqual
    return replay!.take(remoteTopic, isEqual, true, this.#nowMs) && isEqual
  }

  /** With plain MQTT 3.1.1, this cannot be told from a message that has come without its retain flag. */
  #isUnretained(message: Message): boolean {
    return !this.#accepted.isPlain && this.#parts.memory.delivered.has(message.topic.name, message.payload())
  }

  #compare(
    message: Message,
    { remoteTopic, packetId }: IncomingPacket,
    isTagged: boolean,
    replay: RetainedReplay,
  ): RetainedVerdict {
    const { name } = message.topic
    const local = this.#retained(name)
    const isOwn = local !== undefined && !this.#parts.tag.wasEverOn(local) && isTwoWay(this.#parts.settings, name)
    const isEqual = local !== undefined && isCopyOf(local, message)
    const isEarlierOwn = isOwn && this.#sentBefore.get(name) === payloadChecksum(message.payload())
    // Without the bridge flag, only the result of a subscription has the retain flag.
    const isTooLate =
      isEqual && !isTagged && !this.#accepted.isPlain && replay.isPastMarker && this.#parts.memory.isPrompt
    const isUnretained = this.#isUnretained(message)
    const isCounted =
      replay.take(remoteTopic, isEqual || isTagged || isUnretained, message.qos > 0, this.#nowMs) && !isTooLate
    if (!(this.#flagsCopies ? isRetainedCopy(message) : isCounted)) return isTagged ? 'known' : 'live'
    if (replay.has(remoteTopic)) replay.packetIds.set(remoteTopic, packetId)
    if (isOwn && (isEqual || isTagged)) this.#hasShownOwn(name)
    if (isEqual) this.#recordRemote(message)
    if (isEqual || (this.#hasEarlyCopies && this.#sentBefore.has(name))) return 'known'
    const missed = this.#parts.copies.missed(name, message.payload())
    if (missed === 'deletion' || (missed === 'update' && local !== undefined)) {
      this.#missed.add(name)
      return 'known'
    }
    const isWaiting = this.#parts.context.buffer!.progress.offset < this.#backlogEnd
    if (isUnretained) return isWaiting ? 'known' : 'copy'
    if (!isTagged && !isEarlierOwn) return isOwn && isWaiting ? 'outdated' : 'copy'
    if (!isOwn && !isWaiting && !this.#sentSince.has(name)) return 'copy'
    if (!replay.isIncomplete || replay.has(remoteTopic)) this.#received.set(name, 'outdated')
    return 'known'
  }

  #hasShownOwn(topic: string): void {
    const { memory, context } = this.#parts
    memory.readable.set(topic, true)
    memory.hidden.delete(topic)
    const { state } = context.buffer!
    if (this.#hidesOwn && state.get(BridgeKey.showsOwn) !== true) state.set(BridgeKey.showsOwn, true)
  }

  *#run(): Generator<void, void> {
    const { settings, context, subscriptions } = this.#parts
    const { state } = context.buffer!
    const { retained } = context.broker!.parts
    this.#phase = 'running'
    // They leave out what is set from now on.
    const searches = settings.in
      .filter(({ group }) => group === undefined)
      .map((rule) => [rule, retained.matching(rule.target as TopicFilter, this.#nowMs, 100)] as const)
    const replay = yield* this.#endOfReplay(waitMs.replay)
    yield* this.#bufferSent()
    const restores = state.get<boolean>(BridgeKey.restores) === true
    const keeps = restores || state.get<boolean>(BridgeKey.keeps) === true
    let kept = 0
    const checked: CheckedTopic[] = []
    const replaced: [CheckedTopic, Message][] = []
    const ambiguous = new Set<string>()
    for (const [topic, verdict] of this.#received)
      if (verdict === 'outdated' || this.#sentSince.has(topic)) ambiguous.add(topic)
    for (const local of ambiguous) checked.push(...this.#checkedTopic(local))
    yield* this.#repeatDeletions(replay)
    let count = 0
    for (const [rule, messages] of searches)
      for (const message of messages) {
        if (++count % stepTopics === 0 || message === undefined) yield
        const [topic] = message === undefined ? [] : this.#checkedTopic(message.topic.name)
        if (topic?.rule !== rule || replay?.has(topic.remote) === true || ambiguous.has(topic.local)) continue
        if (!this.#isExpectedThere(topic.local, restores)) continue
        if (keeps && !isTwoWay(settings, topic.local) && !this.#wasEmptied(topic.local)) kept++
        else if (!restores || !isTwoWay(settings, topic.local)) {
          if (checked.push(topic) >= subscriptions.maxChecks) yield* this.#check(checked.splice(0), ambiguous)
        } else if (this.#flagsCopies) yield* this.#sendAgain(topic.local)
        else if (replaced.push([topic, message!]) >= subscriptions.maxChecks) yield* this.#restore(replaced.splice(0))
      }
    yield* this.#restore(replaced)
    while (checked.length > 0) yield* this.#check(checked.splice(0, subscriptions.maxChecks), ambiguous)
    this.#recordKept(kept)
    state.set(BridgeKey.restores, undefined)
    yield* this.#checkRepaired()
    this.#phase = 'done'
    for (const topics of [this.#sentBefore, this.#sentSince, this.#received]) topics.clear()
    this.#budgets.sent.clear()
    this.#isIncomplete = false
  }

  /** A message that the remote broker has lost cannot be told from one that was deleted there, also at a later connect. */
  #recordKept(messages: number): void {
    const { buffer, host } = this.#parts.context
    const keeps = messages > 0 || undefined
    if (buffer!.state.get(BridgeKey.keeps) === keeps) return
    buffer!.state.set(BridgeKey.keeps, keeps)
    if (keeps)
      host.log.warn({ messages }, 'the remote broker may have lost retained messages, so their copies stay here')
  }

  /**
   * Sends local messages again if a check shows that their topics have none there. Only a godwit is known to send all retained messages
   * for a wildcard. A topic that the bridge cannot subscribe to is like one of `out`.
   */
  *#restore(messages: readonly [CheckedTopic, Message][]): Generator<void, void> {
    const results = yield* this.#ask(messages.map(([topic]) => topic))
    const missing = new Set(results.flatMap(([{ topic }, isThere]) => (isThere ? [] : topic.name)))
    for (const [{ local, remote }, message] of messages) {
      const isLacking = missing.has(local) || !this.#parts.subscriptions.includes(remote)
      if (isLacking && this.#isCurrent(message)) yield* this.#sendAgain(local)
    }
  }

  /** A deletion that has waited in the remote session may have crossed a message of the bridge, which No Local hides. */
  *#repeatDeletions(replay: RetainedReplay | undefined): Generator<void, void> {
    const { settings, context } = this.#parts
    for (const [topic, sum] of this.#sentBefore) {
      if (sum === payloadChecksum(nothing) || !isTwoWay(settings, topic)) continue
      if (replay?.has(importedTopic(settings, topic)!.remote) === true) continue
      const deletion = retainedCopyOf(new Message(context.broker!.parts.topics.named(topic), 1, true, nothing))
      while (
        !this.#isIncomplete &&
        !this.#sentSince.has(topic) &&
        !this.#retained(topic) &&
        !context.buffer!.add(deletion)
      )
        yield
    }
  }

  *#endOfReplay(leastMs: number): Generator<void, RetainedReplay | undefined> {
    const replay = this.#replay
    if (replay === undefined) return undefined
    const { idleCheck, memory } = this.#parts
    for (let isOver = false; !isOver;) {
      yield
      const busyMs = replay.hasBegun ? busyWaitMs.begun : busyWaitMs.notBegun
      // Messages that wait for a full recipient have not been seen yet.
      if (idleCheck.isBlocked()) replay.changedMs = this.#nowMs
      const isQuiet = idleCheck.reached(replay.changedMs + (replay.isPastMarker ? leastMs : waitMs.marker), this.#nowMs)
      // A late message is only doubled. A deletion must not rely on the marker, so the wait goes on.
      const wasBelowWindow = idleCheck.belowWindowMs > replay.changedMs + waitMs.replay
      isOver = (isQuiet && replay.isPastMarker) || wasBelowWindow || this.#nowMs > replay.changedMs + busyMs
      replay.isPastMarker ||= isQuiet
      if (replay.isPastMarker && memory.isPrompt) memory.openReplay = undefined
    }
    this.#isIncomplete ||= replay.isIncomplete
    const { early, late } = replay.results
    if (early + late > 0) memory.isPrompt = replay.isPastMarker && late === 0
    memory.openReplay = this.#replay = undefined
    this.#parts.context.buffer!.state.set(BridgeKey.replaying, undefined)
    return replay
  }

  #checkedTopic(local: string): CheckedTopic[] {
    const imported =
      local === this.#parts.settings.localStateTopic ? undefined : importedTopic(this.#parts.settings, local)
    return imported === undefined ? [] : [{ local, ...imported }]
  }

  /** Whether it matters that the remote broker has not sent the retained message of a topic. */
  #isExpectedThere(topic: string, restores: boolean): boolean {
    const { settings, tag, context, memory } = this.#parts
    const local = this.#retained(topic)
    if (local === undefined || this.#sentSince.has(topic)) return false
    if (tag.wasEverOn(local)) return true
    if (!isTwoWay(settings, topic) || this.#isUncertain(topic)) return false
    if (restores || memory.readable.has(topic) || this.#wasEmptied(topic)) return true
    return !memory.hidden.has(topic) && !(this.#hidesOwn && context.buffer!.state.get(BridgeKey.showsOwn) === false)
  }

  /**
   * A message that was just sent may be missing there without a deletion. Not so if a godwit has accepted it, and that needs a check:
   * it drops a repeated message, although the first one may have been deleted.
   */
  #isUncertain(topic: string): boolean {
    return this.#sentBefore.has(topic) && !(this.#flagsCopies && this.#parts.memory.readable.has(topic))
  }

  /**
   * A full remote queue drops retained messages without notice. So one is missing only if none of its series has come while the
   * queue was below its window: once if nothing was in flight, and otherwise twice.
   */
  *#ask(topics: readonly CheckedTopic[]): Generator<void, CheckResult[]> {
    const { idleCheck } = this.#parts
    const found: CheckResult[] = []
    for (let emptySeries = 0; topics.length > 0;) {
      for (const sinceMs = this.#nowMs; idleCheck.belowWindowMs < sinceMs || idleCheck.isBlocked(); yield)
        idleCheck.reached(this.#nowMs, this.#nowMs)
      const { results, queue } = yield* this.#askOnce(topics)
      const present = results.filter(([, isThere]) => isThere)
      if (present.length === 0 && (queue === 'idle' || (queue === 'belowWindow' && ++emptySeries === 2)))
        return [...found, ...results]
      found.push(...present)
      topics = results.flatMap(([local, isThere]) =>
        !isThere && this.#isCurrent(local) ? this.#checkedTopic(local.topic.name) : [],
      )
    }
    return found
  }

  *#askOnce(
    topics: readonly CheckedTopic[],
  ): Generator<void, { results: CheckResult[]; queue?: RemoteQueue | undefined }> {
    const { settings, subscriptions, memory, idleCheck } = this.#parts
    const readable = topics.filter(({ remote }) => subscriptions.includes(remote))
    if (this.#isIncomplete || readable.length === 0 || memory.unansweredChecks >= maxUnansweredChecks)
      return { results: [] }
    const before = readable.map(({ local }) => this.#retained(local))
    for (const { local } of readable) this.#received.delete(local)
    memory.unansweredChecks++
    subscriptions.check(
      readable.map(({ local, remote, rule }) => ({ topic: remote, qos: rule.qos, nl: !isTwoWay(settings, local) })),
    )
    const trip = idleCheck.measure(this.#nowMs)
    while (subscriptions.isWaiting) yield
    memory.unansweredChecks = 0
    const replay = yield* this.#endOfReplay(waitMs.check)
    const granted = subscriptions.endCheck()
    while (subscriptions.isWaiting) yield
    const results = readable.flatMap(({ remote }, at) =>
      before[at] !== undefined && granted[at] ? [[before[at], replay!.has(remote)] as const] : [],
    )
    return { results, queue: trip.queue }
  }

  #isCurrent(message: Message): boolean {
    const local = this.#retained(message.topic.name)
    return local !== undefined && isCopyOf(message, local)
  }

  *#check(topics: readonly CheckedTopic[], ambiguous: ReadonlySet<string>): Generator<void, void> {
    const { memory, tag } = this.#parts
    for (const [before, isThere] of yield* this.#ask(topics)) {
      if (this.#isIncomplete || !this.#isCurrent(before)) continue
      const topic = before.topic.name
      const local = this.#retained(topic)!
      const isSent = this.#sentBefore.has(topic) || this.#sentSince.has(topic)
      if (isThere) {
        // The remote broker still has an earlier message of the bridge, so the last one has not arrived.
        if (this.#received.get(topic) === 'outdated' && !isSent) yield* this.#sendAgain(topic)
      } else if (tag.wasEverOn(local)) yield* isSent ? this.#sendAgain(topic) : this.#delete(local)
      else if (ambiguous.has(topic) || this.#sentSince.has(topic) || this.#isUncertain(topic)) continue
      else if (memory.readable.has(topic) || this.#wasEmptied(topic)) yield* this.#delete(local)
      else {
        this.#repaired.add(topic)
        yield* this.#sendAgain(topic)
      }
    }
  }

  /** Tells a message that was deleted there from one that the remote broker hides, which must not be sent at each connect. */
  *#checkRepaired(): Generator<void, void> {
    const { context, subscriptions, memory } = this.#parts
    const { state } = context.buffer!
    const topics = [...this.#repaired].flatMap((topic) => this.#checkedTopic(topic))
    this.#repaired.clear()
    if (topics.length > 0) yield* this.#bufferSent()
    let isAnyHidden = false
    while (topics.length > 0)
      for (const [local, isThere] of yield* this.#ask(topics.splice(0, subscriptions.maxChecks))) {
        const topic = local.topic.name
        if (isThere || this.#isIncomplete || !this.#isCurrent(local) || this.#wasEmptied(topic)) continue
        memory.hidden.set(topic, (isAnyHidden = true))
      }
    if (isAnyHidden && this.#hidesOwn && state.get(BridgeKey.showsOwn) === undefined)
      state.set(BridgeKey.showsOwn, false)
  }

  /** Waits until the remote broker has answered all that is in the buffer now. */
  *#bufferSent(): Generator<void, void> {
    const { buffer, broker } = this.#parts.context
    const { store } = broker!.parts
    let isDurable = false
    store.whenDurable(store.sync(), () => (isDurable = true))
    do yield
    while (!isDurable)
    for (const { end } = buffer!; buffer!.progress.offset < end;) yield
  }

  *#sendAgain(topic: string): Generator<void, void> {
    const { context } = this.#parts
    for (let local; (local = this.#retained(topic)) !== undefined && !context.buffer!.add(retainedCopyOf(local));) yield
  }

  *#delete(local: Message): Generator<void, void> {
    const { context, imported, memory } = this.#parts
    const { topic } = local
    const deletion = imported.formOf(
      new Message(topic, 1, true, nothing),
      this.#wasEmptied(topic.name) ? 'repeated' : 'copy',
    )
    while (!context.buffer!.mayRun() || context.broker!.publishing.submit('bridge', deletion) instanceof MqttError) {
      yield
      if (!this.#isCurrent(local)) return
    }
    memory.delivered.delete(topic.name)
    this.#recordRemote(deletion)
  }

  /** An empty message has come without its retain flag. */
  #wasEmptied(topic: string): boolean {
    return this.#parts.memory.delivered.has(topic, nothing)
  }

  /** No Local may also apply to retained messages, and the bridge flag cannot turn it off. */
  get #hidesOwn(): boolean {
    return this.#accepted.link.version === 4 && !this.#accepted.isPlain
  }

  #retained(topic: string): Message | undefined {
    const message = this.#parts.context.broker!.parts.retained.get(topic)
    return message !== undefined && message.expiresAtMs > this.#nowMs ? message : undefined
  }

  get #nowMs(): number {
    return this.#parts.context.host.clock.now()
  }
}
