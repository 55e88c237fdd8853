import { Heap } from '../../../base/util/heap.ts'
import type { Recipient } from '../command.ts'
import type { Commands } from '../commands.ts'
import type { RecipientReason } from '../states.ts'

/** The unsent commands of a connection for one topic, the oldest first. */
export class Line {
  /** Those before `start` have left. */
  recipients: Recipient[] = []
  start = 0
  /** Why the first one waits. Undefined: its turn has not come. */
  reason: RecipientReason | undefined = undefined
  /** The reason that the others have, up to this position. */
  explained: RecipientReason | undefined = undefined
  explainedTo = 0
  /** The heap that has the line, and its position there. */
  heap: Heap<Line> | undefined = undefined
  at = 0

  constructor(readonly topic: string) {}

  get first(): Recipient {
    return this.recipients[this.start]!
  }

  /** The command of another node can arrive after later ones. */
  insert(recipient: Recipient): void {
    let at = this.recipients.length
    while (at > this.start && this.recipients[at - 1]!.command.id > recipient.command.id) at--
    this.recipients.splice(at, 0, recipient)
    this.explainedTo = Math.min(this.explainedTo, at)
  }
}

/**
 * The commands that a connection has yet to get. Only the first one of each topic is looked at, so sending a command takes the same
 * time in a backlog of any length.
 *
 *   add ─▶ ready lines ─▶ first ─┬─ shift: it was sent, or has ended
 *               ▲                └─ hold: the lines of other topics may pass
 *               └──── resume ─────────┘
 */
export class CommandBacklog {
  readonly #commands: Pick<Commands, 'advance'>
  readonly #lines = new Map<string, Line>()
  readonly #ready = newHeap()
  /** By the key of the `Questions` for which they wait; empty for other reasons. */
  readonly #held = new Map<string, Heap<Line>>()
  /** Lines whose recipients may show an outdated reason. */
  readonly #changed = new Set<Line>()

  constructor(commands: Pick<Commands, 'advance'>) {
    this.#commands = commands
  }

  get isEmpty(): boolean {
    return this.#lines.size === 0
  }

  /** Whether a command waits for something else than a subscription, a permission or its turn. */
  get needsSender(): boolean {
    return [...this.#lines.values()].some(({ reason }) => !isUnreachable(reason) && reason !== 'rate')
  }

  /** The oldest command that is not held. */
  get first(): Recipient | undefined {
    return this.#ready.size === 0 ? undefined : this.#ready.first.first
  }

  lineOn(topic: string): Line | undefined {
    return this.#lines.get(topic)
  }

  isHeld(line: Line): boolean {
    return line.heap !== this.#ready
  }

  add(topic: string, recipient: Recipient): void {
    const line = this.#lines.getOrInsertComputed(topic, () => new Line(topic))
    line.heap?.take(line.at)
    line.insert(recipient)
    this.#makeReady(line)
  }

  resumeLine(line: Line): void {
    this.#makeReady(line.heap!.take(line.at))
  }

  /** Removes `first`. */
  shift(): void {
    const line = this.#ready.take()
    if (++line.start === line.recipients.length) {
      this.#lines.delete(line.topic)
      return void this.#changed.delete(line)
    }
    if (line.start > line.recipients.length / 2) {
      line.recipients = line.recipients.slice(line.start)
      line.explainedTo -= line.start
      line.start = 0
    }
    this.#makeReady(line)
  }

  /** `first` waits, and no command may pass it. */
  block(reason: RecipientReason): void {
    this.#ready.first.reason = reason
    this.#changed.add(this.#ready.first)
  }

  /** `first` waits with the later commands of its topic, until `resume`. */
  hold(reason: RecipientReason, answerKey = ''): void {
    this.block(reason)
    const line = this.#ready.take()
    line.heap = this.#held.getOrInsertComputed(answerKey, newHeap)
    line.heap.add(0, line)
  }

  resume(): void {
    for (const heap of this.#held.values()) while (heap.size > 0) this.#makeReady(heap.take())
    this.#held.clear()
  }

  /** Resumes the oldest line that waits for these `Questions`. */
  resumeQuestion(answerKey: string): void {
    const heap = this.#held.get(answerKey)
    if (heap !== undefined && heap.size > 0) this.#makeReady(heap.take())
  }

  /** Records why the commands wait. */
  explain(): void {
    for (const line of this.#changed) {
      const { recipients, start, reason = 'earlier-command' } = line
      const ofOthers = isUnreachable(reason) ? reason : 'earlier-command'
      this.#commands.advance(line.first, 'waiting', reason)
      const from = Math.max(start + 1, line.explained === ofOthers ? line.explainedTo : 0)
      for (const recipient of recipients.slice(from)) this.#commands.advance(recipient, 'waiting', ofOthers)
      line.explained = ofOthers
      line.explainedTo = recipients.length
    }
    this.#changed.clear()
  }

  #makeReady(line: Line): void {
    line.reason = undefined
    line.heap = this.#ready
    this.#ready.add(0, line)
    this.#changed.add(line)
  }
}

function newHeap(): Heap<Line> {
  return new Heap<Line>(
    (one, other) => (one.first.command.id < other.first.command.id ? -1 : 1),
    (line, at) => (line.at = at),
  )
}

export function isUnreachable(reason: RecipientReason | undefined): boolean {
  return reason === 'not-subscribed' || reason === 'not-permitted'
}
