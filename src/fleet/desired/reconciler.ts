import { checkClient } from '../../clients/connections/client.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { Timer } from '../../sessions/wheel.ts'
import type { Devices } from '../devices/devices.ts'
import type { LiveDevice } from '../devices/live-devices.ts'
import type { DesiredMessage } from '../devices/settings.ts'
import type { Agreement } from './agreement.ts'
import {
  afterCopy,
  type Attempt,
  attemptFor,
  type Attempts,
  type DeviceAttempts,
  isUnconfirmed,
  remainingPauseMs,
  stateOf,
  stuckAfterMs,
} from './attempts.ts'
import type { Rollouts } from './rollouts.ts'
import { type Copy, DesiredSender, type Receipt, type SenderParts } from './sender.ts'
import type { DesiredReason, DesiredStatus } from '../devices/desired-status.ts'
import { hasDrifted, needsCorrection, signatureOf, statusOf } from './status.ts'
import type { DesiredValues, Wanted } from './values.ts'

export interface ReconcilerParts extends SenderParts {
  readonly devices: Devices
  readonly values: DesiredValues
  readonly attempts: Attempts
  readonly agreement: Agreement
  readonly rollouts: Rollouts
  readonly wake: () => void
  readonly announce: (device: LiveDevice, status: DesiredStatus) => void
}

/** A reason to look at a device. */
export interface Job {
  /** A client that may be the device. */
  readonly client?: MqttClient | undefined
  /** This node knows what the device has reported last, even if the device has left. */
  readonly isInformed?: boolean | undefined
  /** The `DesiredValues.version` that a majority has confirmed since the job arose. */
  readonly version?: number | undefined
}

/** One look at a device. */
interface Visit {
  readonly device: LiveDevice
  readonly wanted: Wanted
  readonly job: Job
  readonly nowMs: number
}

/** A device that may already have the values gets this long after CONNACK to report them. */
const reportWithinMs = 1000
const retainedWithinMs = 100
/** A copy that follows a packet of the device so soon is not repeated at its next wake-up, but only after the pause. */
const awakeWithinMs = 1000
/** The timers of devices that have left end within this time. */
const maxTimerMs = 60_000

/**
 * Compares what a device reports with its desired values, and sends them. It keeps nothing for a device that is in sync.
 *
 *   reading, SUBACK, changed row, survey, timer ─▶ job ─▶ drifted? ─▶ pause over? ─▶ Agreement ─▶ DesiredSender
 */
export class Reconciler {
  messages: readonly DesiredMessage[] = []
  readonly sender: DesiredSender<Job>
  readonly #parts: ReconcilerParts
  /** All three are by `deviceKey`. */
  readonly #jobs = new Map<string, Job>()
  #unconfirmed = new Map<string, Job>()
  readonly #timers = new Map<string, Timer>()
  /** The last round of `Agreement`, while its jobs are being taken. */
  #confirmed: { readonly jobs: Iterator<[string, Job]>; readonly version: number } | undefined = undefined
  /** Monotonic. Infinity: a round is open. */
  #confirmAtMs = 0
  /** A map that is emptied from its start takes ever longer to find its first entry, so the position is kept. */
  #nextJobs: Iterator<[string, Job]> | undefined = undefined

  constructor(parts: ReconcilerParts) {
    this.#parts = parts
    this.sender = new DesiredSender(parts, parts.wake)
  }

  add(key: string, job: Job = {}): void {
    const known = this.#jobs.get(key)
    const isInformed = job.isInformed === true || known?.isInformed
    this.#jobs.set(key, known ? { client: job.client ?? known.client, isInformed } : job)
    this.#parts.wake()
  }

