import type { IdEntry, IdSource } from '../../base/util/id-windows.ts'
import { nameOf } from '../devices/keys.ts'
import type { Progress, RecipientName } from './command.ts'
import { chunkSize, type Circumstances, deriveProgress } from './outcomes.ts'
import type { StoredCommand } from './stored-command.ts'

/** The recipients of a command by their index, for pages that should not visit all of them. */
export class Recipients implements IdSource<number> {
  readonly size: number
  readonly #stored: StoredCommand
  readonly #circumstances: Circumstances

  /** @param stored must be in use */
  constructor(stored: StoredCommand, circumstances: Circumstances) {
    this.size = stored.header!.size
    this.#stored = stored
    this.#circumstances = circumstances
  }

  *entries(): Iterable<IdEntry<number>> {
    for (const { number, names } of this.#stored.chunks)
      yield* names.all().map(({ key }, offset) => ({ id: nameOf(key).id, key: number * chunkSize + offset }))
  }

  /** @param isCounted must not depend on the time of the progress */
  count(isCounted: (progress: Progress) => boolean): number {
    let total = 0
    for (const [outcome, count] of this.#stored.tally) if (isCounted(this.#progressOf(outcome))) total += count
    return total
  }

  /** Undefined: the command has been removed. */
  at(index: number): { name: RecipientName; progress: Progress; index: number } | undefined {
    const chunk = this.#stored.chunkOf(index)
    const offset = index % chunkSize
    return chunk && { name: chunk.names.at(offset).name, progress: this.#progressOf(chunk.outcomeAt(offset)), index }
  }

  #progressOf(outcome: string): Progress {
    return deriveProgress(outcome, this.#stored.header!, this.#circumstances)
  }
}
