import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import type { Message } from '../../base/message/message.ts'
import type { Lane } from './lane.ts'

/** The flag of the property `priority`, in the first byte of encoded properties. */
const priorityFlag = 0x08
const highestNormal = 4
const turnsPerRound = 3
const maxMarks = 1024

/** The normal messages from `offset` on have arrived after the high ones before `highEnd`. */
interface Mark {
  readonly offset: number
  readonly highEnd: number
}

/**
 * The two priorities of a quorum queue, as in RabbitMQ 4.2. High messages come first, but each third turn goes to the oldest
 * message, so that normal ones do not starve.
 */
export class PriorityTurns {
  /** It serves the lanes of the priorities below this number. */
  static readonly lanes = 2
  readonly #high: Lane
  readonly #normal: Lane
  /** They are not stored. Without its mark, a normal message counts as the older one. */
  readonly #marks: Mark[] = []

  /** @param lanes the last one has the lowest priority */
  constructor(lanes: readonly Lane[]) {
    this.#high = lanes.at(-2)!
    this.#normal = lanes.at(-1)!
  }

  has(lane: Lane): boolean {
    return lane === this.#high || lane === this.#normal
  }

  /** Call it before a message is appended. @returns the priority of its lane */
  admit({ origin }: Message): number {
    const sent = origin.amqp?.properties
    const hasPriority = sent !== undefined && (sent[0]! & priorityFlag) !== 0
    if (hasPriority && decodeContentProperties(sent).priority! > highestNormal) return 1
    const marks = this.#marks
    const { end: highEnd, messages } = this.#high.log
    if (messages === 0) {
      if (marks.length > 0) marks.length = 0
    } else if (marks.at(-1)?.highEnd !== highEnd && marks.length < maxMarks)
      marks.push({ offset: this.#normal.log.end, highEnd })
    return 0
  }

  /** @param deliver sends the new messages of a lane before an offset; false: it cannot go on */
  serve(deliver: (lane: Lane, end: number) => boolean): void {
    const high = this.#high
    const normal = this.#normal
    for (let highAt = headOf(high); highAt !== undefined; highAt = headOf(high)) {
      const isThird = (high.opened + normal.opened + 1) % turnsPerRound === 0
      const normalAt = isThird ? headOf(normal) : undefined
      const isNormal = normalAt !== undefined && highAt >= this.#highEndBefore(normalAt)
      if (!(isNormal ? deliver(normal, normalAt + 1) : deliver(high, highAt + 1))) return
    }
    deliver(normal, normal.log.durable)
  }

  /** The high messages before the result are older than this normal one. */
  #highEndBefore(offset: number): number {
    const marks = this.#marks
    while (marks.length > 1 && marks[1]!.offset <= offset) marks.shift()
    return marks.length > 0 && marks[0]!.offset <= offset ? marks[0]!.highEnd : 0
  }
}

/** The offset of the next new message that can be delivered. */
function headOf(lane: Lane): number | undefined {
  const end = lane.log.durable
  if (lane.cursor < end) lane.cursor = Math.min(lane.log.seek(lane.cursor), end)
  return lane.cursor < end ? lane.cursor : undefined
}
