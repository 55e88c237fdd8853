import type { Steps } from '../../base/util/steps.ts'
import type { Command } from './command.ts'
import type { Commands } from './commands.ts'
import { isBounded } from './drafts.ts'
import { chunkSize, type Circumstances, deriveProgress, isDelivered, isReached } from './outcomes.ts'
import type { StoredCommand } from './stored-command.ts'

const roundPauseMs = 1000
/** A roll-out stands still if it has been held back for this long, beyond the time for an answer. */
const stallMs = 30_000

/** A roll-out that can send to none of its waiting devices. */
export interface Stall {
  readonly command: Command
  /** False: it is held back by devices that have the command and have not succeeded. */
  readonly lacksMajority: boolean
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
      if (stored.phase !== 'open' || !isBounded(command)) return []
      const answerMs = stored.isSuspended(parts) ? 0 : (command.answerWithinSeconds ?? 0) * 1000
      if (parts.wall() < Math.max(stored.reachedMs, command.createdMs) + answerMs + stallMs) return []
      const lacksMajority = !parts.hasMajority()
      const isHeld = lacksMajority || stored.room(parts) <= 0
      return isHeld && stored.counts(parts).states.waiting > 0 ? [{ command, lacksMajority }] : []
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
      const latestMs = parts.wall() - (command.answerWithinSeconds ?? Infinity) * 1000
      if (!decides || stored.phase !== 'open' || latestMs < parts.startedMs) continue
      for (const chunk of stored.chunks) {
        for (let offset = 0; offset < chunk.size; offset++) {
          const outcome = chunk.outcomeAt(offset)
          const progress = isReached(outcome) ? deriveProgress(outcome, command, parts) : undefined
          if (progress?.result !== 'open' || progress.atMs > latestMs) continue
          const recipient = { command, index: chunk.number * chunkSize + offset }
          if (isDelivered(progress)) parts.advance(recipient, progress.state, 'no-answer')
          // Without PUBACK, the device may sleep with its connection open, and must get the command at its wake. But a device that the
          // command has broken looks the same, so this reason holds the roll-out back: see `StoredCommand.isSuspended`.
          else if (isBounded(command)) parts.advance(recipient, 'sent', 'no-acknowledgement')
        }
        yield
      }
    }
  }
}
