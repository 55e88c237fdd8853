import type { Recipient } from '../command.ts'
import type { DeliveryParts } from './delivery.ts'
import type { Answer } from './questions.ts'

/** The pause stays well below `answerWithinSeconds`, so that a report is recorded before the device would fail. */
const pause = { maxMs: 5000, msPerAnswerSecond: 250 } as const

/** Records at most one progress report of a device in each pause. Of the reports within a pause, the latest follows at its end. */
export class ProgressReports {
  readonly #parts: DeliveryParts
  readonly #paused = new Map<string, { readonly recipient: Recipient; readonly untilMs: number; latest?: Answer }>()

  constructor(parts: DeliveryParts) {
    this.#parts = parts
  }

  add(recipient: Recipient, report: Answer): void {
    const { id, answerWithinSeconds = Infinity } = recipient.command
    const key = `${id} ${recipient.index}`
    const paused = this.#paused.get(key)
    if (paused) return void (paused.latest = report)
    const pauseMs = Math.min(pause.maxMs, answerWithinSeconds * pause.msPerAnswerSecond)
    this.#paused.set(key, { recipient, untilMs: this.#parts.clock.now() + pauseMs })
    this.#parts.commands.reported(recipient, report.payload, report.reason)
  }

  /** Ends the pauses that are over at this time. */
  flush(nowMs: number): void {
    for (const [key, { recipient, untilMs, latest }] of this.#paused)
      if (untilMs <= nowMs && this.#paused.delete(key) && latest) this.add(recipient, latest)
  }
}
