import type { AmqpChannel } from './channel.ts'
import type { AmqpConnection } from './connection.ts'
import type { QueueModel } from './model/model.ts'
import type { Method } from './wire/method.ts'

/** What the handlers of methods use. */
export type AmqpContext = QueueModel

/** Serves one method on an open channel. An `AmqpError` that it throws closes the channel or the connection. */
export interface Handler {
  readonly method: Method
  readonly handle: (fields: never, channel: AmqpChannel) => void
}

export function handler<Fields>(
  method: Method<Fields>,
  handle: (fields: Fields, channel: AmqpChannel) => void,
): Handler {
  return { method, handle }
}

/** A group of methods. */
export interface AmqpService {
  readonly handlers: readonly Handler[]
  /** Called after the channels of the connection have closed. */
  closed?(client: AmqpConnection): void
  tick?(nowMs: number): void
}
