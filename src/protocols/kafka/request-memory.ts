import type { BrokerParts } from '../../broker/parts.ts'
import type { Client } from '../../clients/connections/client.ts'
import { Reason } from '../../base/message/reason.ts'
import { anonymous, type Quota } from '../../base/quotas/quotas.ts'
import { malformedRequest } from './wire/errors.ts'

/** A connection's only open request is never refused up to this size, whatever others use. */
const smallBytes = 16 * 1024

/** Limits the heap of decoded requests that wait for their answers, with a share for each user. */
export class RequestMemory {
  readonly #parts: BrokerParts
  readonly #quota: Quota
  readonly #releases = new Map<Client, Set<() => void>>()

  constructor(parts: BrokerParts) {
    this.#parts = parts
    this.#quota = parts.sessions.quotas.unlisted('the memory for open Kafka requests', () => parts.memory.tableBytes)
  }

  /** @returns frees it @throws MqttError if there is no space */
  take(client: Client, bytes: number): () => void {
    const owner = client.session?.owner ?? anonymous
    const releases = this.#releases.get(client) ?? new Set()
    const why = bytes <= smallBytes && releases.size === 0 ? undefined : this.#quota.refuse(owner, bytes)
    if (why !== undefined) throw malformedRequest(why, Reason.quotaExceeded)
    this.#quota.take(owner, bytes)
    const release = (): void => {
      if (releases.delete(release)) this.#quota.release(owner, bytes)
    }
    this.#releases.set(client, releases.add(release))
    return release
  }

  /** Frees its memory a tick later, because a handler notices the end only at its next step. */
  closed(client: Client): void {
    const { wheel, now } = this.#parts
    for (const release of this.#releases.get(client) ?? []) wheel.at(now(), release)
    this.#releases.delete(client)
  }
}
