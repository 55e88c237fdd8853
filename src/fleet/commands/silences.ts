import type { Steps } from '../../base/util/steps.ts'
import type { Command } from './command.ts'
import type { Commands } from './commands.ts'
import { isBounded } from './drafts.ts'
import { chunkSize, type Circumstances, deriveProgress, isDelivered, isReached, isReserved } from './outcomes.ts'
import { isSuspended, roomOf } from './stages.ts'
import type { StoredCommand } from './stored-command.ts'

const roundPauseMs = 1000
/** A roll-out stands still if it has been held back for this long, beyond the time for an answer. */
const stallMs = 30_000
/** Without `answerWithinSeconds`, a stage waits this long for a device, whose outcome then counts as unknown. */
const defaultAnswerSeconds = 600

/** A roll-out that can send to none of its waiting devices. */
export interface Stall {
  readonly command: Command
  /** `unknown`: failures and unknown outcomes have reached the limit. `stage`: a full stage has not finished in time. */
  readonly cause: 'majority' | 'unknown' | 'stage'
}

interface SilenceParts extends Circumstances, Pick<Commands, 'advance'> {
  /** Unix time. No device could answer this node before. */
  readonly startedMs: number
  leads(): boolean
  hasMajority(): boolean
}

/** Fails the devices that do not answer within `answerWithinSeconds`, and finds the roll-outs that stand still. */
export class Silences {
  readonly #parts: SilenceParts
  readonly #watched = new Set<StoredCommand>()
  #round: Steps<void> | undefined = undefined
  #roundMs = -Infinity

  constructor(parts: SilenceParts) {
    this.#parts = parts
  }

  get stalls(): Stall[] {
    const parts = this.#parts
    return [...this.#watched].flatMap((stored) => {
      const command = stored.header!
      if (stored.phase !== 'open' || !isBounded(command) || command.control?.isPaused) return []
      const standing = stored.standing(parts)
      const cause = !parts.hasMajority() ? 'majority' : isSuspended(command, standing) ? 'unknown' : 'stage'
      const answerMs = isSuspended(command, standing) ? 0 : (command.answerWithinSeconds ?? 0) * 1000
      const changedMs = Math.max(stored.advancedMs, command.createdMs, command.control?.revision ?? 0)
      if (parts.wall() < changedMs + answerMs + stallMs) return []
      const isHeld = cause === 'majority' || roomOf(command, standing) <= 0
      return isHeld && stored.counts(parts).states.waiting > 0 ? [{ command, cause }] : []
    })
  }

  opened(stored: StoredCommand): void {
    if (isBounded(stored.header!) || stored.header!.answerWithinSeconds !== undefined) this.#watched.add(stored)
  }

  /** @returns whether there was work */
  step(nowMs: number): boolean {
    if (this.#round === undefined && (this.#watched.size === 0 || nowMs < this.#roundMs + roundPauseMs)) return false
    this.#roundMs = nowMs
    this.#round ??= this.#failSilent()
    if (this.#round.next().done) this.#round = undefined
    return true
  }

  *#failSilent(): Steps<void> {
    const parts = this.#parts
    // The smaller side of a network split sees few answers, and must not stop a good roll-out.
    const decides = parts.leads() && parts.hasMajority()
    for (const stored of this.#watched) {
      const command = stored.header!
      if (!stored.isInUse || parts.wall() >= command.expiresMs) this.#watched.delete(stored)
      const latestMs = parts.wall() - (command.answerWithinSeconds ?? defaultAnswerSeconds) * 1000
      if (stored.phase !== 'open' || latestMs < Math.max(parts.startedMs, command.createdMs)) continue
      if (isBounded(command) ? stored.standing(parts).inProgress === 0 : !decides) continue
      for (const chunk of stored.chunks) {
        for (let offset = 0; offset < chunk.size; offset++) {
          const outcome = chunk.outcomeAt(offset)
          const progress = isReached(outcome) ? deriveProgress(outcome, command, parts) : undefined
          if (progress?.result !== 'open' || progress.atMs > latestMs) continue
          const recipient = { command, index: chunk.number * chunkSize + offset }
          // The device behind a gateway may be asleep, so its silence holds a rollout back, and does not stop it.
          const mayBeAsleep = isBounded(command) && progress.reason === 'gateway-acknowledged'
          // A reservation must not become `sent`, because a repeat needs no turn.
          if (mayBeAsleep || isReserved(outcome) || command.answerWithinSeconds === undefined) {
            if (progress.reason !== 'no-acknowledgement') (stored.overdue ??= new Set()).add(recipient.index)
          } else if (!decides) continue
          else if (isDelivered(progress)) parts.advance(recipient, progress.state, 'no-answer')
          // Without PUBACK, the device may sleep with its connection open, and must get the command at its wake. But a device that the
          // command has broken looks the same, so this reason holds the roll-out back: see `isSuspended`.
          else if (isBounded(command)) parts.advance(recipient, 'sent', 'no-acknowledgement')
        }
        yield
      }
    }
  }
}
