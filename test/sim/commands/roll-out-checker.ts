import assert from 'node:assert/strict'
import type { Command } from '../../../src/fleet/commands/command.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { type Outcome, outcomesOf } from './kit.ts'
import type { Site } from './site.ts'
import type { Identification, UpdatedDevice } from './updated-device.ts'

/** What the sender of an update has asked for. Infinity: it has set no such limit. */
export interface RollOut {
  readonly identification: Identification
  readonly failureLimit: number
  readonly perMinute: number
  readonly answerWithinSeconds: number
}

/** Without faults, a node acts on what another one knows within this time. */
export const reactionMs = 4000
/** The time of a delivery varies, and timers are late. */
const jitterMs = 1000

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
  #room = 0
  #roomSinceMs = Infinity

  constructor(site: Site, plan: RollOut, devices: readonly UpdatedDevice[], command: Command) {
    this.#site = site
    this.#plan = plan
    this.#devices = devices
    this.#command = command
    this.#acceptedMs = site.nowMs
    this.#steady = new Map(devices.filter((one) => one.isSubscribed).map((one) => [one, one.subscribedMs]))
  }

  /** Call it before the device records the copy. */
  checkCopy(device: UpdatedDevice): void {
    const { failureLimit, perMinute, identification } = this.#plan
    if (device.hasUpdate) {
      // A crash or a partition can hide the first sending or the answer from a node.
      const counts = identification !== 'none' && device.lastCopyMs > this.#site.calmSinceMs
      return assert(!counts || !device.hasConfirmedAnswer, `after its answer: ${device.name} has got another copy`)
    }
    const succeeded = this.#devices.filter((one) => one.hasSucceeded).length
    const atRisk = this.#devices.filter((one) => one.hasUpdate).length + 1 - succeeded
    assert(
      atRisk <= failureLimit + succeeded,
      `beyond the bound: ${atRisk} devices have the update without a success, and ${succeeded} have succeeded`,
    )
    // The rate counts the first sending, and this copy is a repeat.
    if (this.#lostCopiesMs.has(device)) return
    const recent = this.#reachedSince(Math.max(this.#site.calmSinceMs, this.#site.nowMs - 60_000 + jitterMs)) + 1
    assert(recent <= perMinute, `too fast: ${recent} devices have got the update within a minute`)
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
      if (machine.broker.commands.admissions.isReserved({ command: this.#command, index }))
        return void this.#unusedTurnsMs.push(nowMs)
    }
  }

  /** No node may claim more than a device has done, and none may keep a device waiting without a cause. */
  checkStates(): void {
    const { running, nowMs, calmSinceMs } = this.#site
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
      if (isOpen && failures >= this.#plan.failureLimit)
        return `not stopped: ${machine.name} shows ${failures} failures`
      for (const [device, outcome] of outcomes) {
        const problem = this.#problemOf(device, outcome, machine)
        if (problem !== undefined) return `${problem}: ${claimOf(machine, device, outcome)}`
      }
    }
    return undefined
  }

  #problemOf(device: UpdatedDevice, { state, reason, result }: Outcome, machine: Machine): string | undefined {
    const { identification, answerWithinSeconds, failureLimit } = this.#plan
    const { fate, habit, qos } = device.firmware
    const wasCalm = this.#site.calmSinceMs < this.#acceptedMs
    const isSteady = wasCalm && habit !== 'reboots' && this.#steady.get(device) === device.subscribedMs
    const mustCount = identification === 'none' ? isSteady : device.lastCopyMs > this.#site.calmSinceMs || isSent(state)
    if (device.answeredMs < Infinity && mustCount && result !== (fate === 'works' ? 'succeeded' : 'failed'))
      return 'the answer does not count'
    if (result !== 'open') return undefined
    if (state === 'waiting') return this.#roomAt(machine) > 0 && !device.isDead ? 'stands still' : undefined
    // A device without PUBACK may sleep, so it stays open. With a limit, it has a reason that counts for the limit.
    const isOverdue = state === 'sent' && reason === (failureLimit < Infinity ? 'no-acknowledgement' : undefined)
    if (answerWithinSeconds < Infinity && !isOverdue) return 'silence is no failure'
    // QoS 0 can lose the only copy.
    return state === 'sent' && qos === 1 && !device.isDead ? 'unfinished' : undefined
  }

  /** How many more devices the bound admits by the outcomes that a node shows. */
  #roomAt(machine: Machine): number {
    if (this.#isStoppedAt(machine)) return 0
    const outcomes = this.#outcomesAt(machine)
    const suspects = outcomes.filter(([, { result, reason }]) => result === 'failed' || reason === 'no-acknowledgement')
    if (suspects.length >= this.#plan.failureLimit) return 0
    const succeeded = outcomes.filter(([, { result }]) => result === 'succeeded').length
    const reached = outcomes.filter(([device, { state }]) => device.hasUpdate || state !== 'waiting').length
    return this.#plan.failureLimit + succeeded - (reached - succeeded)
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
    return (
      pauseStartMs > Math.max(this.#acceptedMs, calmSinceMs, ...turnsMs) &&
      turnsMs.filter((atMs) => atMs > sinceMs - 60_000).length < perMinute
    )
  }

  #reachedSince(sinceMs: number): number {
    const sentMs = this.#devices.map((device) => this.#lostCopiesMs.get(device) ?? device.firstCopyMs)
    return sentMs.filter((atMs) => atMs > sinceMs && atMs < Infinity).length
  }

  #isStoppedAt({ broker }: Machine): boolean {
    return broker.commands.get(this.#command.id)?.stop !== undefined
  }

  #outcomesAt({ broker }: Machine): [UpdatedDevice, Outcome][] {
    return outcomesOf(broker, this.#command.id).map((outcome) => [
      this.#devices.find(({ name }) => name === outcome.name.id)!,
      outcome,
    ])
  }
}

function isSent(state: Outcome['state']): boolean {
  return state === 'sent' || state === 'acknowledged' || state === 'answered'
}

function claimOf(machine: Machine, { name, firmware }: UpdatedDevice, { state, reason, result }: Outcome): string {
  return `${machine.name} shows ${state} (${reason}, ${result}) for ${name} ${JSON.stringify(firmware)}`
}
