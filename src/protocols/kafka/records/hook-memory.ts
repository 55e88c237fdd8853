import type { BrokerParts } from '../../../broker/parts.ts'
import { holdWhileConnected, type Client } from '../../../clients/connections/client.ts'
import { MessageMemory, MemoryAccount } from '../../../sessions/message-memory.ts'

/** Limits the decoded batches that wait for `authorizePublish`. A connection has at most one. */
export class HookMemory {
  readonly #parts: BrokerParts
  readonly #space: MessageMemory
  readonly #accounts = new Map<Client, MemoryAccount>()

  constructor(parts: BrokerParts) {
    this.#parts = parts
    this.#space = new MessageMemory(() => parts.memory.tableBytes)
  }

  /** Holds a producer until its next batch may be decoded. `release` must follow. */
  admit(client: Client, then: () => void): void {
    if (!this.#parts.hooks.authorizePublish) return then()
    const wait = (done: () => void): void => {
      const account = new MemoryAccount(this.#space, client.session!.owner, () => done())
      this.#accounts.set(client, account)
      // The size is known only when the batch is decoded.
      if (account.admits(0)) done()
    }
    holdWhileConnected<void>(client, wait, then)
  }

  take(client: Client, bytes: number): void {
    this.#accounts.get(client)?.holdCopy(bytes, 0)
  }

  release(client: Client): void {
    const account = this.#accounts.get(client)
    this.#accounts.delete(client)
    // At once, the batches of the waiting producers would run inside each other.
    if (account) this.#parts.clock.endOfTurn(() => account.close())
  }
}