  /** @returns whether there was work */
  step(): boolean {
    const next = this.#takeJob() ?? this.sender.nextUnblocked() ?? this.#takeConfirmed()
    if (next === undefined) return this.confirm()
    const [key, job] = next
    if (job.client?.state === 'connected') checkClient(job.client, () => this.#reconcile(key, job))
    else this.#reconcile(key, job)
    return true
  }

  /** Begins a round of `Agreement` for the jobs that wait for one. @returns whether it has */
  confirm(): boolean {
    const { agreement, clock, wake } = this.#parts
    if (this.#unconfirmed.size === 0 || this.#confirmed || clock.now() < this.#confirmAtMs) return false
    const jobs = this.#unconfirmed
    this.#unconfirmed = new Map()
    this.#confirmAtMs = Infinity
    agreement.confirm((version) => {
      this.#confirmAtMs = version === undefined ? clock.now() + 1 : 0
      if (version === undefined) {
        for (const [key, job] of this.#unconfirmed) jobs.set(key, job)
        this.#unconfirmed = jobs
      } else {
        this.#confirmed = { jobs: jobs.entries(), version }
        wake()
      }
    })
    return true
  }

  /** Records how a copy has ended. */
  ended({ device, name, signature, corrects }: Receipt, reason: DesiredReason): void {
    const { attempts, store } = this.#parts
    const all = attempts.get(device)
    const attempt = all.get(name)
    if (attempt?.signature !== signature || attempt.state === 'in-sync' || store.full) return
    if (corrects && reason === 'no-report') {
      attempts.set(device, new Map(all).set(name, { ...attempt, isCorrection: false }))
      this.add(device, { isInformed: true })
    } else if (attempt.reason !== reason && attempt.reason !== 'reverts')
      attempts.set(device, new Map(all).set(name, { ...attempt, reason }))
  }

  #takeJob(): [string, Job] | undefined {
    if (this.#jobs.size === 0) return void (this.#nextJobs = undefined)
    const entry = (this.#nextJobs ??= this.#jobs.entries()).next().value as [string, Job]
    this.#jobs.delete(entry[0])
    return entry
  }

  #takeConfirmed(): [string, Job] | undefined {
    const next = this.#confirmed?.jobs.next()
    if (next === undefined || next.done) return void (this.#confirmed = undefined)
    const [key, job] = next.value
    // A later job may be about a connection that began after the round.
    return [key, this.#unconfirmed.has(key) ? job : { ...job, version: this.#confirmed!.version }]
  }

  #reconcile(key: string, job: Job): void {
    const { devices, values, attempts, rollouts, clock, store } = this.#parts
    // Without its row, an attempt would have no pause. The next survey finds the device again.
    if (store.full) return
    const device = devices.live.find(key, job.client)
    const before = attempts.get(key)
    if (device === undefined)
      return void (job.isInformed && stateOf(before.values()) !== 'in-sync' && attempts.set(key, new Map()))
    const isHere = device.clients.length > 0 || (job.isInformed === true && device.hasUnsupportedGateway)
    if (!isHere && !job.isInformed) return
    const visit = { device, wanted: values.wantedBy(device, key), job, nowMs: Math.floor(clock.wall()) }
    rollouts.judge(device, visit.wanted)
    const after = new Map<string, Attempt>()
    for (const message of this.messages) {
      const known = before.get(message.name)
      const attempt = isInSync(visit, message, known)
        ? known && closed(visit, message, known)
        : isHere && !values.isPaused
          ? this.#attempt(visit, message, known)
          : known
      if (attempt) after.set(message.name, attempt)
      if (isHere) this.#askForTurn(visit, message)
    }
    if (after.size !== before.size || after.entries().some(([name, one]) => one !== before.get(name)))
      this.#record(visit, before, after)
  }

  /** Sends the next copy if it is due. @returns `known` itself if nothing has changed */
  #attempt(visit: Visit, message: DesiredMessage, known: Attempt | undefined): Attempt | undefined {
    const { attempts } = this.#parts
    const { device, wanted, job, nowMs } = visit
    if (attempts.fill >= 1 && !attempts.has(device.key)) return known
    const attempt = attemptFor(known, signatureOf(message, wanted), nowMs)
    // The time of the copy may be from a clock that was ahead.
    const isRepeat = attempt.mayBeMissed && (device.wokeMs > attempt.sentMs || attempt.sentMs > nowMs)
    const pauseMs = isRepeat ? 0 : remainingPauseMs(attempt, nowMs)
    if (pauseMs > 0) return this.#later(device, pauseMs, attempt)
    if (!isRepeat && this.#maySleep(device, attempt)) return attempt
    const copy = this.sender.prepare(device, message, wanted.now)
    // Devices that cannot be reached must leave room for the others.
    if (typeof copy === 'string') return known || attempts.fill < 0.5 ? this.#obstructed(visit, attempt, copy) : known
    const waitMs = this.#waitForReportMs(visit, message, attempt, copy)
    if (waitMs > 0) return this.#later(device, waitMs, attempt.sinceMs > 0 ? attempt : { ...attempt, sinceMs: nowMs })
    if (this.sender.awaitsRetained(copy)) return this.#later(device, retainedWithinMs, known)
    if (!this.#isConfirmed(visit)) return known
    const isUnacknowledged = attempt.copies > 0 && this.sender.isInFlight(device)
    // If the device reports other values, a report of the desired ones will be new anyway.
    const isCorrection = attempt.isCorrection && !hasDrifted(message, device, wanted)
    const corrects = isCorrection && !device.isBehindGateway
    if (
      !this.sender.send(copy, { device: device.key, name: message.name, signature: attempt.signature, corrects }, job)
    )
      return known
    if (isCorrection) device.forgetReadings(message.attributes)
    const reason = isUnacknowledged ? 'no-acknowledgement' : attempt.reason
    const mayBeMissed = !isRepeat && nowMs - device.heardMs > awakeWithinMs
    if (mayBeMissed) device.awaitReport()
    // A repeat takes the place of the missed copy.
    const copies = attempt.copies - Number(isRepeat)
    const sent = afterCopy({ ...attempt, reason, copies, isCorrection }, nowMs, mayBeMissed)
    return this.#later(device, remainingPauseMs(sent, nowMs), sent)
  }

  /** Further copies would be missed too, and make a healthy device stuck. Its wake-up or a survey brings the next look. */
  #maySleep(device: LiveDevice, { mayBeMissed, sentMs, reason }: Attempt): boolean {
    if (!mayBeMissed || (!device.isBehindGateway && device.heardMs >= sentMs)) return false
    // A gateway that has not taken the copy gets another one.
    return !device.isBehindGateway || (reason === 'no-report' && !this.sender.isInFlight(device))
  }

  #obstructed({ device, nowMs }: Visit, attempt: Attempt, reason: DesiredReason): Attempt {
    const sinceMs = attempt.sinceMs || nowMs
    const state = nowMs - sinceMs >= stuckAfterMs ? 'stuck' : attempt.state
    const isSame = reason === attempt.reason && sinceMs === attempt.sinceMs && state === attempt.state
    const next = isSame ? attempt : { ...attempt, state, reason, sinceMs }
    return state === 'stuck' ? next : this.#later(device, sinceMs + stuckAfterMs - nowMs, next)
  }

  /** Only one connection waits, or a device that never stays so long would never get the values. */
  #waitForReportMs(
    { device, nowMs }: Visit,
    { attributes }: DesiredMessage,
    attempt: Attempt,
    { client }: Copy,
  ): number {
    const mayHaveValues = attempt.copies > 0 || attributes.every((name) => device.reported(name) === undefined)
    if (!mayHaveValues || attributes.some((name) => device.hasJustReported(name))) return 0
    const connectedMs = this.#parts.devices.connections.startOf(client) ?? 0
    const hasWaited = attempt.sinceMs > 0 && attempt.sinceMs < connectedMs
    return hasWaited || connectedMs > nowMs ? 0 : connectedMs + reportWithinMs - nowMs
  }

  #isConfirmed({ device, job }: Visit): boolean {
    const { agreement, values } = this.#parts
    if (Math.max(job.version ?? -1, agreement.settledVersion) >= values.versionOf(device)) return true
    // Without a majority, the jobs of all devices that wake would pile up. A survey follows its return.
    if (!agreement.hasMajority) return false
    if (values.dependsOnAttributes) device.write()
    this.#unconfirmed.set(device.key, job)
    return false
  }

  /** Only a device that could get the values now takes a place in a stage. */
  #askForTurn({ device, wanted: { now, later } }: Visit, message: DesiredMessage): void {
    if (later.size === 0) return
    const changes = message.attributes.flatMap((name) => later.get(name) ?? [])
    if (changes.length > 0 && typeof this.sender.prepare(device, message, new Map([...now, ...later])) !== 'string')
      for (const { id } of changes) this.#parts.rollouts.wait(id, device.key)
  }

