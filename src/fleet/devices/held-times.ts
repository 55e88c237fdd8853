import type { DeviceContext } from './context.ts'
import { kindOf, nameOf } from './keys.ts'
import { isEvidence } from './nameless-user.ts'
import { problemOf } from './problems.ts'
import { credentialsText, decodeRow, type DeviceRow, emptyRow, encodeRow, isByTopic, type RowReport } from './row.ts'

/** The fields that can differ from the row while no state does. */
export type Times = Pick<DeviceRow, 'lastMessageMs' | 'connection' | 'disconnects' | 'presence' | 'report'>
const timeFields = new Set(['lastMessageMs', 'connection', 'disconnects', 'presence', 'report'])

interface Held {
  /** The `Times` as a row, which is smaller than objects. */
  readonly text: string
  /** The last message in the row of the table. 0: that row has changed since. */
  writtenMs: number
}

/** The object, its entry in the map, a key and the header of the text. */
const overheadBytes = 180
/** Of the memory of the list. Further times are written at once. */
const limitShare = 0.25

/**
 * The times that only this node knows, because a row that has them would tell the other nodes nothing else.
 *
 *   last message in the row ├───── lag ─────┤ the row is written
 *                              ·   ·   ·   ·   messages and wakes that are held back
 *
 * So a device that has paused for longer is written at once, and a row is complete long before its device can fall silent.
 */
export class HeldTimes {
  /** False: the node is stopping. */
  isOn = true
  readonly #context: DeviceContext
  readonly #held = new Map<string, Held>()
  #bytes = 0

  constructor(context: DeviceContext) {
    this.#context = context
    // The change of another node, such as a refusal, can make the times matter.
    context.table.rows.onChange(({ key }) => {
      const held = this.#held.size > 0 ? this.#held.get(key) : undefined
      if (held) held.writtenMs = 0
    })
  }

  get size(): number {
    return this.#held.size
  }

  keys(): Iterable<string> {
    return this.#held.keys()
  }

  has(key: string): boolean {
    return this.#held.has(key)
  }

  /** Whether the times may have to be written now. */
  isDue(key: string): boolean {
    return !this.#isRecent(this.#held.get(key)!.writtenMs)
  }

  /** @param row the present one. Times from before its removal do not count. */
  get(key: string, row: DeviceRow): Times | undefined {
    const held = this.#held.get(key)
    const times = held && decodeRow(held.text)
    return times?.removedMs === row.removedMs && row.lastMessageMs > 0 ? times : undefined
  }

  delete(key: string): void {
    const held = this.#held.get(key)
    if (held === undefined) return
    this.#held.delete(key)
    this.#bytes -= overheadBytes + held.text.length
  }

  /** Keeps the times of `next`, if that is all it adds to the row. @returns false: it must be written */
  hold(key: string, row: DeviceRow, next: DeviceRow): boolean {
    if (this.#bytes >= limitShare * this.#context.table.limitBytes || !this.isRoutine(key, row, next)) return false
    const text = encodeRow({
      ...emptyRow,
      removedMs: row.removedMs,
      lastMessageMs: next.lastMessageMs,
      connection: next.connection === row.connection ? undefined : next.connection,
      disconnects: next.disconnects.filter((one) => !row.disconnects.includes(one)),
      presence: next.presence,
      report: next.report === row.report ? undefined : next.report,
    })
    this.#bytes += text.length - (this.#held.get(key)?.text.length ?? -overheadBytes)
    this.#held.set(key, { text, writtenMs: row.lastMessageMs })
    return true
  }

  /** Whether the device has only done the same as before, and has done so lately. @param next has the unchanged objects of `row` */
  isRoutine(key: string, row: DeviceRow, next: DeviceRow): boolean {
    if (!this.#isRecent(row.lastMessageMs) || kindOf(key) === 'gateway') return false
    for (const field in next)
      if (!timeFields.has(field) && next[field as keyof DeviceRow] !== row[field as keyof DeviceRow]) return false
    // A later connection or message would end the state `refused`.
    if (row.refusal && (row.refusal.atMs >= row.lastMessageMs || problemOf(row))) return false
    return (
      isSameReport(row.report, next.report) &&
      isByTopic(row) === isByTopic(next) &&
      next.disconnects.every((one) => row.disconnects.includes(one) || one.reason === row.disconnects[0]?.reason) &&
      this.#hasSameConnection(row, next) &&
      this.#hasSamePresence(key, row, next)
    )
  }

  #isRecent(writtenMs: number): boolean {
    const { clock, lag } = this.#context
    // The clock may have been set back.
    return this.isOn && writtenMs > 0 && Math.abs(clock.wall() - writtenMs) < lag.holdMs
  }

  /** A device that sleeps has left again, or has replaced the connection that it had left open. */
  #hasSameConnection({ connection: known }: DeviceRow, { connection }: DeviceRow): boolean {
    if (known === connection) return true
    if (known === undefined || connection === undefined || known.isOpen !== connection.isOpen) return false
    if (known.isOpen && (known.node !== connection.node || known.run !== connection.run)) return false
    const { client, groups } = known
    return (
      client === connection.client &&
      groups.length === connection.groups.length &&
      groups.every((group, at) => group === connection.groups[at]) &&
      credentialsText(known) === credentialsText(connection)
    )
  }

  /** The last packet of a nameless client matters when another one has connected beside it. */
  #hasSamePresence(key: string, row: DeviceRow, { presence }: DeviceRow): boolean {
    if (presence === undefined) return true
    if (!isEvidence(row) || row.presence!.hasSubscribed !== presence.hasSubscribed) return false
    return this.#context.table.index.namelessCount(nameOf(key).user) === 1
  }
}

function isSameReport(one: RowReport | undefined, other: RowReport | undefined): boolean {
  if (one === undefined || other === undefined) return one === other
  return (['gateway', 'kind', 'client', 'topic'] as const).every((field) => one[field] === other[field])
}
