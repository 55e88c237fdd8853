import { json } from '../../coordination/port/wire/fields.ts'
import { number, objectWith, optional, record, string, type TypeOf } from '../../coordination/port/wire/shapes.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { ReplicatedTables } from '../../coordination/tables/tables.ts'

export const reportedAlarmShape = objectWith({
  /** The same on all nodes for an alarm about the whole cluster. */
  id: string,
  alarm: string,
  severity: string,
  reason: optional(string),
  names: record(string),
  text: string,
  remedy: string,
  since: string,
  node: string,
})

/** What an event says about an alarm. A node of a later release can report other kinds. */
export type ReportedAlarm = TypeOf<typeof reportedAlarmShape>

/** The last event of an alarm. Times are Unix times. */
const announcementShape = objectWith({
  kind: string,
  /** Undefined: the alarm has cleared. */
  raised: optional(reportedAlarmShape),
  raisedMs: number,
  atMs: number,
  /** The alarm clears when it has been absent for this long. */
  quietMs: number,
})
type Announcement = TypeOf<typeof announcementShape>

export type AlarmState = 'raised' | 'cleared'

const hourMs = 3_600_000
const quiet = { leastMs: 60_000, mostMs: hourMs } as const
/** Further alarms of a kind share one event. */
export const maxRaisedPerHour = 10
/** A node that has been away for longer can repeat a `cleared` event. */
const rememberedMs = 24 * hourMs

/**
 * Decides which events to publish. All nodes store the last event of each alarm, so neither a restart nor a new leader repeats one
 * or leaves one out.
 *
 *   absent ── present ──▶ raised ── absent for `quietMs` ──▶ cleared ── a day ──▶ forgotten
 *                           ▲── present again; within an hour, `quietMs` doubles ──┘
 */
export class Announcements {
  readonly #rows: ReplicatedTable<Announcement>
  /** Monotonic times, by the ID of each raised alarm that is absent. */
  #absentSinceMs = new Map<string, number>()

  /** Call it before the cluster starts. */
  constructor(tables: Pick<ReplicatedTables, 'open'>) {
    this.#rows = tables.open({ name: 'alarm-events', isStored: true, codec: json(announcementShape), merge: later })
  }

  /** The alarms whose last event is `raised`. */
  raised(): ReportedAlarm[] {
    return [...this.#rows].flatMap(([, { raised }]) => raised ?? [])
  }

  /**
   * Records each event that is due, and then yields it.
   * @param isKnown whether the alarm would be in `present` if it still existed
   */
  *update(
    present: readonly ReportedAlarm[],
    isKnown: (alarm: ReportedAlarm) => boolean,
    nowMs: number,
    wallMs: number,
  ): Generator<[AlarmState, ReportedAlarm]> {
    const presentIds = new Set<string>()
    for (const found of present) {
      const alarm = this.#rows.get(found.id)?.raised ?? (this.#hasRoom(found.alarm, wallMs) ? found : combined(found))
      presentIds.add(found.id).add(alarm.id)
      if (this.#rows.get(alarm.id)?.raised !== undefined) continue
      this.#raise(alarm, wallMs)
      yield ['raised', alarm]
    }
    const absent = this.raised().filter((alarm) => !presentIds.has(alarm.id) && isKnown(alarm))
    this.#absentSinceMs = new Map(absent.map(({ id }) => [id, this.#absentSinceMs.get(id) ?? nowMs]))
    for (const alarm of absent) {
      const row = this.#rows.get(alarm.id)!
      if (nowMs - this.#absentSinceMs.get(alarm.id)! < row.quietMs) continue
      this.#rows.merge(alarm.id, { ...row, raised: undefined, atMs: Math.max(wallMs, row.atMs + 1) })
      yield ['cleared', alarm]
    }
  }

  /** Another node calls `update` now, so this one no longer knows how long an alarm has been absent. */
  pause(): void {
    this.#absentSinceMs.clear()
  }

  forgetOld(wallMs: number): void {
    for (const [id, { raised, atMs }] of this.#rows)
      if (raised === undefined && wallMs - atMs > rememberedMs) this.#rows.forget(id)
  }

  #raise(alarm: ReportedAlarm, wallMs: number): void {
    const last = this.#rows.get(alarm.id)
    const isFlapping = last !== undefined && wallMs - last.atMs < hourMs
    this.#rows.merge(alarm.id, {
      kind: alarm.alarm,
      raised: alarm,
      raisedMs: wallMs,
      atMs: Math.max(wallMs, (last?.atMs ?? 0) + 1),
      quietMs: isFlapping ? Math.min(quiet.mostMs, 2 * last.quietMs) : quiet.leastMs,
    })
  }

  #hasRoom(kind: string, wallMs: number): boolean {
    let recent = 0
    // The wall clock can also go back.
    for (const [, row] of this.#rows) if (row.kind === kind && Math.abs(wallMs - row.raisedMs) < hourMs) recent++
    return recent < maxRaisedPerHour
  }
}

/** Stands for all alarms of a kind that have no event of their own. */
function combined(first: ReportedAlarm): ReportedAlarm {
  return {
    ...first,
    id: first.alarm,
    reason: 'more',
    names: {},
    text: `there are more alarms of the kind ${first.alarm}, such as: ${first.text}`,
    remedy: 'list them with godwit status',
  }
}

function later(known: Announcement, other: Announcement): Announcement {
  if (other.atMs !== known.atMs) return other.atMs > known.atMs ? other : known
  return JSON.stringify(other) > JSON.stringify(known) ? other : known
}
