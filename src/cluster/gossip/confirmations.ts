import type { Clock } from '../../base/host.ts'
import type { NodeId } from '../transport/peers.ts'

interface PendingConfirmation {
  readonly nodes: readonly NodeId[]
  readonly version: number
  readonly timeoutMs: number
  untilMs: number
  readonly then: (confirmed: boolean) => void
  readonly isAwaited: ((node: NodeId) => boolean) | undefined
  readonly isDelayed: ((node: NodeId) => boolean) | undefined
}

const maxPending = 100_000
const tickMs = 10

/** Callbacks that wait until some nodes have confirmed a version of our table. */
export class Confirmations {
  /** Number of callbacks that timed out or exceeded the limit. */
  missed = 0
  readonly #clock: Clock
  readonly #hasConfirmed: (node: NodeId, version: number) => boolean
  #pending: PendingConfirmation[] = []
  #stopTicking: (() => void) | undefined

  constructor(clock: Clock, hasConfirmed: (node: NodeId, version: number) => boolean) {
    this.#clock = clock
    this.#hasConfirmed = hasConfirmed
  }

  /** Calls `then` when all nodes have confirmed the version (at once if so), or with false after `timeoutMs`. */
  add(request: Omit<PendingConfirmation, 'untilMs'>): void {
    const { timeoutMs, then } = request
    const pending = { ...request, untilMs: this.#clock.now() + timeoutMs }
    if (this.#isConfirmed(pending)) return then(true)
    if (timeoutMs <= 0 || this.#pending.length >= maxPending) {
      this.missed++
      return then(false)
    }
    this.#pending.push(pending)
    this.#stopTicking ??= this.#clock.every(tickMs, () => this.#tick())
  }

  /** A node has confirmed a version. */
  check(): void {
    if (this.#pending.length > 0) this.#end((pending) => this.#isConfirmed(pending), true)
  }

  stop(): void {
    this.#stopTicking?.()
    this.#stopTicking = undefined
  }

  #tick(): void {
    const nowMs = this.#clock.now()
    this.#end((pending) => pending.isAwaited !== undefined && this.#isConfirmed(pending), true)
    for (const pending of this.#pending)
      if (pending.isDelayed && pending.nodes.some(pending.isDelayed)) pending.untilMs = nowMs + pending.timeoutMs
    this.missed += this.#end((pending) => nowMs >= pending.untilMs, false)
    if (this.#pending.length === 0) this.stop()
  }

  #isConfirmed({ nodes, version, isAwaited }: PendingConfirmation): boolean {
    return nodes.every((node) => this.#hasConfirmed(node, version) || isAwaited?.(node) === false)
  }

  /** Returns how many have ended. Callbacks run at the end, because they may add new ones. */
  #end(isDue: (pending: PendingConfirmation) => boolean, confirmed: boolean): number {
    const ended: PendingConfirmation[] = []
    const waiting: PendingConfirmation[] = []
    for (const pending of this.#pending) (isDue(pending) ? ended : waiting).push(pending)
    this.#pending = waiting
    for (const { then } of ended) then(confirmed)
    return ended.length
  }
}
