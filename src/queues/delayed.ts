import type { Clock } from '../host.ts'
import { Message } from '../mqtt/message.ts'
import { hiddenPrefixLength } from '../mqtt/tenant-name.ts'
import type { Topic, TopicTable } from '../mqtt/topic.ts'
import { sessionKey } from '../sessions/client-key.ts'
import type { Tenant } from '../sessions/tenant.ts'
import type { TimingWheel } from '../sessions/wheel.ts'
import type { Lsn } from '../store/port.ts'
import { dropSeconds } from '../store/store-time.ts'
import { dueTime, parseDelayed, storedTopic } from './delayed-topic.ts'
import { type StoredContext, StoredMessages } from './stored-messages.ts'

/** Messages that are published in one turn of the event loop. */
const messagesPerTurn = 100
/** `#moveOldest` does nothing in a shorter queue. */
const minimumSlots = 4096

export interface DelayedContext extends StoredContext {
  readonly topics: TopicTable
  readonly wheel: TimingWheel
  readonly clock: Clock
  readonly tenants: { get(name: string): Tenant }
  readonly limits: { readonly delayedMessages: number }
}

/** A delayed message as the admin API lists it. */
export interface DelayedMessage {
  /** Its number on this node. */
  readonly id: number
  readonly topic: string
  /** Unix time. */
  readonly dueSeconds: number
  readonly qos: number
  readonly retain: boolean
  readonly payloadBytes: number
}

/**
 * Messages for later. The store keeps them as the queue of an internal session.
 *
 *   client    PUBLISH $delayed/60/a/b                       message expiry 30 s
 *   stored    topic $delayed/30/a/b, expiry = the time when it is due
 *   due       PUBLISH a/b                                   message expiry 30 s
 *
 * The store has the expiry of each queue entry in memory after a start, so no message must be read to know when it is
 * due. A message is published twice if the broker crashes before its removal is recorded.
 */
export class DelayedMessages extends StoredMessages {
  /** Publishes a message that is due. Set before the first message. */
  publish!: (message: Message) => void
  readonly #context: DelayedContext
  /** By the second in which they are due, of the store's time. */
  readonly #bySecond = new Map<number, number[]>()
  /** Messages that are due. Those before `#readyAt` are published. */
  #ready: number[] = []
  #readyAt = 0
  #isRunning = false

  constructor(context: DelayedContext) {
    super('\0delayed', context)
    context.stored.onRestore('\0delayed', ([session]) => session && this.restore(session))
    this.#context = context
  }

  get full(): boolean {
    const { queued, limits } = this.context
    return this.size >= this.#context.limits.delayedMessages || queued.bytes >= limits.queueBytesTotal
  }

  /**
   * The message that a client publishes by `$delayed/SECONDS/TOPIC`, as its topic will get it.
   * @throws MqttError 0x90 for a wrong topic
   */
  target(message: Message): Message {
    return withTopic(message, this.#context.topics.named(parseDelayed(message.topic).name), message.expiresAtMs)
  }

  /** The message in the form in which it is stored. @throws MqttError 0x90 when its topic is too long for that */
  stored(message: Message): Message {
    const { topics, clock } = this.#context
    const { offsetMs } = this.context.store
    const target = parseDelayed(message.topic)
    const nowMs = clock.now()
    const expirySeconds = Math.max(0, message.expirySecondsLeft(nowMs))
    const topic = topics.named(storedTopic(message.topic, target, expirySeconds))
    return withTopic(message, topic, dueTime(target.seconds, nowMs + offsetMs) - offsetMs)
  }

  /**
   * Keeps a message whose expiry is the time when it is due.
   * @returns true when it was added to the store's record, which the caller must then complete with `store.message`
   */
  add(message: Message): boolean {
    this.#moveOldest()
    return this.#append(message)
  }

  #append(message: Message): boolean {
    return this.addMessage(message, dropSeconds(message.expiresAtMs + this.context.store.offsetMs))
  }

