import { anonymous } from '../../base/quotas/quotas.ts'
import { parseSenderNote } from '../../store/older-formats/sender-note.ts'
import type { LetterDetails } from '../letter-message.ts'

/**
 * Reads what formats before 10 store with a dead letter: nothing, `OWNER`, or `NUL SECONDS NUL OWNER [NUL SENDER NOTE]`.
 * The sender note is that of the message that an output has rejected.
 */
export function parseLetterNote(note: string = anonymous): LetterDetails {
  const [, seconds, owner = note, ...sender] = note.split('\0')
  return {
    owner,
    seconds: seconds === undefined ? undefined : Number(seconds),
    origin: parseSenderNote(sender.join('\0')),
  }
}
