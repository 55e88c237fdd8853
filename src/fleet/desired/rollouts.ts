import { type Steps, visitInSteps } from '../../base/util/steps.ts'
import { isSuspended, roomOf } from '../commands/stages.ts'
import type { LiveDevice, LiveDevices } from '../devices/live-devices.ts'
import { hasReported } from '../devices/reported-types.ts'
import { stateOf } from './attempts.ts'
import type { ReconcilerParts } from './reconciler.ts'
import { type Rollout, type Trial, trialIn, trialKey, trialNameOf, trialRow, type TrialState } from './rows.ts'
import type { Wanted } from './values.ts'

/** A sign of life counts this long after the report, because a device often confirms a setting before it uses it. */
const aliveAfterMs = 5000
/** A wake-up is taken to be over after this time, or after half of `silentAfter`. */
const maxWakeMs = 600_000
/** For a device that was already silent at its turn. */
const silentWithinMs = 600_000
const maxAsked = 256
const askPauseMs = 500
const maxRestarts = 16

interface RolloutParts extends Pick<ReconcilerParts, 'clock' | 'store' | 'values' | 'attempts' | 'agreement'> {
  readonly live: LiveDevices
}

/** The trials of one rollout. */
class Tally {
  reached = 0
  inProgress = 0
  failed = 0
  readonly unknown = 0
  /** The devices that have not succeeded. */
  readonly open = new Set<string>()
  /** The devices of this node that were ready for their turn. */
  readonly waiting = new Set<string>()
  /** Monotonic. Infinity: a request is open. */
  askAtMs = 0

  count(row: string | undefined, sign: number): void {
    if (row === undefined) return
    const { state } = trialIn(row)
    this.reached += sign
    if (state === 'admitted' || state === 'reported') this.inProgress += sign
    else if (state !== 'succeeded') this.failed += sign
  }
}

export type StageCounts = Readonly<Pick<Tally, 'reached' | 'inProgress' | 'failed'>>

/** Runs changes in the stages of `stages.ts`. The leader gives the turns, and the node of a device judges its trial. */
export class Rollouts {
  readonly #parts: RolloutParts
  readonly #tallies = new Map<string, Tally>()

