import { Connection, type SASLCustomAuthenticator, saslPlain, saslScramSha, TimeoutError } from '@platformatic/kafka'
import type { Clock } from '../../host.ts'
import { trustingContext } from '../../platform/tls/trust.ts'
import { saslAuthenticateV1 } from './requests.ts'

export interface Address {
  readonly host: string
  readonly port: number
}

export interface ConnectionSettings {
  readonly clientId: string
  readonly isTls: boolean
  readonly ca: string | undefined
  readonly sasl:
    | {
        readonly mechanism: 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512'
        readonly username: string
        readonly password: string
      }
    | undefined
  readonly timeoutMs: number
}

interface Link {
  readonly connection: Connection
  readonly ready: Promise<void> | void
  /** Shortly before its log-in expires (KIP-368). */
  replaceAtMs: number
}

export function nameOf({ host, port }: Address): string {
  return `${host}:${port}`
}

/**
 * One connection for each broker, for one request at a time. It is replaced before its log-in expires, because the library sends
 * requests during a new log-in.
 */
export class BrokerConnections {
  readonly #settings: ConnectionSettings
  readonly #clock: Clock
  readonly #current = new Map<string, Link>()
  #isClosed = false

  constructor(settings: ConnectionSettings, clock: Clock) {
    this.#settings = settings
    this.#clock = clock
  }

  async use<Answer>(broker: Address, request: (connection: Connection) => Promise<Answer>): Promise<Answer> {
    if (this.#isClosed) throw new Error('the output was closed')
    const name = nameOf(broker)
    let link = this.#current.get(name)
    if (link === undefined || link.connection.socket.destroyed || this.#clock.now() >= link.replaceAtMs) {
      this.disconnect(broker)
      this.#current.set(name, (link = this.#connect(broker)))
    }
    try {
      await link.ready
      return await request(link.connection)
    } catch (error) {
      // The library cannot read on after a late answer.
      if (error instanceof TimeoutError) end(link)
      throw error
    }
  }

  disconnect(broker: Address): void {
    const link = this.#current.get(nameOf(broker))
    if (link !== undefined) end(link)
  }

  close(): void {
    this.#isClosed = true
    this.#current.forEach(end)
  }

  #connect(broker: Address): Link {
    const { clientId, isTls, ca, sasl, timeoutMs } = this.#settings
    const authenticate = authenticator((lifetimeMs) => (link.replaceAtMs = this.#clock.now() + 0.8 * lifetimeMs))
    const connection = new Connection(clientId, {
      connectTimeout: timeoutMs,
      requestTimeout: timeoutMs,
      ...(isTls && {
        tls: ca ? { ca } : { secureContext: trustingContext({}) },
        // A server name must not be an IP address (RFC 6066).
        tlsServerName: !/^[\d.]+$|:/.test(broker.host),
      }),
      ...(sasl && { sasl: { ...sasl, authenticate } }),
    })
    // The open requests report the error.
    connection.on('error', () => connection.socket.destroy())
    const link: Link = {
      connection,
      ready: connection.connect(broker.host, broker.port),
      replaceAtMs: Infinity,
    }
    closeOnThrow(connection.socket)
    connection.socket.once('close', () => {
      if (this.#current.get(nameOf(broker)) === link) this.#current.delete(nameOf(broker))
    })
    return link
  }
}

/** Hides the lifetime of the session from the library, so that it never logs in again. */
function authenticator(onLifetime: (ms: number) => void): SASLCustomAuthenticator {
  return (mechanism, connection, _api, username, password, _token, callback) => {
    const done: typeof callback = (error, answer) => {
      if (error || !answer) return callback(error)
      if (answer.sessionLifetimeMs > 0n) onLifetime(Number(answer.sessionLifetimeMs))
      callback(null, { ...answer, sessionLifetimeMs: 0n })
    }
    if (mechanism === 'PLAIN') return saslPlain.authenticate(saslAuthenticateV1, connection, username!, password!, done)
    const hash = mechanism === 'SCRAM-SHA-256' ? 'SHA-256' : 'SHA-512'
    saslScramSha.authenticate(
      saslAuthenticateV1,
      connection,
      hash,
      username!,
      password!,
      saslScramSha.defaultCrypto,
      done,
    )
  }
}

function end({ connection }: Link): void {
  connection.close(() => {})
  // `close` waits for unsent bytes.
  connection.socket.destroy()
}

/** The library throws in its listener for data if a frame is too short, as from a server that is not Kafka. */
function closeOnThrow(socket: Connection['socket']): void {
  const emit = socket.emit.bind(socket)
  socket.emit = (event: string, ...values: unknown[]): boolean => {
    try {
      return emit(event, ...values)
    } catch (error) {
      socket.destroy(error as Error)
      return true
    }
  }
}
