import type { Clock } from '../../../base/host.ts'
import type { Message } from '../../../base/message/message.ts'
import type { MqttError } from '../../../base/message/reason.ts'
import type { Timed, TimingWheel } from '../../../sessions/wheel.ts'
import { Heap } from '../../../base/util/heap.ts'
import type { StoredPublisher, PublishVerdict } from '../../../clients/access/authorization/stored-publisher.ts'
import { isBacklogged, type Store } from '../../../store/port.ts'
import { shortKey } from '../../../base/platform/fingerprint.ts'

/** Messages that are published in one turn of the event loop. */
const messagesPerTurn = 100
/** Due messages that are read from the disk together. The store runs no more reads at a time. */
const messagesPerRead = 16
const maxRetrySeconds = 30
/** How soon a step of the wall clock is noticed. */
const wallCheckMs = 500
const readyCheckMs = 100

/** A delayed message as subscribers get it. */
export interface DueMessage {
  readonly message: Message
  readonly publisher: StoredPublisher | undefined
  /** When it is due in the store's time, unless it has a Unix time. */
  readonly seconds: number
  /** It has waited in a delayed exchange. */
  readonly isOfExchange: boolean
}

/** Takes the messages that are due. Whatever it stores for one shares a frame with the removal of the message. */
export interface DueTarget {
  /** False: the node has started, and does not know the current permissions yet. */
  isReady(): boolean
  authorize(
    publisher: StoredPublisher,
    due: DueMessage,
    then: (verdict: PublishVerdict, refusal?: MqttError) => void,
  ): void
  /** False: a recipient is full. */
  publish(due: DueMessage): boolean
  /** False: its dead letter cannot be stored now. */
  refuse(due: DueMessage, why: MqttError): boolean
}

export interface ScheduleContext {
  readonly wheel: TimingWheel
  readonly clock: Clock
  /** `offsetMs` turns the clock's time into that of the store. */
  readonly store: Store
  readonly target: () => DueTarget
  /** By their numbers of arrival, which give the order within a second. */
  readonly messages: {
    count(): number
    has(seq: number): boolean
    remove(seq: number): boolean
    /** Lets the target publish or refuse it, and removes it. False: the target is full. */
    settle(seq: number, due: DueMessage, refusal: MqttError | undefined): boolean
    /** Undefined: it is not in memory. `fetched` is called when it is, or when it was removed as damaged. */
    due(seq: number, fetched: () => void): DueMessage | undefined
    /** Begins to read it, unless it is in memory or gone. */
    prefetch(seq: number): void
  }
}

/** Messages of one client for one topic, behind one that waits for a hook or for a full recipient. Other messages do not wait for them. */
interface WaitingLine {
  readonly key: string
  readonly behind: number[]
  next: number
  retrySeconds: number
}

/** Publishes delayed messages when they are due. One timer serves all of them. */
export class DelayedSchedule implements Timed {
  dueMs = Infinity
  tick = -1
  isStopped = false
  readonly #context: ScheduleContext
  /** Message numbers by the second of the store's time in which they are due, then by number. */
  readonly #heap = new Heap<number>((a, b) => a - b)
  /** By Unix time. */
  readonly #wallHeap = new Heap<number>((a, b) => a - b)
  readonly #lines = new Map<string, WaitingLine>()
  /** By the first message of each. */
  readonly #linesByFirst = new Map<number, WaitingLine>()
  /** Messages of deleted users and banned clients, with the reason. Each has a further entry at the top of `#heap`. */
  readonly #withdrawn = new Map<number, MqttError>()
  /** The messages of the last `#readAhead`. */
  readonly #requested = new Set<number>()
  /** It continues after a read from the disk, or in the next turn. */
  #isRunning = false

  constructor(context: ScheduleContext) {
    this.#context = context
  }

