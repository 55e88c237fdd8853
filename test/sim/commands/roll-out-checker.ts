import assert from 'node:assert/strict'
import type { Command } from '../../../src/fleet/commands/command.ts'
import { statusOf } from '../../../src/fleet/commands/outcomes.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { type Outcome, outcomesOf } from './kit.ts'
import type { Site } from './site.ts'
import { stageAfter, type StageLimits } from './stage-rule.ts'
import type { Identification, UpdatedDevice } from './updated-device.ts'

/** What the sender of an update has asked for. Infinity: it has set no such limit. */
export interface RollOut extends StageLimits {
  readonly identification: Identification
  readonly perMinute: number
  readonly answerWithinSeconds: number
  /** The command has `failsIf`, and devices may report their progress. */
  readonly hasReports: boolean
}

/** Without faults, a node acts on what another one knows within this time. */
export const reactionMs = 4000
/** The time of a delivery varies, and timers are late. */
const jitterMs = 1000
/** The clocks of three nodes differ by at most this time. */
const skewMs = 3000
/** A stage waits this long for a device if the sender has set no time. */
const defaultAnswerMs = 600_000

/** Checks the rules of a roll-out by what the devices have got and done. */
export class RollOutChecker {
  readonly #site: Site
  readonly #plan: RollOut
  readonly #devices: readonly UpdatedDevice[]
  readonly #command: Command
  readonly #acceptedMs: number
  /** The devices that have been subscribed since before the command, on one connection. */
  readonly #steady: ReadonlyMap<UpdatedDevice, number>
  /** The devices whose first copy was lost with their connection, each with the time at which the checker noticed the loss. */
  readonly #lostCopiesMs = new Map<UpdatedDevice, number>()
  /** When devices have left while their turn was being stored. Such a turn counts for the rate, although nothing is sent. */
  readonly #unusedTurnsMs: number[] = []
  readonly #byName: ReadonlyMap<string, UpdatedDevice>
  /** The devices that a node has shown as out of time. */
  readonly #timedOut = new Set<UpdatedDevice>()
  /** The devices whose older result a node has shown as an unconfirmed response. That is a result, which counts as unknown. */
  readonly #unconfirmed = new Set<UpdatedDevice>()
  /** The failures and unknown outcomes that the operator has accepted by resuming. */
  #accepted = 0
  /** The `restarts` of `stageAfter`. A crash or another node can undo a resume, so there may be several possibilities. */
  #restarts: readonly (readonly number[])[] = [[]]
  /** When a node first showed a turn for each device. It may have been used, so it takes a place in its stage. */
  readonly #reservedMs = new Map<UpdatedDevice, number>()
  /** The devices that a node has shown with a turn although they had the update, because a crash lost the record of the copy. */
  readonly #unrecorded = new Set<UpdatedDevice>()
  /** When the nodes have confirmed a pause that still holds. */
  #pausedMs = Infinity
  #resumes = 0
  #resumeMs = -Infinity
  #room = 0
  #roomSinceMs = Infinity

  constructor(site: Site, plan: RollOut, devices: readonly UpdatedDevice[], command: Command) {
    this.#site = site
    this.#plan = plan
    this.#devices = devices
    this.#byName = new Map(devices.map((one) => [one.name, one]))
    this.#command = command
    this.#acceptedMs = site.nowMs
    this.#steady = new Map(devices.filter((one) => one.isSubscribed).map((one) => [one, one.subscribedMs]))
  }

