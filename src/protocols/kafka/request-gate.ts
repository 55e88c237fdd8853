import { holdWhileConnected, type Client } from '../../clients/connections/client.ts'
import { Reason } from '../../base/message/reason.ts'
import type { Store } from '../../store/port.ts'
import type { PartitionHolder, PartitionHolders } from './holders.ts'

/**
 * Holds a client until its rates cover its earlier requests, and while the disk is behind. This comes before decompression, so that
 * waiting takes little memory.
 */
export class RequestGate {
  readonly #holders: PartitionHolders
  readonly #wake: () => void
  readonly #waiting = new Set<() => void>()

  constructor(holders: PartitionHolders) {
    const { broker } = holders.own
    this.#holders = holders
    this.#wake = broker.destinations.tasks.create(() => this.tick())
    this.follow(broker.parts.store)
  }

  /** Checks the waiting clients whenever the store of a holder makes progress. */
  follow(store: Store): void {
    store.onProgress(() => this.#waiting.size > 0 && this.#wake())
  }

  /** @param isRepeated a client that disconnects meanwhile sends the request again, so it is not handled */
  pass(client: Client, isRepeated: boolean, then: () => void): void {
    const check = (done: () => void): void => {
      const mustWait = this.#holders.all().some(isBehind) || client.allowance?.hasLoan()
      if (client.state === 'closed' || !mustWait) done()
      else if (client.ended && isRepeated)
        client.close(Reason.quotaExceeded, 'disconnected while its request was waiting')
      else this.#waiting.add(() => check(done))
    }
    holdWhileConnected<void>(client, check, then)
  }

  tick(): void {
    const checks = [...this.#waiting]
    this.#waiting.clear()
    for (const check of checks) check()
  }
}

/** A full store refuses the records, which must not wait. */
function isBehind({ broker }: PartitionHolder): boolean {
  const { store } = broker.parts
  return store.behind && !store.full
}
