import type { Ledger, MessageLoss } from '../../src/sessions/ledger.ts'

/** The copies that have not reached their recipients for this reason, whether or not they have become dead letters. */
export function missed({ lost, deadLetters }: Ledger, loss: MessageLoss): number {
  return lost[loss] + deadLetters[loss]
}
