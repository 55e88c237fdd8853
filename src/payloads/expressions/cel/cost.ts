import { RecordError } from '../record.ts'

/** Unlike other errors, `&&`, `||`, `all` and `exists` do not ignore it. */
export class CostError extends RecordError {}

const baseSteps = 100_000
const stepsPerPayloadByte = 8
const maxSteps = 5_000_000
export const charactersPerStep = 8

/** The work that one evaluation may still do. It counts steps instead of time, so each attempt has the same result. */
export class CostBudget {
  #limit = 0
  #used = 0

  reset(payloadBytes: number): void {
    this.#limit = Math.min(maxSteps, baseSteps + payloadBytes * stepsPerPayloadByte)
    this.#used = 0
  }

  /** Call it before the work. @throws CostError */
  spend(steps: number): void {
    this.#used += Math.ceil(steps)
    if (this.#used > this.#limit) throw new CostError(`it needs more than ${this.#limit} steps`)
  }

  /** Pays for one pass over a text or bytes. */
  read(value: unknown): void {
    if (typeof value === 'string' || value instanceof Uint8Array) this.spend(value.length / charactersPerStep)
  }
}