  /** Call it before the device records the copy. */
  checkCopy(device: UpdatedDevice): void {
    const { perMinute, identification } = this.#plan
    // A copy may have been on its way.
    assert(this.#site.nowMs < this.#pausedMs + jitterMs, `during the pause: ${device.name} has got the update`)
    if (device.hasUpdate) {
      // A crash or a partition can hide the first sending or the answer from a node.
      const counts = identification !== 'none' && device.lastCopyMs > this.#site.calmSinceMs
      return assert(!counts || !device.hasConfirmedAnswer, `after its answer: ${device.name} has got another copy`)
    }
    this.#checkStage(device)
    // The rate counts the first sending, and this copy is a repeat.
    if (this.#lostCopiesMs.has(device)) return
    const recent = this.#reachedSince(Math.max(this.#site.calmSinceMs, this.#site.nowMs - 60_000 + jitterMs)) + 1
    assert(recent <= perMinute, `too fast: ${recent} devices have got the update within a minute`)
  }

  /** Call it when a node has accepted a pause. @returns the function to call with the nodes that have not confirmed it */
  notePause(): (missing: readonly string[]) => void {
    const [site, resumes] = [this.#site, this.#resumes]
    const isUndisturbed = site.nowMs > Math.max(site.calmSinceMs, this.#resumeMs + skewMs + jitterMs)
    return (missing) => {
      if (resumes !== this.#resumes) return
      if (missing.length > 0) return assert(!isUndisturbed, `the pause is not confirmed by ${missing.join()}`)
      this.#pausedMs = Math.min(this.#pausedMs, site.nowMs)
    }
  }

  /** Call it before a resume. @returns the function to call if the node accepts it */
  noteResume(machine: Machine): () => void {
    const { nodes, nowMs, calmSinceMs } = this.#site
    const { stop, control } = machine.broker.commands.get(this.#command.id)!
    const { failed, unknown } = this.#suspectsAt(machine)
    const reached = this.#outcomesAt(machine).filter(
      ([, outcome], index) =>
        !['waiting', 'not-sent'].includes(statusOf(outcome)) && !this.#isReservedAt(machine, index),
    )
    return () => {
      ;[this.#pausedMs, this.#resumes, this.#resumeMs] = [Infinity, this.#resumes + 1, nowMs]
      // The end of a mere pause changes neither the stages nor the counts.
      if (stop === undefined && control?.isPaused) return
      this.#accepted = Math.max(this.#accepted, failed + unknown)
      const isCertain = nodes === 1 && calmSinceMs < nowMs
      this.#restarts = [
        ...(isCertain ? [] : this.#restarts),
        ...this.#restarts.map((list) => [...list, reached.length]),
      ]
    }
  }

  /** Call it before a device closes its connection. */
  noteClose(device: UpdatedDevice): void {
    if (!device.isOpen || device.hasUpdate || this.#lostCopiesMs.has(device)) return
    const { running, nowMs } = this.#site
    for (const machine of running) {
      const outcomes = this.#outcomesAt(machine)
      const index = outcomes.findIndex(([one]) => one === device)
      if (index < 0) continue
      if (outcomes[index]![1].state === 'sent') return void this.#lostCopiesMs.set(device, nowMs)
      if (this.#isReservedAt(machine, index)) return void this.#unusedTurnsMs.push(nowMs)
    }
  }

  /** No node may claim more than a device has done, and none may keep a device waiting without a cause. */
  checkStates(): void {
    const { running, nowMs, calmSinceMs } = this.#site
    this.#noteTimeouts()
    for (const machine of running)
      for (const [device, outcome] of this.#outcomesAt(machine)) {
        const claim = claimOf(machine, device, outcome)
        const { state, result, reason } = outcome
        const isLost = state === 'sent' && !device.isOpen && !device.hasUpdate
        if (isLost && !this.#lostCopiesMs.has(device)) this.#lostCopiesMs.set(device, nowMs)
        if (result === 'succeeded') assert(device.hasSucceeded, `false success: ${claim}`)
        if (reason === 'error-answer')
          assert(device.firmware.fate === 'fails' && device.answeredMs < Infinity, `false failure: ${claim}`)
        assert(reason !== 'superseded', `deleted by a message: ${claim}`)
      }
    if (nowMs < calmSinceMs) return
    const room = Math.min(...running.map((machine) => this.#roomAt(machine)))
    if (room !== this.#room) [this.#room, this.#roomSinceMs] = [room, nowMs]
    const sinceMs = nowMs - reactionMs
    if (room <= 0 || this.#roomSinceMs > sinceMs || !this.#hasBudgetSince(sinceMs)) return
    const awake = this.#outcomesAt(running[0]!).find(
      ([device, { state }]) => state === 'waiting' && device.isSubscribed && device.subscribedMs < sinceMs,
    )
    assert(!awake, awake && `stands still: the limits have room, but ${claimOf(running[0]!, ...awake)}`)
  }

  /** Describes what must not remain when the faults have ended, and all living devices are subscribed. */
  problem(): string | undefined {
    for (const machine of this.#site.running) {
      const outcomes = this.#outcomesAt(machine)
      if (outcomes.length < this.#devices.length) return `lost: ${machine.name} does not have the update`
      const failures = outcomes.filter(([, { result }]) => result === 'failed').length
      const isOpen = outcomes.some(([, { state }]) => state === 'waiting')
      if (isOpen && failures >= this.#plan.failureLimit + this.#accepted)
        return `not stopped: ${machine.name} shows ${failures} failures`
      for (const [device, outcome] of outcomes) {
        const problem = this.#problemOf(device, outcome, machine)
        if (problem !== undefined) return `${problem}: ${claimOf(machine, device, outcome)}`
      }
    }
    return undefined
  }

  /** The stage rule, by what has happened at the devices. @param device is about to get its first copy */
  #checkStage(device: UpdatedDevice): void {
    const { failureLimit, answerWithinSeconds } = this.#plan
    this.#noteTimeouts()
    // A node may have decided on a timeout just before its crash, and no node shows a timeout that the sender has not set.
    const mayBeHidden = this.#site.calmSinceMs > this.#acceptedMs || answerWithinSeconds === Infinity
    const hasEnded = (one: UpdatedDevice): boolean =>
      one.answeredMs < Infinity ||
      this.#unconfirmed.has(one) ||
      this.#timedOut.has(one) ||
      (mayBeHidden && this.#mayBeOverdue(one))
    const reached = this.#devices.filter((one) => one.hasUpdate).length
    const ended = this.#devices.filter(hasEnded).length
    const start = Math.min(...this.#restarts.map((restarts) => stageAfter(this.#plan, reached, restarts)[0]))
    const place = `${device.name} is device ${reached + 1}, and the earlier stages have ${start}`
    assert(ended >= start, `beyond the stage: ${place}, but only ${ended} have a result or have run out of time`)
    const succeeded = this.#devices.filter((one) => one.hasSucceeded).length
    assert(
      start - succeeded < failureLimit + this.#accepted,
      `beyond the failure limit: ${place}, but only ${succeeded} have succeeded`,
    )
  }

  /** A device has its whole time for the answer, which each progress report restarts. */
  #noteTimeouts(): void {
    const { running, nowMs, nodes, calmSinceMs } = this.#site
    const timeMs = this.#plan.answerWithinSeconds * 1000 - jitterMs - (nodes === 1 ? 0 : skewMs)
    for (const machine of running)
      for (const [index, [device, outcome]] of this.#outcomesAt(machine).entries()) {
        const { state, reason } = outcome
        if (!this.#reservedMs.has(device) && this.#isReservedAt(machine, index)) this.#reservedMs.set(device, nowMs)
        if (device.hasUpdate && this.#isReservedAt(machine, index)) this.#unrecorded.add(device)
        if (device.hasSentBuffered && outcome.result === 'unconfirmed') this.#unconfirmed.add(device)
        const isOut = reason === 'no-answer' || (reason === 'no-acknowledgement' && state === 'sent')
        if (!isOut || this.#timedOut.has(device)) continue
        this.#timedOut.add(device)
        // Faults can hide reports from the leader, and the time of a lost copy is not known at the device.
        const isKnown = calmSinceMs < this.#acceptedMs && device.hasUpdate && !this.#lostCopiesMs.has(device)
        const sinceMs = isKnown ? device.lastSignMs(nowMs - 2 * jitterMs) : this.#acceptedMs
        assert(nowMs >= sinceMs + timeMs, `timed out early: ${claimOf(machine, device, outcome)}`)
      }
  }

  #mayBeOverdue(device: UpdatedDevice): boolean {
    const { answerWithinSeconds } = this.#plan
    const timeMs = answerWithinSeconds < Infinity ? answerWithinSeconds * 1000 : defaultAnswerMs
    const sinceMs = Math.min(device.firstCopyMs, this.#reservedMs.get(device) ?? Infinity)
    return this.#site.nowMs >= sinceMs + timeMs - skewMs - 2 * jitterMs
  }

  #problemOf(device: UpdatedDevice, { state, reason, result }: Outcome, machine: Machine): string | undefined {
    const { identification, answerWithinSeconds, failureLimit, maxInProgress } = this.#plan
    const { fate, habit, qos } = device.firmware
    const wasCalm = this.#site.calmSinceMs < this.#acceptedMs
    const isSteady = wasCalm && habit !== 'reboots' && this.#steady.get(device) === device.subscribedMs
    const mustCount = identification === 'none' ? isSteady : device.lastCopyMs > this.#site.calmSinceMs || isSent(state)
    if (device.answeredMs < Infinity && mustCount && result !== (fate === 'works' ? 'succeeded' : 'failed'))
      return 'the answer does not count'
    if (result !== 'open') return undefined
    if (state === 'waiting') return this.#roomAt(machine) > 0 && !device.isDead ? 'stands still' : undefined
    // A device without PUBACK may sleep, so it stays open. With a limit, it has a reason that counts for the limit.
    const isOverdue =
      state === 'sent' &&
      reason === (Math.min(failureLimit, maxInProgress) < Infinity ? 'no-acknowledgement' : undefined)
    if (answerWithinSeconds < Infinity && !isOverdue) return 'silence is no failure'
    // A pause also holds back repeats.
    if (machine.broker.commands.pauseStateOf(this.#command).paused) return undefined
    // QoS 0 can lose the only copy.
    return state === 'sent' && qos === 1 && !device.isDead ? 'unfinished' : undefined
  }

  /** How many more devices the stages admit by the outcomes that a node shows. */
  #roomAt(machine: Machine): number {
    const { stop, control } = machine.broker.commands.get(this.#command.id) ?? {}
    const { failed, unknown } = this.#suspectsAt(machine)
    const sinceResume = Math.max(0, failed - (control?.failed ?? 0)) + Math.max(0, unknown - (control?.unknown ?? 0))
    if (stop !== undefined || control?.isPaused || sinceResume >= this.#plan.failureLimit) return 0
    const outcomes = this.#outcomesAt(machine)
    const ended = outcomes.filter(([, { result, reason }]) => result !== 'open' || reason === 'no-acknowledgement')
    const reached = outcomes.filter(([device, { state }]) => device.hasUpdate || state !== 'waiting')
    return stageAfter(this.#plan, ended.length, control?.restarts)[1] - reached.length
  }

  /** The devices that have failed, and those whose outcome may count as unknown. */
  #suspectsAt(machine: Machine): { failed: number; unknown: number } {
    const suspects = { failed: 0, unknown: 0 }
    for (const [index, [device, outcome]] of this.#outcomesAt(machine).entries()) {
      const { result, reason } = outcome
      const showsNoTimeout = this.#plan.answerWithinSeconds === Infinity || this.#isReservedAt(machine, index)
      if (statusOf(outcome) === 'failed') suspects.failed++
      else if (result === 'unconfirmed' || reason === 'no-acknowledgement') suspects.unknown++
      else if (result === 'open' && showsNoTimeout && this.#mayBeOverdue(device)) suspects.unknown++
    }
    return suspects
  }

  /** Whether the rate has had room since this time, both as a number for each minute and as a pause between two devices. */
  #hasBudgetSince(sinceMs: number): boolean {
    const { perMinute } = this.#plan
    const { calmSinceMs } = this.#site
    const pauseStartMs = sinceMs - 60_000 / perMinute
    // If a crash has lost the record of a copy, the next one takes a turn too.
    const turnsMs = this.#devices
      .filter(({ hasUpdate }) => hasUpdate)
      .flatMap(({ firstCopyMs, lastCopyMs }) => [
        ...new Set([firstCopyMs, firstCopyMs < calmSinceMs ? lastCopyMs : firstCopyMs]),
      ])
      .concat([...this.#lostCopiesMs.values()], this.#unusedTurnsMs)
    // That turn is also spent if the device's response arrives first, so that no copy is sent.
    for (const { lastCopyMs, answeredMs } of this.#unrecorded)
      if (lastCopyMs < calmSinceMs && answeredMs < Infinity) turnsMs.push(answeredMs)
    // So is a turn that a crash of the device's node has left unused.
    for (const [{ firstCopyMs }, atMs] of this.#reservedMs)
      if (atMs < calmSinceMs && firstCopyMs > atMs + jitterMs) turnsMs.push(atMs)
    return (
      pauseStartMs > Math.max(this.#acceptedMs, calmSinceMs, ...turnsMs) &&
      turnsMs.filter((atMs) => atMs > sinceMs - 60_000).length < perMinute
    )
  }

  #reachedSince(sinceMs: number): number {
    const sentMs = this.#devices.map((device) => this.#lostCopiesMs.get(device) ?? device.firstCopyMs)
    return sentMs.filter((atMs) => atMs > sinceMs && atMs < Infinity).length
  }

  #isReservedAt({ broker }: Machine, index: number): boolean {
    return broker.commands.admissions.isReserved({ command: this.#command, index })
  }

  #outcomesAt({ broker }: Machine): [UpdatedDevice, Outcome][] {
    return outcomesOf(broker, this.#command.id).map((outcome) => [this.#byName.get(outcome.name.id)!, outcome])
  }
}

function isSent(state: Outcome['state']): boolean {
  return state === 'sent' || state === 'acknowledged' || state === 'answered'
}

function claimOf(machine: Machine, { name, firmware }: UpdatedDevice, { state, reason, result }: Outcome): string {
  return `${machine.name} shows ${state} (${reason}, ${result}) for ${name} ${JSON.stringify(firmware)}`
}
