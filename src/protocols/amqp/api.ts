import type { AmqpChannel } from './channel.ts'
import type { Method } from './wire/method.ts'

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
