import { isMqttClient } from '../../clients/connections/mqtt-client.ts'
import type { BrokerEvent } from '../../clients/monitoring/events.ts'
import type { BrokerParts } from '../../broker/parts.ts'
import { consumes } from '../../destinations/address.ts'
import type { Session } from '../../sessions/session.ts'
import { unacknowledgedSeconds } from '../sessions/slow.ts'
import { clientNames, maxPerKind, namesText, type AlarmCause, shortened } from './alarm.ts'
import type { Client } from '../../clients/connections/client.ts'
import { plural } from '../../base/util/quantities.ts'

const stalledSeconds = 30
/** Connections that one search visits, so that its time does not grow with their number. */
const searchStep = 5000

const loopMs = 60_000
/** One or two takeovers can be a client that reconnects before its old connection is known to be dead. */
const loopTakeovers = 3

/** Alarms for connected clients. */
export class ClientAlarms {
  readonly #parts: BrokerParts
  readonly #stalled = new Set<Session>()
  #search: Iterator<Client, undefined> | undefined = undefined
  /** No client that the last search has passed can be stalled before this second. */
  #dueSeconds = 0

  constructor(parts: BrokerParts) {
    this.#parts = parts
  }

  *problems(): Generator<AlarmCause> {
    yield* this.#stalledClients()
    yield* this.#takeoverLoops()
    const { full } = this.#parts.sessions.backpressure
    if (full > 0)
      yield {
        alarm: 'slow-clients',
        text: `${plural(full, 'client')} cannot keep up with incoming messages: see godwit top`,
        remedy: 'speed up the slow clients, or spread the load with a shared subscription',
      }
  }

  *#stalledClients(): Generator<AlarmCause> {
    for (const session of this.#stalled) if (!this.#isStalled(session)) this.#stalled.delete(session)
    this.#continueSearch()
    for (const session of this.#stalled) {
      const names = clientNames(session.clientId)
      const seconds = unacknowledgedSeconds(session, this.#parts.sessions.seconds)
      const inFlight = plural(session.outbox!.unacked, 'message')
      yield {
        alarm: 'stalled',
        names,
        text: `${namesText(names)} has acknowledged nothing for ${seconds} s, with ${inFlight} in flight`,
        remedy: ({ client }) => `restart the client, or disconnect it (godwit sessions kick ${client})`,
      }
    }
  }

  #continueSearch(): void {
    const { seconds } = this.#parts.sessions
    if (this.#search === undefined) {
      if (seconds < this.#dueSeconds) return
      this.#search = this.#parts.watchdogs.keys()
      this.#dueSeconds = seconds + stalledSeconds
    }
    for (let step = 0; step < searchStep && this.#stalled.size <= maxPerKind + 1; step++) {
      const client = this.#search.next().value
      if (client === undefined) return (this.#search = undefined)
      if (!isMqttClient(client) || client.session === undefined) continue
      const sinceSeconds = seconds - unacknowledgedSeconds(client.session, seconds)
      this.#dueSeconds = Math.min(this.#dueSeconds, sinceSeconds + stalledSeconds)
      if (this.#isStalled(client.session)) this.#stalled.add(client.session)
    }
  }

  #isStalled(session: Session): boolean {
    if (session.connection === undefined) return false
    if (unacknowledgedSeconds(session, this.#parts.sessions.seconds) < stalledSeconds) return false
    // Queues and consumer groups have their own time limit, `ackSeconds`.
    for (const filter of session.subscriptions.keys()) if (consumes(filter)) return false
    return true
  }

  /** Client ids that several clients use at the same time, or one device that leaves its connections open. */
  *#takeoverLoops(): Generator<AlarmCause> {
    const { events, clock } = this.#parts
    const sinceMs = clock.wall() - loopMs
    const byClient = new Map<string, { count: number; last: BrokerEvent }>()
    for (const last of events.read({ type: 'taken-over', limit: 1000 }).events) {
      if (last.wallMs < sinceMs) continue
      const name = last.tenant === undefined ? last.client : `${last.client} of tenant ${last.tenant}`
      byClient.set(name, { count: (byClient.get(name)?.count ?? 0) + 1, last })
    }
    for (const [name, { count, last }] of byClient) {
      if (count < loopTakeovers) continue
      const { client, tenant, remote, by } = last
      yield {
        alarm: 'takeover-loop',
        names: { client: shortened(client), ...(tenant !== undefined && { tenant }) },
        text: `${name} was taken over ${count} times in a minute, by ${remote} and ${by}`,
        remedy:
          'if these are several clients, give each its own client ID; if it is one device that sleeps or reconnects without ' +
          'closing its connection, make it disconnect first',
      }
    }
  }
}