  /** All delayed messages, with the seconds in which they are due (Unix time). */
  *scheduled(): Iterable<{ readonly id: number; readonly dueSeconds: number }> {
    for (const id of this.numbers()) yield { id, dueSeconds: this.expiryOf(id) }
  }

  /** Reads a message, from the disk if necessary. Undefined: it is gone or damaged. */
  describe(id: number): DelayedMessage | undefined {
    const message = this.message(id)
    if (message === undefined) return undefined
    const { qos, retain, payloadLength: payloadBytes, topic } = message
    return { id, topic: parseDelayed(topic).name, dueSeconds: this.expiryOf(id), qos, retain, payloadBytes }
  }

  /**
   * A message with a long delay at the head would keep the slots of all later ones. It is added again at the end once
   * most slots behind it are empty.
   */
  #moveOldest(): void {
    if (this.length < minimumSlots || this.length < 4 * this.size) return
    const { store } = this.context
    const seq = this.head
    const lsn = this.lsnOf(seq)
    const message = this.read(seq)
    if (message === undefined) return store.fetch(lsn, () => {})
    message.persistent = lsn !== 0
    if (this.#append(message)) store.message(message, false, 0, 0, 'fsync')
    this.remove(seq)
  }

  protected override added(seq: number): void {
    const second = this.expiryOf(seq)
    const due = this.#bySecond.get(second)
    if (due) return void due.push(seq)
    const messages = [seq]
    this.#bySecond.set(second, messages)
    this.#context.wheel.at(second * 1000 - this.context.store.offsetMs, () => {
      this.#bySecond.delete(second)
      for (const ready of messages) this.#ready.push(ready)
      this.#run()
    })
  }

  /** Publishes what is due, some messages in each turn. */
  #run(): void {
    if (this.#isRunning) return
    for (let count = 0; count < messagesPerTurn && this.#readyAt < this.#ready.length; count++) {
      const seq = this.#ready[this.#readyAt]!
      if (this.has(seq)) {
        const message = this.read(seq)
        if (message === undefined) return this.#fetch(seq, this.lsnOf(seq))
        this.publish(this.#published(message))
        this.remove(seq)
      }
      this.#readyAt++
    }
    if (this.#readyAt === this.#ready.length) {
      this.#ready = []
      this.#readyAt = 0
      return
    }
    this.#isRunning = true
    this.#context.clock.endOfTurn(() => {
      this.#isRunning = false
      this.#run()
    })
  }

  #fetch(seq: number, lsn: Lsn): void {
    this.#isRunning = true
    this.context.store.fetch(lsn, (found) => {
      this.#isRunning = false
      // The message may have been cancelled, or copied to another lsn, meanwhile.
      if (!found && this.has(seq) && this.lsnOf(seq) === lsn) {
        this.context.ledger.copies++
        this.context.ledger.lose('damaged', this, undefined)
        this.remove(seq)
      }
      this.#run()
    })
  }

  /** The message that subscribers get. */
  #published(stored: Message): Message {
    const { topics, clock } = this.#context
    const { seconds, name } = parseDelayed(stored.topic)
    const expiresAtMs = seconds === 0 ? Infinity : clock.now() + seconds * 1000
    return withTopic(stored, topics.named(name), expiresAtMs, stored.publisher ?? this.#publisherOf(name))
  }

  /** The store does not keep the publisher, but the limits of its tenant still hold. */
  #publisherOf(topic: string): Message['publisher'] {
    if (hiddenPrefixLength(topic) === 0) return undefined
    const name = topic.split('/', 2)[1]!
    return { clientId: sessionKey(name, undefined, ''), tenant: this.#context.tenants.get(name) }
  }
}

export function withTopic(message: Message, topic: Topic, expiresAtMs: number, publisher = message.publisher): Message {
  const { qos, retain, source, payloadStart, payloadEnd, properties } = message
  return new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
}
