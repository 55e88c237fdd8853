// A stream can have more partitions than PostgreSQL allows connections. So their sinks take turns on a few, one call at a time. A sink
// stays with one connection, which keeps its calls in order.

import type { Clock } from '../../base/host.ts'
import { type PostgresAccess, PostgresPrimary, type PrimaryConnection } from '../../base/platform/postgres/primary.ts'
import type { PostgresUrl } from '../../base/platform/postgres/url.ts'
import { serial } from '../../base/util/steps.ts'
import { isOverConnectionLimit } from './failures.ts'

/** After the database has refused a connection, sinks share the remaining ones. It is longer than their delay before an attempt. */
const limitedMs = 300_000

/** One sink's use of a connection. A call must leave no transaction open, unless it fails. */
export interface PooledConnection extends Pick<PrimaryConnection, 'run'> {
  readonly url: PostgresUrl
  /** Waiting calls fail. A running one may still commit, as it may when its connection is closed. */
  release(): void
}

export class PostgresPool {
  readonly #access: PostgresAccess
  readonly #clock: Clock
  readonly #size: number
  #connections: SharedConnection[] = []
  #limitedUntilMs = -Infinity

  constructor(access: PostgresAccess, clock: Clock, size: number) {
    this.#access = access
    this.#clock = clock
    this.#size = size
  }

  /** @param ended called when the connection ends, unless the call of another sink has caused that @throws PostgresUrlError */
  acquire(ended: () => void): PooledConnection {
    this.#connections = this.#connections.filter(({ users }) => users.size > 0)
    const usable = this.#connections.filter(({ isRefused }) => !isRefused)
    const size = this.#clock.now() < this.#limitedUntilMs ? 1 : this.#size
    if (usable.length >= size) return usable.reduce((a, b) => (b.users.size < a.users.size ? b : a)).join({ ended })
    const added = new SharedConnection(this.#access, this.#clock, this.#refused)
    this.#connections.push(added)
    return added.join({ ended })
  }

  /** The users of a refused connection fail, and then acquire another one. */
  readonly #refused = (): void => {
    this.#limitedUntilMs = this.#clock.now() + limitedMs
  }
}

interface PoolUser {
  ended(): void
}

/** A connection that closes for good with its last user. */
class SharedConnection {
  readonly users = new Set<PoolUser>()
  /** The last attempt has met the database's limit. Another user's attempt can succeed, and then take the only free place. */
  isRefused = false
  readonly #primary: PostgresPrimary
  readonly #connection: PrimaryConnection
  readonly #refused: () => void
  readonly #inSequence = serial()
  /** The state of the latest socket. After a failed call, the other users connect again with their next one. */
  #socket: { closedBy?: PoolUser } = {}

  constructor(access: PostgresAccess, clock: Clock, refused: () => void) {
    this.#refused = refused
    this.#primary = new PostgresPrimary(access, clock, ({ client }) => {
      this.isRefused = false
      this.#socket = {}
      const socket = this.#socket
      client.once('end', () => {
        for (const user of socket.closedBy ? [socket.closedBy] : [...this.users]) user.ended()
      })
      return Promise.resolve()
    })
    this.#connection = this.#primary.connection()
  }

  join(user: PoolUser): PooledConnection {
    this.users.add(user)
    return {
      url: this.#primary.url,
      run: (work, limitMs) => this.#inTurn(user, () => this.#connection.run(work, limitMs)),
      release: () => {
        this.users.delete(user)
        if (this.users.size === 0) void this.#primary.close()
      },
    }
  }

  #inTurn<T>(user: PoolUser, call: () => Promise<T>): Promise<T> {
    return this.#inSequence(() => {
      if (!this.users.has(user)) throw new Error('the connection to the database is closed')
      return call().catch((error: unknown) => {
        this.#socket.closedBy ??= user
        if (isOverConnectionLimit(error)) {
          this.isRefused = true
          this.#refused()
        }
        throw error
      })
    })
  }
}
