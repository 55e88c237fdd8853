import type { Blocked, Retry, SendResult } from '../sink.ts'

/** An error of the library or of a socket. */
interface Cause extends Error {
  readonly code?: string
  /** Kafka's name of the error. */
  readonly apiId?: string
  readonly canRetry?: boolean
  readonly errors?: readonly unknown[]
}

const contentErrors = new Set(['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE', 'INVALID_RECORD', 'INVALID_TIMESTAMP'])

export function connectionFailure(error: unknown): Retry | Blocked {
  const causes = causesOf(error)
  const texts = causes
    .filter(({ errors }) => errors === undefined)
    .map(({ apiId, message }) => (apiId ? `${apiId}: ${message}` : message))
  const why = [...new Set(texts)].join(' ').slice(0, 500)
  return causes.some(needsOperator) ? { type: 'blocked', why } : { type: 'retry', why, isBroken: true }
}

export function sendFailure(error: unknown): SendResult {
  const failure = connectionFailure(error)
  const isContent = causesOf(error).some(({ apiId = '' }) => contentErrors.has(apiId))
  return isContent ? { type: 'rejected', why: failure.why } : failure
}

function needsOperator({ apiId, canRetry, code = '' }: Cause): boolean {
  if (apiId !== undefined) return apiId === 'UNKNOWN_TOPIC_OR_PARTITION' || canRetry === false
  return /AUTHENTICATION|CERT|SIGNATURE/.test(code)
}

function causesOf(error: unknown): Cause[] {
  if (!(error instanceof Error)) return []
  return [error, ...[error.cause, ...((error as Cause).errors ?? [])].flatMap(causesOf)]
}
