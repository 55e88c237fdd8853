import { holdWhileConnected, type Peer } from '../clients/peer.ts'
import { Reason } from '../message/reason.ts'
import type { KafkaContext } from './api.ts'

/**
 * Holds a producer until its rates cover its earlier batches, and while the disk is behind. This comes before decompression, so that
 * waiting takes little memory.
 */
export class ProduceGate {
  readonly #context: KafkaContext
  readonly #waiting = new Set<() => void>()

  constructor(context: KafkaContext) {
    this.#context = context
    const wake = context.broker.destinations.tasks.create(() => this.tick())
    context.broker.parts.store.onProgress(() => this.#waiting.size > 0 && wake())
  }

  /** @param isRepeated a client that disconnects meanwhile sends the records again, so they are not stored */
  pass(peer: Peer, isRepeated: boolean, then: () => void): void {
    const { store } = this.#context.broker.parts
    const check = (done: () => void): void => {
      // A full store refuses the records, which must not wait.
      const mustWait = (store.behind && !store.full) || peer.allowance?.hasLoan()
      if (peer.state === 'closed' || !mustWait) done()
      else if (peer.ended && isRepeated) peer.close(Reason.quotaExceeded, 'disconnected while its records waited')
      else this.#waiting.add(() => check(done))
    }
    holdWhileConnected<void>(peer, check, then)
  }

  tick(): void {
    const checks = [...this.#waiting]
    this.#waiting.clear()
    for (const check of checks) check()
  }
}
