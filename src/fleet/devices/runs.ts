import type { Clock } from '../../base/host.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import { kindOf, runKey, type RunName, runNameOf } from './keys.ts'
import type { RowConnection } from './row.ts'
import type { DeviceTable } from './table.ts'

interface Run extends RunName {
  /** The node is known to have been running until then. */
  readonly untilMs: number
}

const keptRuns = 200
/** A larger step of the wall clock counts as downtime. A machine without a battery makes one when it learns the date. */
const clockStepMs = 60_000

/**
 * When each node was running. That tells which connections still exist, and when the whole broker was down.
 *
 *   node a   ├────────┤         ├───────────▶     A run has a row with its end. Its node writes that at a stop, or at the next start
 *   node b       ├────────┤        ├────────▶     from the last record of its store. The others write it when they lose the node.
 *   downtime              ├─────┤                 So a running node writes nothing.
 */
export class Runs {
  /** The name of this node; empty without a cluster. */
  node = ''
  /** Called when `isLive`, `endOf`, `after` or `hasEndBetween` may give other results. */
  onChange: () => void = () => {}
  readonly run: number
  readonly #rows: ReplicatedTable<string>
  readonly #clock: Clock
  readonly #all = new Map<string, Run>()
  /** By node. */
  readonly #latest = new Map<string, Run>()
  #fromMs: number
  /** The wall clock minus the monotonic one. */
  #leadMs: number
  #reachable: readonly string[] = []
  /** The last run in the store ended then. Undefined: that is recorded, or not known. */
  #stoppedMs: number | undefined = undefined
  /** Sorted. Undefined: they must be computed again. */
  #downtimes: (readonly [fromMs: number, untilMs: number])[] | undefined = undefined
  #ends: number[] | undefined = undefined

