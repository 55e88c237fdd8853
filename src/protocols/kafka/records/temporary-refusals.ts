import type { Client } from '../../../clients/connections/client.ts'
import { ErrorCode } from '../wire/errors.ts'

/** An idempotent producer has at most five batches in flight. */
const batchesBehind = 4

interface Refusal {
  readonly errorCode: ErrorCode
  repeatsLeft: number
}

/**
 * A move or a lack of space can end between two batches in flight. The second one is then out of order, which librdkafka takes for
 * lost records: it stops the producer. So such a batch gets the error of the first one, and both are sent again.
 */
export class TemporaryRefusals {
  /** By the address of the partition. */
  readonly #last = new WeakMap<Client, Map<string, Refusal>>()

  /** Call it for each refused batch. @returns the error for the client */
  errorFor(client: Client, address: string, errorCode: ErrorCode): ErrorCode {
    const refusals = this.#last.get(client) ?? new Map<string, Refusal>()
    if (errorCode === ErrorCode.notLeaderOrFollower || errorCode === ErrorCode.notEnoughReplicas)
      this.#last.set(client, refusals.set(address, { errorCode, repeatsLeft: batchesBehind }))
    const isGap = errorCode === ErrorCode.outOfOrderSequenceNumber || errorCode === ErrorCode.unknownProducerId
    const last = refusals.get(address)
    if (!isGap || last === undefined) return errorCode
    if (--last.repeatsLeft === 0) refusals.delete(address)
    return last.errorCode
  }

  /** A batch was accepted. */
  end(client: Client, address: string): void {
    this.#last.get(client)?.delete(address)
  }
}
