import { takeoverWaitMs } from '../../store/replica-outage.ts'
import type { NodeId } from '../transport/peers.ts'
import { progressTimeoutMs, refusedOwnerUnreachable, refusedTimeout, type WaitingClient } from './context.ts'

interface AwaitedOwner {
  readonly waiting: WaitingClient
  readonly owner: NodeId
  readonly untilMs: number
}

/**
 * Clients whose session cannot be requested now. A client id is in at most one of three lists, each in the order of arrival:
 *
 *   retries   something else must happen first: each tick tries them again
 *   queue     all imports are in use. When a node fails, this holds thousands of clients, so only the first ones are tried
 *   absent    the node of the session is unreachable. They are tried when it returns, is taken over, or is no longer awaited
 */
export class WaitingClients {
  readonly #retries = new Map<string, WaitingClient>()
  readonly #queue = new Map<string, WaitingClient>()
  readonly #absent = new Map<string, AwaitedOwner>()
  /** Stays at the first client of the queue. A new iterator would skip all deleted entries again. */
  #front = this.#queue.values()
  #dequeuedMs = -Infinity

  get(clientId: string): WaitingClient | undefined {
    return this.#retries.get(clientId) ?? this.#queue.get(clientId) ?? this.#absent.get(clientId)?.waiting
  }

  delete(clientId: string): void {
    this.#retries.delete(clientId)
    this.#queue.delete(clientId)
    this.#absent.delete(clientId)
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

  dequeue(nowMs: number): WaitingClient | undefined {
    const { value: first } = this.#front.next()
    if (first === undefined) return undefined
    this.#queue.delete(first.request.clientId)
    this.#dequeuedMs = nowMs
    first.deadlineMs = nowMs + progressTimeoutMs
    return first
  }

  awaitOwner(waiting: WaitingClient, owner: NodeId, nowMs: number): void {
    this.#absent.set(waiting.request.clientId, { waiting, owner, untilMs: nowMs + takeoverWaitMs })
  }

  /** The clients to try again. They include those whose session's node is no longer awaited. */
  takeRetries(awaited: readonly NodeId[], nowMs: number): WaitingClient[] {
    const retries = [...this.#retries.values()]
    this.#retries.clear()
    for (const [clientId, { waiting, owner }] of this.#absent) {
      const { state, ended } = waiting.request.client
      const hasGivenUp = state === 'closed' || ended === true
      if (!hasGivenUp && awaited.includes(owner)) continue
      this.#absent.delete(clientId)
      waiting.deadlineMs = nowMs + progressTimeoutMs
      // An abandoned CONNECT would later take the session away from the client's next connection.
      if (hasGivenUp) waiting.decide(refusedOwnerUnreachable(owner))
      else retries.push(waiting)
    }
    return retries
  }

  /** Refuses the clients whose time is over. */
  expire(nowMs: number): void {
    for (const [clientId, { waiting, owner, untilMs }] of this.#absent) {
      if (nowMs < untilMs) break
      this.#absent.delete(clientId)
      waiting.decide(refusedOwnerUnreachable(owner))
    }
    // While the queue advances, a refused client would only connect again, and lose its place.
    if (nowMs - this.#dequeuedMs < progressTimeoutMs) return
    for (const waiting of this.#queue.values()) {
      if (nowMs < waiting.deadlineMs) continue
      this.#queue.delete(waiting.request.clientId)
      waiting.decide(refusedTimeout)
    }
  }
}