  /** Looks at the device again after a time. @returns `result` */
  #later<Result>({ key }: LiveDevice, afterMs: number, result: Result): Result {
    const { wheel, clock } = this.#parts
    const dueMs = clock.now() + Math.min(afterMs, maxTimerMs)
    if ((this.#timers.get(key)?.dueMs ?? Infinity) <= dueMs) return result
    this.#timers.get(key)?.discard()
    const timer = wheel.at(dueMs, () => {
      this.#timers.delete(key)
      this.add(key)
    })
    this.#timers.set(key, timer)
    return result
  }

  #record({ device, wanted }: Visit, before: DeviceAttempts, after: DeviceAttempts): void {
    const { attempts, announce } = this.#parts
    attempts.set(device.key, after)
    const state = stateOf(after.values())
    if (state === stateOf(before.values())) return
    if (state === 'in-sync') {
      this.#timers.get(device.key)?.discard()
      this.#timers.delete(device.key)
    }
    const status = statusOf(this.messages, device, { now: wanted.now, later: new Map() }, after, () => undefined)
    device.write()
    if (status) announce(device, status)
  }
}

/** A correction ends with a report that follows its copy. */
function isInSync({ device, wanted }: Visit, message: DesiredMessage, known: Attempt | undefined): boolean {
  if (hasDrifted(message, device, wanted)) return false
  if (known === undefined || !needsCorrection(message, wanted, known)) return true
  const isSent = known.copies > 0 && known.state !== 'in-sync' && known.signature === signatureOf(message, wanted)
  return isSent && message.attributes.some((name) => wanted.now.has(name) && device.hasJustReported(name))
}

/** The removal of a value does not undo its copies, so a later value must still correct them. */
function closed({ wanted, nowMs }: Visit, { attributes }: DesiredMessage, attempt: Attempt): Attempt {
  if (attempt.state === 'in-sync') return attempt
  const isCorrection = isUnconfirmed(attempt) && !attributes.some((name) => wanted.now.has(name))
  return { ...attempt, state: 'in-sync', sinceMs: nowMs, isCorrection }
}
