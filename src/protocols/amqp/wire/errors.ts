import { MqttError, Reason } from '../../../base/message/reason.ts'

/** The reply codes of AMQP 0-9-1: whether each one closes the whole connection, and how the broker counts and logs it. */
const replyCodes = {
  noRoute: [312, 'channel', Reason.topicNameInvalid],
  connectionForced: [320, 'connection', Reason.administrativeAction],
  accessRefused: [403, 'channel', Reason.notAuthorized],
  notFound: [404, 'channel', Reason.topicNameInvalid],
  resourceLocked: [405, 'channel', Reason.notAuthorized],
  preconditionFailed: [406, 'channel', Reason.implementationError],
  frameError: [501, 'connection', Reason.malformedPacket],
  syntaxError: [502, 'connection', Reason.malformedPacket],
  commandInvalid: [503, 'connection', Reason.protocolError],
  channelError: [504, 'connection', Reason.protocolError],
  unexpectedFrame: [505, 'connection', Reason.protocolError],
  resourceError: [506, 'connection', Reason.quotaExceeded],
  notAllowed: [530, 'connection', Reason.notAuthorized],
  notImplemented: [540, 'connection', Reason.implementationError],
  internalError: [541, 'connection', Reason.unspecifiedError],
} as const

export type ReplyName = keyof typeof replyCodes

/** A refusal that closes a channel or a connection. */
export class AmqpError extends MqttError {
  readonly replyCode: number
  /** As RabbitMQ writes it, such as `NOT_FOUND - no queue 'jobs'`. Some clients search this text. */
  readonly replyText: string
  readonly closesConnection: boolean

  constructor(name: ReplyName, why: string, remedy?: string) {
    const [code, scope, reason] = replyCodes[name]
    super(reason, 'godwit', why, remedy === undefined ? undefined : { remedy })
    this.replyCode = code
    this.replyText = `${name.replace(/[A-Z]/g, '_$&').toUpperCase()} - ${why}`
    this.closesConnection = scope === 'connection'
  }
}

/** Gets the result of a request, exactly once, and perhaps before the request returns. */
export type Answer<Result> = (result: Result | AmqpError) => void

export function invalid(why: string): AmqpError {
  return new AmqpError('preconditionFailed', why)
}