  constructor({ rows, loadedRuns }: DeviceTable, clock: Clock) {
    this.#rows = rows
    this.#clock = clock
    for (const [key, row] of loadedRuns) this.#changed(key, row)
    rows.onChange(({ key, row }) => this.#changed(key, row))
    this.#fromMs = Math.floor(clock.wall())
    this.#leadMs = clock.wall() - clock.now()
    this.run = Math.max(this.#fromMs, ...Array.from(this.#latest.values(), ({ run }) => run + 1))
  }

  /** @param stoppedMs the monotonic time of the last record in the store */
  restore(stoppedMs: number | undefined): void {
    this.#stoppedMs = stoppedMs === undefined ? undefined : Math.floor(stoppedMs + this.#leadMs)
    this.#outdate()
  }

  /** Records what has changed. A broker without devices writes nothing. @param reachable the other nodes that have the list */
  update(reachable: readonly string[], mayWrite: boolean): void {
    const lost = this.#reachable.filter((node) => !reachable.includes(node))
    if (lost.length > 0 || reachable.length !== this.#reachable.length) this.#outdate()
    this.#reachable = reachable
    const nowMs = this.#clock.now()
    const [wallMs, expectedMs] = [Math.floor(this.#clock.wall()), Math.floor(nowMs + this.#leadMs)]
    this.#leadMs = wallMs - nowMs
    const isRecording = mayWrite && this.#rows.size > 0
    if (wallMs - expectedMs > clockStepMs) {
      if (isRecording) this.#extend(this.#own, expectedMs)
      this.#fromMs = wallMs
      this.#outdate()
    }
    if (!isRecording) return
    for (const node of lost) this.#extend(this.#latest.get(node), wallMs)
    if (this.#stoppedMs !== undefined) this.#extend(this.#previous, this.#stoppedMs)
    this.#stoppedMs = undefined
    if (!this.#all.has(runKey(this.#own))) this.#extend(this.#own, wallMs)
    if (this.#all.size > keptRuns) this.#forgetOldest()
  }

  stop(): void {
    if (this.#rows.size > 0) this.#extend(this.#own, Math.floor(this.#clock.wall()))
  }

  /** Whether a connection still exists. */
  isLive(connection: RowConnection): boolean {
    if (!connection.isOpen) return false
    const { node, run } = connection
    if (node === this.node) return run === this.run
    return run >= (this.#latest.get(node)?.run ?? 0) && this.#reachable.includes(node)
  }

  /** When the process of a connection was last known to be running. 0: that is forgotten. */
  endOf({ node, run }: RowConnection): number {
    let endMs = 0
    for (const one of this.#all.values()) if (one.run === run && one.node === node) endMs = Math.max(endMs, one.untilMs)
    return endMs
  }

  /** The time at which the broker has been running for `durationMs` since `fromMs`. */
  after(fromMs: number, durationMs: number): number {
    let atMs = fromMs + durationMs
    this.#downtimes ??= this.#findDowntimes()
    for (const [downMs, upMs] of this.#downtimes) {
      if (downMs >= atMs) break
      if (upMs > fromMs) atMs += upMs - Math.max(downMs, fromMs)
    }
    return atMs
  }

  /** Whether a node of a cluster has stopped, or was lost, between these times. */
  hasEndBetween(fromMs: number, untilMs: number): boolean {
    this.#ends ??= this.#uptimes().flatMap((run) => (run.node === '' ? [] : run.untilMs))
    return this.#ends.some((endMs) => endMs >= fromMs && endMs <= untilMs)
  }

  get #own(): RunName {
    return { node: this.node, run: this.run, fromMs: this.#fromMs }
  }

  /** The last run of this store. A single node may have become a member of a cluster since. */
  get #previous(): Run | undefined {
    const own = this.#latest.get(this.node) ?? this.#latest.get('')
    return own?.run === this.run ? undefined : own
  }

  #outdate(): void {
    this.#downtimes = this.#ends = undefined
    this.onChange()
  }

  #extend(name: RunName | undefined, untilMs: number): void {
    if (name) this.#rows.merge(runKey(name), String(Math.max(untilMs, name.fromMs)))
  }

  #changed(key: string, row: string | undefined): void {
    if (kindOf(key) !== 'run') return
    this.#outdate()
    if (row === undefined) return void this.#all.delete(key)
    const run = { ...runNameOf(key), untilMs: Number(row) }
    this.#all.set(key, run)
    const latest = this.#latest.get(run.node)
    if (!latest || (run.run - latest.run || run.fromMs - latest.fromMs) >= 0) this.#latest.set(run.node, run)
  }

  /** A run that has not ended lasts until `Infinity`. */
  #uptimes(): Run[] {
    const running = new Set(this.#reachable.map((node) => this.#latest.get(node)))
    running.add(this.#all.get(runKey(this.#own)))
    return Array.from(this.#all.values(), (run) => ({
      ...run,
      untilMs: running.has(run) ? Infinity : Math.max(run.untilMs, run === this.#previous ? (this.#stoppedMs ?? 0) : 0),
    }))
  }

  #findDowntimes(): [fromMs: number, untilMs: number][] {
    const uptimes = [...this.#uptimes(), { fromMs: this.#fromMs, untilMs: Infinity }]
    uptimes.sort((one, other) => one.fromMs - other.fromMs)
    const downtimes: [number, number][] = []
    let upUntilMs = uptimes[0]!.fromMs
    for (const { fromMs, untilMs } of uptimes) {
      if (fromMs > upUntilMs) downtimes.push([upUntilMs, fromMs])
      upUntilMs = Math.max(upUntilMs, untilMs)
    }
    return downtimes
  }

  /** All nodes choose the same runs, so these do not return for long. */
  #forgetOldest(): void {
    const ended = [...this.#all.values()].filter((run) => run !== this.#latest.get(run.node))
    ended.sort((one, other) => other.untilMs - one.untilMs)
    for (const run of ended.slice(keptRuns / 2)) this.#rows.forget(runKey(run))
  }
}

/** Checks the row of another node. */
export function isValidRun(key: string, row: string): boolean {
  const name = runNameOf(key)
  const isTime = (ms: number): boolean => Number.isInteger(ms) && ms >= 0 && ms < 1e14
  return [name.run, name.fromMs, Number(row)].every(isTime) && runKey(name) === key && String(Number(row)) === row
}
