import { ErrorCode } from '../../protocols/kafka/wire/errors.ts'
import { MqttError } from '../../base/message/reason.ts'
import type { Blocked, Retry, SendResult } from '../sink.ts'

const sizeErrors = [ErrorCode.messageTooLarge, ErrorCode.recordListTooLarge]
const contentErrors = [...sizeErrors, ErrorCode.invalidRecord, ErrorCode.invalidTimestamp]
/** The output gets these codes, but the listener never sends them. */
const producerCodes = { invalidProducerIdMapping: 49, producerFenced: 90 }
/** The server does not know the producer, or expects other numbers from it. */
export const sequenceErrors = [
  ...Object.values(producerCodes),
  ErrorCode.unknownProducerId,
  ErrorCode.outOfOrderSequenceNumber,
  ErrorCode.invalidProducerEpoch,
]
/** With these, a server may refuse a batch because it has a producer id. */
export const idempotenceErrors = [
  ...sequenceErrors,
  ErrorCode.unknownServerError,
  ErrorCode.clusterAuthorizationFailed,
  ErrorCode.unsupportedVersion,
  ErrorCode.invalidRequest,
  ErrorCode.unsupportedForMessageFormat,
]
/** Only an operator can remove their cause. */
const setupErrors = [
  ErrorCode.unknownServerError,
  ErrorCode.invalidTopic,
  ErrorCode.invalidRequiredAcks,
  ErrorCode.topicAuthorizationFailed,
  ErrorCode.clusterAuthorizationFailed,
  ErrorCode.unsupportedSaslMechanism,
  ErrorCode.illegalSaslState,
  ErrorCode.unsupportedVersion,
  ErrorCode.invalidPartitions,
  ErrorCode.invalidReplicationFactor,
  ErrorCode.invalidConfig,
  ErrorCode.invalidRequest,
  ErrorCode.unsupportedForMessageFormat,
  ErrorCode.policyViolation,
  ErrorCode.saslAuthenticationFailed,
  ErrorCode.unsupportedCompressionType,
]

const maxReasonChars = 500

/** By the code of a socket's error. Without a client certificate, older versions of Java send the alert `bad_certificate`. */
const tlsAdvice: readonly (readonly [RegExp, string])[] = [
  [
    /^CERT_(NOT_YET_VALID|HAS_EXPIRED)$/,
    "check this machine's clock and the validity dates of the server's certificate",
  ],
  [
    /ALERT_(CERTIFICATE_REQUIRED|BAD_CERTIFICATE)$/,
    'the server requires a client certificate, which the output cannot send: use a port with SASL',
  ],
  [/ALERT_HANDSHAKE_FAILURE$/, 'the server may require a client certificate, which the output cannot send'],
]
const timestampAdvice =
  "check the clocks of this machine and of Kafka, and the topic's message.timestamp.after.max.ms and " +
  'message.timestamp.before.max.ms'

/** An error code in an answer. The message is Kafka's name for it. */
export class KafkaError extends Error {
  readonly errorCode: number
  /** It can be a text of the server, which can quote a record. */
  readonly detail: string | null

  constructor(errorCode: number, detail: string | null = null) {
    const name = Object.entries({ ...ErrorCode, ...producerCodes }).find(([, code]) => code === errorCode)?.[0]
    super(name?.replace(/[A-Z]/g, '_$&').toUpperCase() ?? `Kafka's error ${errorCode}`)
    this.errorCode = errorCode
    this.detail = detail
  }
}

/** The output and the server do not fit together. */
export class SetupError extends Error {}

/** The server has ended a connection without a reason, or has sent bytes that are no answer. */
export class LostConnection extends Error {}

/** A working broker has closed the connection, which is its only answer to a request above its limit. */
export class DroppedRequest extends Error {
  readonly isTooLarge: boolean

  constructor(bytes: number, isTooLarge: boolean) {
    const verb = isTooLarge ? 'is' : 'may be'
    super(`the broker closed the connection on a request of ${bytes} bytes, which ${verb} above its limit`)
    this.isTooLarge = isTooLarge
  }
}

export function hasError(error: unknown, codes: readonly number[]): boolean {
  return errorsOf(error).some((each) => each instanceof KafkaError && codes.includes(each.errorCode))
}

export function withIdempotenceAdvice(error: unknown): Error {
  return new AggregateError([
    error,
    new Error('if the server does not support idempotent writes, set idempotent: false'),
  ])
}

/** For a leader to which no connection has ever worked. An error that Kafka has sent shows that the address is right. */
export function withAddressAdvice(error: unknown, leader: string): unknown {
  if (error instanceof KafkaError || error instanceof SetupError) return error
  const advice = `the cluster advertises the address ${leader}: if that broker is running, check its advertised.listeners`
  return new AggregateError([error, new Error(advice)])
}

export function mayBeTooLarge(error: unknown): boolean {
  return error instanceof DroppedRequest || hasError(error, sizeErrors)
}

/** A server gives no reason when it closes the connection of a client that lacks TLS or a log-in. */
export function openFailure(error: unknown): Retry | Blocked {
  const failure = connectionFailure(error)
  const isUnexplained = (each: Error): boolean =>
    adviceOf(each) === undefined && (each instanceof LostConnection || socketCodeOf(each) === 'ECONNRESET')
  if (!errorsOf(error).some(isUnexplained)) return failure
  const advice = 'check the port, and whether the server needs kafkas://, a username or a client certificate'
  return { ...failure, why: `${failure.why} (${advice})` }
}

export function sendFailure(error: unknown): Exclude<SendResult, { type: 'confirmed' }> {
  const failure = connectionFailure(error)
  const isBad = error instanceof DroppedRequest ? error.isTooLarge : hasError(error, contentErrors)
  return isBad ? { type: 'rejected', why: failure.why, summary: failure.summary } : failure
}

function connectionFailure(error: unknown): Retry | Blocked {
  const errors = errorsOf(error)
  const advice = [...new Set(errors.flatMap((each) => adviceOf(each) ?? []))].map((text) => ` (${text})`).join('')
  const join = (texts: string[]): string => [...new Set(texts)].join('; ').slice(0, maxReasonChars) + advice
  const why = join(errors.map(explain))
  const summary = errors.some((each) => each instanceof KafkaError && each.detail)
    ? join(errors.map(({ message }) => message))
    : undefined
  const needsOperator =
    hasError(error, setupErrors) ||
    errors.some((each) => each instanceof SetupError || /CERT|SIGNATURE/.test(socketCodeOf(each)))
  return needsOperator ? { type: 'blocked', why, summary } : { type: 'retry', why, summary, isBroken: true }
}

function adviceOf(error: Error): string | undefined {
  if (hasError(error, [ErrorCode.invalidTimestamp])) return timestampAdvice
  return tlsAdvice.find(([codes]) => codes.test(socketCodeOf(error)))?.[1]
}

function explain(error: Error): string {
  if (error instanceof MqttError) return `the response is malformed: ${error.message}`
  return error instanceof KafkaError && error.detail ? `${error.message}: ${error.detail}` : error.message
}

function socketCodeOf({ cause }: Error): string {
  return (cause as { code?: string } | undefined)?.code ?? ''
}

/** A request for the leaders has an error for each broker that was asked. */
function errorsOf(error: unknown): Error[] {
  if (error instanceof AggregateError) return error.errors.flatMap(errorsOf)
  return error instanceof Error ? [error] : []
}
