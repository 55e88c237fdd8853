import type { Broker } from '../broker/broker.ts'
import type { AmqpChannel } from './channel.ts'
import type { AmqpConnection } from './connection.ts'
import type { Exchanges } from './model/exchanges.ts'
import type { Queues } from './model/queues.ts'
import type { BlockedPublishers } from './publish/blocked-publishers.ts'
import type { Method } from './wire/method.ts'

/** What the handlers of methods use. */
export interface AmqpContext {
  readonly broker: Broker
  readonly queues: Queues
  readonly exchanges: Exchanges
  readonly blocked: BlockedPublishers
}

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
  closed?(peer: AmqpConnection): void
  tick?(nowMs: number): void
}
