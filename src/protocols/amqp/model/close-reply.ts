import { MqttError, Reason, reasonName } from '../../../base/message/reason.ts'
import { ClosedByBroker } from '../../../mqtt/closed-by-broker.ts'
import { AmqpError, type ReplyName } from '../wire/errors.ts'

/** Clients give up after 403, and connect again after 320, which therefore stands for all other reasons. */
const replies = new Map<Reason, ReplyName>([
  [Reason.badUserNameOrPassword, 'accessRefused'],
  [Reason.notAuthorized, 'accessRefused'],
  [Reason.banned, 'accessRefused'],
  [Reason.clientIdNotValid, 'accessRefused'],
  [Reason.malformedPacket, 'syntaxError'],
  [Reason.quotaExceeded, 'resourceError'],
])

/** The code and the text of `connection.close`, for any error that ends a connection. */
export function closeReplyOf(error: Error, isLoggingIn: boolean): AmqpError {
  if (error instanceof AmqpError) return error
  const why = whyClosed(error)
  if (!(error instanceof MqttError || error instanceof ClosedByBroker)) return new AmqpError('internalError', why)
  // RabbitMQ has this code for its limits of connections.
  if (isLoggingIn && error.reason === Reason.quotaExceeded) return new AmqpError('notAllowed', why)
  return new AmqpError(replies.get(error.reason) ?? 'connectionForced', why)
}

export function whyClosed(error: Error): string {
  if (error instanceof MqttError) return error.peerMessage
  if (!(error instanceof ClosedByBroker)) return "internal broker error: see the broker's log"
  return error.why ?? reasonName(error.reason).replace(/[A-Z]/g, ' $&').toLowerCase()
}