  /** @param second Unix time with `isUnixTime`, else the store's time, which may be earlier than `DueMessage.seconds` */
  add(second: number, seq: number, isUnixTime: boolean): void {
    const { messages } = this.#context
    const heap = isUnixTime ? this.#wallHeap : this.#heap
    // Cancelled messages stay in the heap until they are due, which may take years.
    if (heap.size > 2 * messages.count() + 1024)
      heap.keep((kept) => messages.has(kept) || this.#linesByFirst.has(kept) || this.#withdrawn.has(kept))
    heap.add(second, seq)
    this.#setTimer()
  }

  /** Refuses a message before it is due, as fast as the disk takes the dead letters. */
  withdraw(seq: number, why: MqttError): void {
    if (this.#withdrawn.has(seq)) return
    this.#withdrawn.set(seq, why)
    this.#heap.add(0, seq)
    if (this.#withdrawn.size === 1) this.#context.clock.endOfTurn(() => this.due())
  }

  due(): void {
    const { wheel, clock, target } = this.#context
    if (!target().isReady()) wheel.schedule(this, clock.now() + readyCheckMs)
    else if (!this.#isRunning) this.#run()
  }

  get #nowSeconds(): number {
    return (this.#context.clock.now() + this.#context.store.offsetMs) / 1000
  }

  #setTimer(): void {
    const { wheel, clock, store } = this.#context
    const wallLeftMs = this.#wallHeap.firstTime * 1000 - clock.wall()
    const wallDueMs = wallLeftMs === Infinity ? Infinity : clock.now() + Math.min(wallLeftMs, wallCheckMs)
    // The wheel can be two ticks late. A call that comes too early sets the timer for the next tick.
    const dueMs = this.#heap.firstTime * 1000 - store.offsetMs - wheel.resolutionMs
    wheel.schedule(this, Math.min(dueMs, wallDueMs))
  }

  /** The heap whose first message is next. Undefined: none is due. */
  #dueHeap(): Heap<number> | undefined {
    const [heap, wallHeap] = [this.#heap, this.#wallHeap]
    const [nowSeconds, wallSeconds] = [this.#nowSeconds, this.#context.clock.wall() / 1000]
    if (wallHeap.firstTime > wallSeconds) return heap.firstTime <= nowSeconds ? heap : undefined
    if (heap.firstTime > nowSeconds) return wallHeap
    const laterSeconds = wallHeap.firstTime - Math.round(wallSeconds - nowSeconds) - heap.firstTime
    return (laterSeconds || wallHeap.first - heap.first) > 0 ? heap : wallHeap
  }

  readonly #run = (): void => {
    const { messages, clock, store } = this.#context
    if (this.isStopped) return
    this.#isRunning = true
    for (let count = 0, heap = this.#dueHeap(); heap !== undefined; count++, heap = this.#dueHeap()) {
      if (count === messagesPerTurn) return clock.endOfTurn(this.#run)
      // The messages that are due can be larger than the memory, where their copies wait for the disk.
      if (isBacklogged(store)) break
      const [from, second] = [heap, heap.firstTime]
      const seq = from.take()
      if (!messages.has(seq)) {
        this.#finish(seq)
        continue
      }
      const due = messages.due(seq, () => {
        from.add(second, seq)
        this.#run()
      })
      if (due === undefined) return this.#readAhead(seq)
      const why = second === 0 ? this.#withdrawn.get(seq) : undefined
      if (why !== undefined) {
        this.#withdrawn.delete(seq)
        // With a full disk it stays, and is refused when it is due.
        if (messages.settle(seq, due, why)) this.#finish(seq)
        continue
      }
      const isEarly = from === this.#heap && second < due.seconds && !this.#linesByFirst.has(seq)
      if (isEarly) from.add(due.seconds, seq)
      else this.#offer(seq, due)
    }
    this.#isRunning = false
    this.#setTimer()
  }

  /** Reads the next due messages while `missing` is read. A read takes whole turns, so single reads fall behind on a busy node. */
  #readAhead(missing: number): void {
    const requested = this.#requested
    // A small cache may have dropped it again. Repeating the whole group for each message would multiply the reads.
    if (requested.has(missing)) return
    requested.clear()
    requested.add(missing)
    const taken: [heap: Heap<number>, second: number, seq: number][] = []
    for (let heap = this.#dueHeap(); heap !== undefined && taken.length < messagesPerRead - 1; heap = this.#dueHeap())
      taken.push([heap, heap.firstTime, heap.take()])
    for (const [heap, second, seq] of taken) {
      heap.add(second, seq)
      requested.add(seq)
      this.#context.messages.prefetch(seq)
    }
  }

  #offer(seq: number, due: DueMessage): void {
    const { publisher } = due
    const line = this.#lines.size === 0 ? undefined : this.#lines.get(keyOf(due))
    if (line !== undefined && !this.#linesByFirst.has(seq)) return void line.behind.push(seq)
    if (publisher === undefined) return this.#decided(seq, due, 'allowed')
    let isAnswered = false
    this.#context.target().authorize(publisher, due, (verdict, refusal) => {
      isAnswered = true
      if (this.isStopped) return
      this.#decided(seq, due, verdict, refusal)
      this.due()
    })
    if (!isAnswered) this.#lineOf(seq, due)
  }

  #decided(seq: number, due: DueMessage, verdict: PublishVerdict, refusal?: MqttError): void {
    const { messages } = this.#context
    // It may have been cancelled while a hook was asked.
    if (!messages.has(seq) || (verdict !== 'unknown' && messages.settle(seq, due, refusal))) return this.#finish(seq)
    const line = this.#lineOf(seq, due)
    line.retrySeconds = Math.min(maxRetrySeconds, 2 * line.retrySeconds || 1)
    this.#heap.add(Math.floor(this.#nowSeconds) + line.retrySeconds, seq)
  }

  #lineOf(seq: number, due: DueMessage): WaitingLine {
    const line = this.#linesByFirst.get(seq) ?? { key: keyOf(due), behind: [], next: 0, retrySeconds: 0 }
    this.#lines.set(line.key, line)
    this.#linesByFirst.set(seq, line)
    return line
  }

  /** Removes a message, and lets the next one of its line go on. */
  #finish(seq: number): void {
    this.#context.messages.remove(seq)
    this.#withdrawn.delete(seq)
    const line = this.#linesByFirst.get(seq)
    if (line === undefined) return
    this.#linesByFirst.delete(seq)
    const next = line.behind[line.next++]
    if (next === undefined) return void this.#lines.delete(line.key)
    if (line.next * 2 > line.behind.length) {
      line.behind.splice(0, line.next)
      line.next = 0
    }
    line.retrySeconds = 0
    this.#linesByFirst.set(next, line)
    this.#heap.add(0, next)
  }
}

function keyOf({ message, publisher }: DueMessage): string {
  return shortKey(`${publisher?.client ?? ''}\0${message.topic.name}`)
}