  constructor(parts: RolloutParts) {
    this.#parts = parts
    for (const [key, row] of parts.values.rows) this.#changed(key, undefined, row)
    parts.values.rows.onChange(({ key, before, row }) => this.#changed(key, before, row))
  }

  /** The trials that `review` visits. */
  get size(): number {
    return this.#tallies.values().reduce((sum, { open }) => sum + open.size, 0)
  }

  countsOf(id: string): StageCounts {
    return this.#tallies.get(id) ?? new Tally()
  }

  /** A device of this node could get the values now. */
  wait(id: string, device: string): void {
    this.#tallyOf(id).waiting.add(device)
  }

  /** Asks for turns where a stage has room. @returns whether there was work */
  step(): boolean {
    const { values, agreement, clock, live } = this.#parts
    for (const [id, rollout] of values.rollouts) {
      const tally = this.#tallyOf(id)
      if (tally.waiting.size === 0 || clock.now() < tally.askAtMs) continue
      const taken = [...tally.waiting.values().take(Math.min(maxAsked, this.#roomOf(id, rollout)))]
      if (taken.length === 0) continue
      for (const device of taken) tally.waiting.delete(device)
      const devices = taken.filter((device) => (live.find(device)?.clients.length ?? 0) > 0)
      if (devices.length === 0) return true
      tally.askAtMs = Infinity
      agreement.askForTurns(id, devices, (hasAny) => {
        tally.askAtMs = hasAny ? 0 : clock.now() + askPauseMs
        for (const device of devices) if (this.#trialOf(id, device) === undefined) tally.waiting.add(device)
      })
      return true
    }
    return false
  }

  /** Only on the leader. */
  admit(id: string, devices: readonly string[]): boolean {
    const { values, store } = this.#parts
    const rollout = values.rollouts.get(id)
    if (rollout === undefined || store.full) return false
    const fresh = devices.filter((device) => this.#trialOf(id, device) === undefined)
    const admitted = fresh.slice(0, this.#roomOf(id, rollout))
    for (const device of admitted) this.#advance(id, device, 'admitted')
    return admitted.length > 0
  }

  /** Records what a device has done with the values of its rollouts. */
  judge(device: LiveDevice, wanted: Wanted): void {
    for (const [id, rollout] of this.#parts.values.rollouts) {
      const trial = this.#trialOf(id, device.key)
      if (trial === undefined || trial.state === 'succeeded') continue
      const values = Object.entries(rollout.values).filter(([name]) => wanted.now.get(name)?.id === id)
      const hasValues = values.every(([name, value]) => hasReported(device, name, value))
      const wasReported = trial.state === 'reported' || trial.state === 'lapsed'
      if (hasValues && !wasReported) this.#advance(id, device.key, 'reported')
      else if (hasValues && hasSurvived(device, trial.atMs)) this.#advance(id, device.key, 'succeeded')
    }
  }

  /** Judges the open trials, stops rollouts at their limit, and forgets the trials of those that have ended. */
  *review(): Steps<void> {
    const { values, agreement, live } = this.#parts
    for (const [id, tally] of this.#tallies) {
      if (values.hasEnded(id)) yield* this.#forget(id)
      if (!values.rollouts.has(id)) continue
      const { leads } = agreement
      yield* visitInSteps(tally.open, tally.open.size, (key) => {
        const device = live.find(key)
        if (device && (leads || device.clients.length > 0)) this.judge(device, values.wantedBy(device, key))
        if (leads && this.#hasFailed(id, key)) this.#fail(id, key)
      })
      const rollout = values.rollouts.get(id)
      if (!leads || rollout === undefined) continue
      if (!values.rules.some((rule) => rule.id === id)) values.writeRollout(id, { ...rollout, hasEnded: true })
      else if (!rollout.control.isPaused && isSuspended(rollout, tally)) this.#control(id, rollout, { isPaused: true })
    }
  }

  /** Lets the values apply to all devices, if the rollout has proven them. Call it when no device that is alive waits for a turn. */
  finish(id: string): void {
    const { values, store, agreement } = this.#parts
    const [rollout, tally] = [values.rollouts.get(id), this.#tallyOf(id)]
    if (rollout === undefined || tally.inProgress > 0 || tally.reached === tally.failed) return
    if (rollout.control.isPaused || isSuspended(rollout, tally) || store.full || !agreement.leads) return
    store.atomically(() => {
      values.write(id, rollout.to, Object.entries(rollout.values))
      values.writeRollout(id, { ...rollout, hasEnded: true })
    })
  }

  /** Begins again with a first stage. Earlier failures and the devices in progress no longer count. */
  *resume(id: string, rollout: Rollout): Steps<void> {
    const { open, reached } = this.#tallyOf(id)
    const restarts = [...rollout.control.restarts, reached].slice(-maxRestarts)
    this.#control(id, rollout, { isPaused: false, restarts, failed: open.size })
    yield* visitInSteps([...open], open.size, (key) => this.#fail(id, key))
  }

  #hasFailed(id: string, key: string): boolean {
    const { values, attempts, live, clock } = this.#parts
    const trial = this.#trialOf(id, key)
    if (trial?.state !== 'admitted' && trial?.state !== 'reported') return false
    const ageMs = clock.wall() - trial.atMs
    const { answerWithinSeconds = Infinity } = values.rollouts.get(id) ?? {}
    // Nothing was sent during a pause.
    if (trial.state === 'admitted' && !values.isPaused && ageMs > answerWithinSeconds * 1000) return true
    if (
      stateOf(
        attempts
          .get(key)
          .values()
          .filter(({ sinceMs, sentMs }) => Math.max(sinceMs, sentMs) >= trial.atMs),
      ) === 'stuck'
    )
      return true
    const device = live.listed(key)
    const silentMs = device === undefined ? 0 : device.silentSinceMs
    return silentMs !== undefined && (silentMs > trial.atMs || ageMs > silentWithinMs)
  }

  #fail(id: string, device: string): void {
    this.#advance(id, device, this.#trialOf(id, device)?.state === 'reported' ? 'lapsed' : 'failed')
  }

  #advance(id: string, device: string, state: TrialState): void {
    const { values, clock, store } = this.#parts
    const trial = this.#trialOf(id, device)
    if (!store.full && state !== trial?.state && values.rollouts.has(id))
      values.rows.merge(trialKey(id, device), trialRow({ state, atMs: clock.wall() }))
  }

  #control(id: string, rollout: Rollout, changes: Partial<Rollout['control']>): void {
    const { values, clock } = this.#parts
    const revision = Math.max(Math.floor(clock.wall()), rollout.control.revision + 1)
    values.writeRollout(id, { ...rollout, control: { ...rollout.control, ...changes, revision } })
  }

  #roomOf(id: string, rollout: Rollout): number {
    if (rollout.control.isPaused || this.#parts.values.isPaused) return 0
    return Math.max(0, roomOf(rollout, this.#tallyOf(id)))
  }

  *#forget(id: string): Steps<void> {
    const { rows } = this.#parts.values
    const prefix = trialKey(id, '')
    yield* visitInSteps(rows, Infinity, ([key]) => void (key.startsWith(prefix) && rows.forget(key)))
    this.#tallies.delete(id)
  }

  #trialOf(id: string, device: string): Trial | undefined {
    const row = this.#parts.values.rows.get(trialKey(id, device))
    return row === undefined ? undefined : trialIn(row)
  }

  #tallyOf(id: string): Tally {
    return this.#tallies.getOrInsertComputed(id, () => new Tally())
  }

  #changed(key: string, before: string | undefined, row: string | undefined): void {
    if (key[0] === 'r') this.#tallyOf(key.slice(1))
    if (key[0] !== 't') return
    const { change, device } = trialNameOf(key)
    const tally = this.#tallyOf(change)
    tally.count(before, -1)
    tally.count(row, 1)
    tally.waiting.delete(device)
    if (row === undefined || trialIn(row).state === 'succeeded') tally.open.delete(device)
    else tally.open.add(device)
  }
}

/** Settings such as an APN take effect at the next wake-up, so the packets of the wake-up that has reported them prove nothing. */
function hasSurvived({ heardMs, connectedMs, silentAfterMs }: LiveDevice, reportedMs: number): boolean {
  if (heardMs < reportedMs + aliveAfterMs) return false
  // A gateway does not show the connections of its devices.
  const sinceMs = connectedMs ?? reportedMs
  return sinceMs > reportedMs || heardMs - sinceMs >= Math.min(maxWakeMs, silentAfterMs / 2)
}
