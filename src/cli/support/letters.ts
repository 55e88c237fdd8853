import type { WaitingLetters } from '../../admin/api/stored-messages.ts'
import { type Io, note } from './io.ts'
import { type Column, numbers } from './output.ts'

/** The dead letters of a queue, a stream or an output that wait now. */
export const lettersColumn: Column<WaitingLetters> = numbers('DEAD LETTERS', ({ waitingLetters }) => waitingLetters)

/** Says so if the counts are too low. All rows of an answer lack the same nodes. */
export function noteUncounted(rows: readonly WaitingLetters[], io: Io): void {
  for (const node of rows[0]?.uncountedNodes ?? []) note(io, `the dead letters on node ${node} are not counted`)
}
