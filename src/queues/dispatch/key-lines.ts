import { hashOf } from '../hash.ts'
import type { OpenMessage } from './lane.ts'
import type { Member } from './members.ts'

/** The open messages of one key. Those in flight are all at the same member. */
export class KeyLine {
  /** In the order of delivery. May contain closed messages. */
  readonly #waiting: OpenMessage[] = []
  readonly hash: number
  open = 0
  inFlight = 0
  /** Who has the messages in flight. Undefined while a repeated one is in flight, which no other may follow. */
  holder: Member | undefined = undefined

  constructor(readonly key: string) {
    this.hash = hashOf(key)
  }

  /** The next message to deliver. */
  get first(): OpenMessage | undefined {
    const waiting = this.#waiting
    while (waiting[0]?.isOpen === false) waiting.shift()
    return waiting[0]
  }

  push(message: OpenMessage): void {
    this.#waiting.push(message)
  }

  shift(): void {
    this.#waiting.shift()
  }

  /** Puts a message that has failed before those that came after it. */
  putBack(message: OpenMessage): void {
    const at = this.#waiting.findIndex(({ failedAt, offset }) => failedAt === undefined || offset > message.offset)
    this.#waiting.splice(at < 0 ? this.#waiting.length : at, 0, message)
  }
}

/** The lines of all keys that have open messages. */
export class KeyLines {
  /** Lines whose first message can perhaps be delivered. */
  readonly #active = new Set<KeyLine>()
  /** Lines that wait until their member is ready. */
  readonly #parked = new Map<Member, Set<KeyLine>>()
  readonly #lines = new Map<string, KeyLine>()

  /** Counts a new open message. */
  open(key: string): KeyLine {
    let line = this.#lines.get(key)
    if (line === undefined) this.#lines.set(key, (line = new KeyLine(key)))
    line.open++
    return line
  }

  close(line: KeyLine): void {
    if (--line.open > 0) return this.activate(line)
    this.#lines.delete(line.key)
    this.#active.delete(line)
  }

  activate(line: KeyLine): void {
    if (line.first !== undefined) this.#active.add(line)
  }

  /** The members have changed. */
  activateAll(): void {
    this.#parked.clear()
    for (const line of this.#lines.values()) this.activate(line)
  }

  park(line: KeyLine, member: Member): void {
    this.#parked.set(member, (this.#parked.get(member) ?? new Set<KeyLine>()).add(line))
  }

  /** Removes and yields the lines that may continue. */
  *take(): Generator<KeyLine, void> {
    for (const [member, lines] of this.#parked)
      for (const line of lines) {
        if (!member.consumer.ready) break
        lines.delete(line)
        yield line
      }
    for (const line of this.#active) {
      this.#active.delete(line)
      yield line
    }
  }
}
