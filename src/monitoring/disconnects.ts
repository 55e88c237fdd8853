/** Why and when a connection of a client has ended. */
export interface Disconnect {
  readonly atMs: number
  /** Address and port of the client. */
  readonly remote: string
  readonly reason: string
}

/** Disconnects that are kept for each client. */
const maxEach = 5
const maxClients = 10_000
/** Limit for all client ids together, because one may have 64 KiB. */
const maxCharacters = 4_000_000

/**
 * The last disconnects of the clients that have disconnected most recently. A client that stays connected takes no
 * memory.
 */
export class DisconnectHistory {
  /** By session key, the least recent client first. */
  readonly #clients = new Map<string, readonly Disconnect[]>()
  #characters = 0
  /** Kept between removals, because a new iterator of a `Map` first has to skip all deleted entries. */
  #oldest: Iterator<string> | undefined = undefined

  add(key: string, disconnect: Disconnect): void {
    const known = this.#clients.get(key)
    if (known) this.#clients.delete(key)
    else this.#characters += key.length
    this.#clients.set(key, [disconnect, ...(known ?? []).slice(0, maxEach - 1)])
    // An iterator that does not move keeps all earlier tables of the map in memory.
    if (known) this.#oldest = undefined
    else this.#forgetOldest()
  }

  /** The latest first. */
  of(key: string): readonly Disconnect[] {
    return this.#clients.get(key) ?? []
  }

  #forgetOldest(): void {
    while (this.#clients.size > maxClients || this.#characters > maxCharacters) {
      const key = (this.#oldest ??= this.#clients.keys()).next().value as string
      this.#clients.delete(key)
      this.#characters -= key.length
    }
  }
}
