import type { Blocked, Retry, SendResult } from '../sink.ts'

/** An error of the library or of a socket. */
interface Cause extends Error {
  readonly code?: string
  /** Kafka's name of the error. */
  readonly apiId?: string
  readonly canRetry?: boolean
  readonly errors?: readonly unknown[]
}

const sizeErrors = ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE']
const contentErrors = [...sizeErrors, 'INVALID_RECORD', 'INVALID_TIMESTAMP']
export const sequenceErrors = ['UNKNOWN_PRODUCER_ID', 'OUT_OF_ORDER_SEQUENCE_NUMBER', 'INVALID_PRODUCER_EPOCH']

/** A working broker has closed the connection, which is its only answer to a request above its limit. */
export class DroppedRequest extends Error {
  readonly isTooLarge: boolean

  constructor(bytes: number, isTooLarge: boolean) {
    const verb = isTooLarge ? 'is' : 'may be'
    super(`the broker has closed the connection at a request with ${bytes} bytes, which ${verb} above its limit`)
    this.isTooLarge = isTooLarge
  }
}

export function hasError(error: unknown, names: readonly string[]): boolean {
  return causesOf(error).some(({ apiId = '' }) => names.includes(apiId))
}

export function mayBeTooLarge(error: unknown): boolean {
  return error instanceof DroppedRequest || hasError(error, sizeErrors)
}

function connectionFailure(error: unknown): Retry | Blocked {
  const causes = causesOf(error)
  const texts = causes
    .filter(({ errors }) => errors === undefined)
    .map(({ apiId, message }) => (apiId ? `${apiId}: ${message}` : message))
  const why = [...new Set(texts)].join(' ').slice(0, 500)
  return causes.some(needsOperator) ? { type: 'blocked', why } : { type: 'retry', why, isBroken: true }
}

/** A server gives no reason when it closes the connection of a client that lacks TLS or a log-in. */
export function openFailure(error: unknown): Retry | Blocked {
  const failure = connectionFailure(error)
  if (!/Connection closed|ECONNRESET/.test(failure.why)) return failure
  return { ...failure, why: `${failure.why} (check the port, and whether the server needs kafkas:// or a username)` }
}

export function sendFailure(error: unknown): SendResult {
  const failure = connectionFailure(error)
  const isBad = error instanceof DroppedRequest ? error.isTooLarge : hasError(error, contentErrors)
  return isBad ? { type: 'rejected', why: failure.why } : failure
}

function needsOperator({ apiId, canRetry, code = '' }: Cause): boolean {
  if (apiId !== undefined)
    return apiId === 'UNKNOWN_TOPIC_OR_PARTITION' || (canRetry === false && !sequenceErrors.includes(apiId))
  return /AUTHENTICATION|CERT|SIGNATURE/.test(code)
}

function causesOf(error: unknown): Cause[] {
  if (!(error instanceof Error)) return []
  return [error, ...[error.cause, ...((error as Cause).errors ?? [])].flatMap(causesOf)]
}
