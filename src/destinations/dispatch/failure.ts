import { asPropertyText } from '../../base/message/text.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { LetterCause } from '../letter-message.ts'
import type { Member } from './member.ts'

/** Why a message is removed without an acknowledgement. */
export type DiscardReason = 'expired' | 'too-many-attempts' | 'not-allowed' | 'too-large' | 'rejected'

/** The last attempt of a message that has failed too often. */
export interface LastFailure extends LetterCause {
  readonly why: DiscardReason
}

/** The errors of attempts for which the worker has sent no text. */
export const failureTexts = {
  refused: 'the worker has refused the job',
  rejected: 'the worker has rejected the job',
  overdue: 'the worker did not respond before the deadline (ackSeconds)',
  disconnected: "the worker's connection was lost before it responded",
  'not-allowed': "the worker is not authorized to receive the job's topic",
  'too-large': "the job exceeds the worker's maximum packet size",
} as const

/** The error of an attempt that the worker has answered with a reason code of 0x80 or higher. */
export function refusalText(reason: number, reasonString = ''): string {
  return asPropertyText(reasonString).trim() || `${failureTexts.refused} with 0x${reason.toString(16)}`
}

export function lastFailure({ request }: Member, detail: string, why: DiscardReason): LastFailure {
  return { why, worker: clientIdOf(request.client), detail }
}
