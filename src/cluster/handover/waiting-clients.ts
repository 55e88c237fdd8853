import { refusedTimeout, type WaitingClient } from './context.ts'

/**
 * Clients whose session cannot be requested now. A client id is in at most one of two lists, each in the order of arrival:
 *
 *   retries   something else must happen first: each tick tries them again
 *   queue     all imports are in use. When a node fails, this holds thousands of clients, so only the first ones are tried
 */
export class WaitingClients {
  readonly #retries = new Map<string, WaitingClient>()
  readonly #queue = new Map<string, WaitingClient>()
  /** Stays at the first client of the queue. A new iterator would skip all deleted entries again. */
  #front = this.#queue.values()

  get(clientId: string): WaitingClient | undefined {
    return this.#retries.get(clientId) ?? this.#queue.get(clientId)
  }

  delete(clientId: string): void {
    this.#retries.delete(clientId)
    this.#queue.delete(clientId)
  }

  retryLater(waiting: WaitingClient, nowMs: number): void {
    if (nowMs < waiting.deadlineMs) this.#retries.set(waiting.request.clientId, waiting)
    else waiting.decide(refusedTimeout)
  }

  enqueue(waiting: WaitingClient): void {
    // An iterator that has reached the end stays there.
    if (this.#queue.size === 0) this.#front = this.#queue.values()
    this.#queue.set(waiting.request.clientId, waiting)
  }

  dequeue(): WaitingClient | undefined {
    const { value: first } = this.#front.next()
    if (first) this.#queue.delete(first.request.clientId)
    return first
  }

  takeRetries(): WaitingClient[] {
    const retries = [...this.#retries.values()]
    this.#retries.clear()
    return retries
  }

  /** Refuses the clients in the queue whose time is over. */
  expire(nowMs: number): void {
    for (const waiting of this.#queue.values()) {
      if (nowMs < waiting.deadlineMs) continue
      this.#queue.delete(waiting.request.clientId)
      waiting.decide(refusedTimeout)
    }
  }
}
