import type { ByteStream } from '../base/host.ts'
import type { Allowance } from '../base/message/allowance.ts'
import { defaultListenerRules, type ListenerRules } from './listener-rules.ts'
import type { SendBuffer } from './send-buffer.ts'
import type { TenantTopicPrefix } from './tenant-topic-prefix.ts'

//  opened ── beginLogIn ──▶ connecting ── accepted ──▶ connected
//     └─────────────────────────┴──────── finish ──────────┴──────▶ closed
type ConnectionState = 'opened' | 'connecting' | 'connected' | 'closed'

/**
 * What the connections of all protocols share: the fields that the broker sets, the start of the log-in, and the order of closing.
 * MQTT's `Connection` extends it directly, and other protocols through `StreamClient`. Each field here takes memory in every MQTT
 * connection, and so would a `#method`.
 */
export abstract class ConnectionBase<S> {
  /** Only the connection itself changes its state. */
  state: ConnectionState = 'opened'
  session: S | undefined = undefined
  /** The client id, for logs; empty before the log-in. */
  clientId = ''
  username: string | undefined = undefined
  isIdentified = false
  authenticationMethod: string | undefined = undefined
  /** Durability of the messages that arrive on the connection's listener. */
  durability: 'replicated' | 'fsync' | 'os' | 'memory' = 'fsync'
  listener: ListenerRules = defaultListenerRules
  /** Undefined: no rate limit. */
  allowance: Allowance | undefined = undefined
  /** Prefix of all topics of the client's tenant. Set after authentication; undefined when the client has no tenant. */
  topicPrefix: TenantTopicPrefix | undefined = undefined
  /** Called when the stream ends while the connection is held, so that the broker need not finish what it waits for. */
  endedWhileHeld: (() => void) | undefined = undefined
  /** Acknowledgements to this client that wait for the store. */
  heldAcks = 0
  /** The number of `heldAcks` that wait for a sync of the disk. */
  heldSyncs = 0
  abstract readonly output: SendBuffer

  get remote(): string {
    return this.output.stream.remote
  }

  get transport(): ByteStream {
    return this.output.stream
  }

  /** Closes the connection without sending what is waiting, for a client that does not read. */
  destroy(): void {
    this.output.stream.destroy()
  }

  /** The client has begun its log-in, which ends the limits and the timeout for pending connections. */
  protected beginLogIn(): void {
    this.state = 'connecting'
    this.output.stream.identified?.()
  }

  /** Closes the connection once, after what waits is sent. @param error undefined: the client has left in an orderly way */
  protected finish(error: Error | undefined): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.discardInput()
    this.output.end()
    this.reportClosed(error)
  }

  /** Frees the memory that counts in `SendTurn.input`. */
  protected abstract discardInput(): void

  /** Tells the broker that the connection has ended. */
  protected abstract reportClosed(error: Error | undefined): void
}
