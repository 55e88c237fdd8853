/** Connections beyond the limit, whose request is yet to show whether it is a health check. */
export const spareConnections = 64

/**
 * Divides the connections of an HTTP server, so that a new one always gets in.
 *
 *   accepted ─▶ unserved ── `serve` ─▶ served ── `finished` ─▶ idle ── `requested` ─▶ unserved
 *
 * Only served connections count against the limit. When all together also exceed the spare ones, the oldest idle one is closed, or
 * else the oldest unserved one. Health checks and rejected requests stay unserved.
 */
export class HttpConnections<Socket> {
  readonly #limit: () => number
  readonly #evict: (socket: Socket) => void
  readonly #idle = new Set<Socket>()
  readonly #unserved = new Set<Socket>()
  /** With the number of unfinished requests, because a client may pipeline them. */
  readonly #served = new Map<Socket, number>()

  /** @param evict closes a socket at once */
  constructor(limit: () => number, evict: (socket: Socket) => void) {
    this.#limit = limit
    this.#evict = evict
  }

  get size(): number {
    return this.#idle.size + this.#unserved.size + this.#served.size
  }

  /** Whether a connection should end with its response. A client would not know that an idle one is about to be evicted. */
  get isCrowded(): boolean {
    return this.size > this.#limit()
  }

  accepted(socket: Socket): void {
    const [oldest] = this.#idle.size > 0 ? this.#idle : this.#unserved
    if (oldest !== undefined && this.size >= this.#limit() + spareConnections) {
      this.closed(oldest)
      this.#evict(oldest)
    }
    this.#unserved.add(socket)
  }

  /** The head of a request has arrived. */
  requested(socket: Socket): void {
    if (this.#idle.delete(socket) || this.#unserved.delete(socket)) this.#unserved.add(socket)
  }

  /** @returns false if the limit is reached; otherwise call `finished` after the response */
  serve(socket: Socket): boolean {
    const requests = this.#served.get(socket)
    if (requests === undefined && (this.#served.size >= this.#limit() || !this.#unserved.delete(socket))) return false
    this.#served.set(socket, (requests ?? 0) + 1)
    return true
  }

  finished(socket: Socket): void {
    const requests = this.#served.get(socket) ?? 0
    if (requests > 1) this.#served.set(socket, requests - 1)
    else if (this.#served.delete(socket)) this.#idle.add(socket)
  }

  closed(socket: Socket): void {
    this.#idle.delete(socket)
    this.#unserved.delete(socket)
    this.#served.delete(socket)
  }
}
