import type { Client } from '../../clients/connections/client.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import { shownAddress, topicOfAddress } from '../address.ts'
import type { Destinations } from '../destinations.ts'
import type { LogEntry } from '../log/tail.ts'
import type { MessageStream } from '../stream/stream.ts'
import type { ConsumePortParts } from './consume-port.ts'
import { MissingRule } from './missing-rule.ts'
import { authorizeFilters, countRefusedFilter, filterToCheck } from './subscribe-checks.ts'

/** Why `OffsetReader.read` has returned. After `disk`, the stream reports that it is readable. For `missing-rule`, see `MissingRule`. */
export type ReadEnd = 'end' | 'full' | 'disk' | 'slice' | 'missing-rule'

export interface ReadRange {
  next: number
  readonly end: number
  /** Leaves out aborted records, and stops at an open transaction. */
  readonly isCommittedOnly: boolean
}

/** With more allowed streams, the hook is asked again. */
const maxRemembered = 1000

/** The checks of `ConsumePort` for a client that asks for offsets of the streams of this node, and keeps its own position. */
export class OffsetReader {
  readonly #parts: ConsumePortParts
  readonly #destinations: Destinations
  readonly #client: Client
  /** The topics of the streams that the hook has allowed. As for a subscription, it is asked once. */
  readonly #allowed = new Set<string>()

  constructor(parts: ConsumePortParts, destinations: Destinations, client: Client) {
    this.#destinations = destinations
    this.#parts = parts
    this.#client = client
  }

  /** Asks the rules and the hook. `mayRead` then has the result. @param addresses in the tenant of the client */
  authorize(addresses: readonly string[], then: () => void): void {
    const client = this.#client
    if (this.#allowed.size > maxRemembered) this.#allowed.clear()
    const checks = [...new Set(addresses)]
      .filter((address) => !this.mayRead(address))
      .map((address) => filterToCheck(shownAddress(address), topicOfAddress(address)))
    if (checks.length === 0) return then()
    client.allowance?.charge(checks.map(({ entry }) => entry.filter))
    authorizeFilters(this.#parts, client, checks, () => {
      for (const { entry, parsed, denied } of checks) {
        if (denied) countRefusedFilter(this.#parts, client, entry.filter, denied)
        else this.#allowed.add(parsed!.filter)
      }
      then()
    })
  }

  mayRead(address: string): boolean {
    const { rights } = this.#client.session!
    return this.#allowed.has(topicOfAddress(address)) && rights?.mayConsume(shownAddress(address), undefined) !== false
  }

  /**
   * Passes on the durable, permitted and unexpired messages from `range.next` to before `range.end`, and advances `next`.
   * @param take its entry is valid during the call. False: it has no space for it
   */
  read({ log, address }: MessageStream, range: ReadRange, take: (entry: LogEntry) => boolean): ReadEnd {
    const { ledger, warnings, now } = this.#parts
    const session = this.#client.session!
    const { traffic } = this.#client.output
    const { hidden } = log.committed
    const end = Math.min((range.isCommittedOnly ? log.committed : log).readableEnd(), range.end)
    let nextHidden = range.isCommittedOnly ? hidden.next(range.next) : Infinity
    const nowMs = now()
    const read = log.scanner()
    let missingRule: MissingRule | undefined
    for (let steps = 0; range.next < end; steps++, range.next++) {
      if (steps === 4 * stepsPerRun) return 'slice'
      range.next = Math.min(log.seek(range.next), end)
      if (range.next === end) break
      if (range.next > nextHidden) nextHidden = hidden.next(range.next)
      const isHidden = range.next === nextHidden
      // Of several hidden messages in a row, the reader needs only a marker at their end.
      if (isHidden) range.next = Math.min(hidden.skip(range.next, 1), end) - 1
      if (isHidden && !log.has(range.next)) continue
      const entry = read(range.next)
      if (entry === undefined) return 'disk'
      const { message } = entry
      if (message.origin.kafka?.isTransactionMarker) {
        if (take(entry)) continue
        return 'full'
      }
      if (isHidden || message.expiresAtMs <= nowMs) continue
      if (session.rights?.receives(message.topic) === false) {
        warnings.notConsumed(session, message, 'not-allowed')
        missingRule ??= new MissingRule(this.#destinations, address)
        if (missingRule.explains(session.rights, message.topic)) return 'missing-rule'
        ledger.lose('not-allowed', session, undefined)
      } else if (take(entry)) {
        ledger.delivered++
        if (traffic) traffic.messagesOut++
        ledger.topics.of(message.topic).copies++
      } else return 'full'
      ledger.copies++
      session.copies++
    }
    return 'end'
  }
}
