import { inSlices, Slices } from '../../base/util/steps.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import { paths } from '../api/paths.ts'
import type {
  DisconnectOptions,
  SelectedSessions,
  SessionDetails,
  SessionFilter,
  SessionName,
  SessionOrder,
  SessionSummary,
  SubscriptionOptions,
} from '../api/sessions.ts'
import { TransientSession } from '../../broker/connect/transient-session.ts'
import { certificateOf } from '../../clients/connections/certificate-facts.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { lacksExpiry, missingExpiry, neverExpires } from '../../mqtt/session-expiry.ts'
import { clientFilter } from '../../mqtt/tenant-topic-prefix.ts'
import { Reason } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { timeText } from '../../base/platform/host.ts'
import { unpackGrant } from '../../routing/delivery.ts'
import { clientIdOf, sessionKey } from '../../sessions/client-key.ts'
import { limitsOfQueue } from '../../sessions/queue-limits.ts'
import type { Session } from '../../sessions/session.ts'
import type { Lsn } from '../../store/port.ts'
import { AdminProblem } from '../http/problem.ts'
import { untilDurable } from '../messages/publishing.ts'
import type { ListedSession } from './session-block.ts'
import { columns } from './session-columns.ts'
import { sessionConditions, sessionTest } from './session-filter.ts'
import { positionOf, SessionIndex, type SessionQuery } from './session-index.ts'
import { PageSelection } from '../page-selection.ts'
import { offerAll, pageBytes, showPage, textBytes } from '../pages.ts'
import { refuseStalled } from '../full-disk.ts'
import { remedies } from '../../base/message/remedies.ts'
import type { AdminServices } from '../services.ts'

type SessionServices = Pick<
  AdminServices,
  'sessions' | 'clients' | 'devices' | 'destinations' | 'clock' | 'wheel' | 'limits' | 'throttle' | 'store' | 'gate'
>

/** Lists and changes the sessions of this node. */
export class SessionAdmin {
  readonly index: SessionIndex
  readonly #services: SessionServices
  readonly #node: string
  #naturalIndex: SessionIndex | undefined

  constructor(services: SessionServices, node: string, index = new SessionIndex(services)) {
    this.index = index
    this.#services = services
    this.#node = node
  }

  async list(
    request: PageRequest & SessionFilter & { readonly sort: SessionOrder; readonly descending: boolean },
  ): Promise<Page<SessionSummary>> {
    const { sort, cursor } = request
    const { clients, clock } = this.#services
    // Keys are compared with those of other nodes, so they have the wall clock's time.
    const offset = sort === 'since' ? this.#wallSeconds(0) : 0
    const selection = new PageSelection<ListedSession>({
      ...request,
      cursor: cursor && [Number(cursor[0]) - offset, cursor[1]],
    })
    const index = request.natural
      ? (this.#naturalIndex ??= new SessionIndex(this.#services, undefined, true))
      : this.index
    await index.offerTo(selection, { where: sessionConditions(request, clock.now()), sortBy: sortBy[sort] })
    const transientOrder = {
      value: (session: TransientSession) => transientSortBy[sort]?.(session) ?? 0,
      // Many connections can have one client id.
      id: ({ clientId, connection }: TransientSession) =>
        `${positionOf(clientId)}\0${this.#node} ${connection?.remote}`,
      where: sessionTest(request, clock.now()),
    }
    await inSlices(offerAll(selection, clients.transient, transientOrder), clock)
    const page = await inSlices(selection.page(), clock)
    const keys = page.keys.map(([value, position]) => [Number(value) + offset, position] as const)
    return showPage({ ...page, keys }, (session) => this.#summary(session))
  }

  /** @throws AdminProblem when there is none */
  details(name: SessionName): SessionDetails {
    const [transient] = this.#transientNamed(name)
    if (transient) return this.#transientDetails(transient)
    const session = this.find(name)
    const { limits, throttle, store } = this.#services
    const { connection, will, expirySeconds, window } = session
    const { inflightMessages, subscriptionsPerSession } = limits
    const { queueMessages, queueBytes } = limitsOfQueue(limits, session.persistent && store.hasDisk)
    const { messages, bytes } = throttle.rates.client
    const transport = connection?.transport.protocol ?? 'tcp'
    const isExpiryMissing = connection && lacksExpiry(connection.version, connection.cleanStart, expirySeconds)
    return {
      ...this.#summary(session),
      expirySeconds: neverExpires(expirySeconds) ? null : expirySeconds,
      ...(connection && {
        connection: {
          protocol: protocols[connection.version],
          transport,
          tls: transport === 'tls' || transport === 'wss',
          keepAliveSeconds: connection.keepAliveSeconds,
          cleanStart: connection.cleanStart,
        },
      }),
      ...(isExpiryMissing && { missingExpiry: { reason: missingExpiry.whileConnected, remedy: missingExpiry.remedy } }),
      ...(will && {
        will: {
          topic: will.topic.slice(hiddenPrefixLength(will.topic)),
          qos: will.qos,
          retain: will.retain,
          delaySeconds: will.delaySeconds,
        },
      }),
      ...firstFilters(session),
      limits: {
        queueMessages,
        queueBytes,
        inflight: (connection ? (session.outbox?.window ?? session.leastWindow) : window) || inflightMessages,
        subscriptions: subscriptionsPerSession,
        messagesPerSecond: messages?.perSecond,
        bytesPerSecond: bytes?.perSecond,
      },
      disconnects: this.#services.devices
        .disconnectsOf(session)
        .map(({ atMs, remote, reason }) => ({ at: timeText(atMs - (atMs % 1000)), address: remote, reason })),
    }
  }

  #transientDetails(session: TransientSession): SessionDetails {
    const { messages, bytes } = this.#services.throttle.rates.client
    const rates = { messagesPerSecond: messages?.perSecond, bytesPerSecond: bytes?.perSecond }
    const limits = { queueMessages: 0, queueBytes: 0, inflight: 0, subscriptions: 0, ...rates }
    return { ...this.#summary(session), expirySeconds: 0, filters: [], limits, disconnects: [] }
  }

  /** The connections of other protocols with a name that no MQTT session has. */
  #transientNamed(name: SessionName): TransientSession[] {
    if (this.#lookUp(name)) return []
    return [...this.#services.clients.transient].filter(
      ({ clientId, tenant, username }) =>
        clientIdOf(clientId) === name.id && tenant?.name === name.tenant && (name.user ?? username) === username,
    )
  }

  /** @throws AdminProblem when there is none, or its client is offline */
  disconnect(name: SessionName, options: DisconnectOptions): SessionSummary {
    const [session = this.find(name), ...others] = this.#transientNamed(name)
    if (!session.online) throw new AdminProblem(409, 'offline', 'the client is not connected')
    const summary = this.#summary(session)
    for (const each of [session, ...others]) disconnect(each, options)
    return summary
  }

  /**
   * Ends a session with its subscriptions and queue. Resolves when that is on disk.
   * @param will publish its will, if there is one
   * @throws AdminProblem when there is none
   */
  async remove(name: SessionName, will: boolean): Promise<SessionSummary> {
    if (this.#transientNamed(name).length > 0) return this.disconnect(name, {})
    const session = this.find(name)
    const summary = this.#summary(session)
    await untilDurable(this.#services, this.#end(session, will), this.#services.gate)
    return summary
  }

  disconnectAll(filter: SessionFilter, options: DisconnectOptions, dryRun: boolean): Promise<SelectedSessions> {
    if (filter.state === 'offline') return Promise.resolve({ sessions: 0, online: 0, messages: 0 })
    const connected = { ...filter, state: 'online' as const }
    return this.#each(connected, (session) => dryRun || disconnect(session, options))
  }

  async removeAll(filter: SessionFilter, will: boolean, dryRun: boolean): Promise<SelectedSessions> {
    let last: Lsn = 0
    const removed = await this.#each(filter, (session) => {
      if (dryRun) return
      if (session instanceof TransientSession) disconnect(session, {})
      else last = Math.max(last, this.#end(session, will))
    })
    await untilDurable(this.#services, last, this.#services.gate)
    return removed
  }

  /** Calls `act` for all sessions that the filter selects. Serves other clients in between. */
  async #each(filter: SessionFilter, act: (session: ListedSession) => void): Promise<SelectedSessions> {
    const { sessions, clock } = this.#services
    const test = sessionTest(filter, clock.now())
    const counts = { sessions: 0, online: 0, messages: 0 }
    const slices = new Slices(clock)
    // New sessions are added at the end. Without a limit, a client that reconnects at once would be visited again and again.
    let left = sessions.size
    for (const session of sessions.values()) {
      if (left-- === 0) break
      if (test(session)) {
        counts.sessions++
        counts.messages += session.pending
        if (session.online) counts.online++
        act(session)
      }
      if (slices.isOver()) await slices.next()
    }
    for (const session of [...this.#services.clients.transient].filter(test)) {
      counts.sessions++
      counts.online++
      act(session)
      if (slices.isOver()) await slices.next()
    }
    return counts
  }

  #end(session: Session, will: boolean): Lsn {
    const { sessions, store } = this.#services
    if (session.persistent) refuseStalled(store)
    if (!will) session.will = undefined
    if (session.online) disconnect(session, { reason: 'the session was removed' })
    // One that is not persistent has ended with its connection.
    return sessions.get(session.clientId) === session ? sessions.end(session) : 0
  }

  /** @throws AdminProblem when there is none */
  find(name: SessionName): Session {
    const session = this.#lookUp(name)
    if (session) return session
    throw new AdminProblem(404, 'no-such-session', this.#whyMissing(name.id))
  }

  #lookUp({ id, tenant, user }: SessionName): Session | undefined {
    const { sessions } = this.#services
    const keys = [sessionKey(tenant, undefined, id), ...(user === undefined ? [] : [sessionKey(tenant, user, id)])]
    for (const key of keys) {
      const session = sessions.get(key)
      if (session && (user === undefined || session.username === user)) return session
    }
    return undefined
  }

  #whyMissing(id: string): string {
    const named = `there is no session ${JSON.stringify(id.length > maxNamed ? `${id.slice(0, maxNamed)}…` : id)}`
    const isSame = sessionTest({ id }, 0)
    for (const session of this.#services.sessions.values()) {
      if (!isSame(session)) continue
      const owner = Object.entries({ tenant: session.tenant?.name, user: session.username })
        .flatMap(([kind, name]) => (name === undefined ? [] : [`${kind} ${JSON.stringify(name)}`]))
        .join(' and ')
      return `${named} for this owner; one belongs to ${owner || 'no user'}`
    }
    const { directory } = this.#services.destinations
    const isQueue = directory.nodesOf(id.startsWith('$queue/') ? id : `$queue/${id}`).length > 0
    return isQueue ? `${named}, but a queue has that name: see godwit queues` : named
  }

  #wallSeconds(seconds: number): number {
    const { clock } = this.#services
    return seconds + Math.round((clock.wall() - clock.now()) / 1000)
  }

  #time(seconds: number): string {
    return timeText(this.#wallSeconds(seconds) * 1000)
  }

  #summary(session: ListedSession): SessionSummary {
    const { clientId, online, username, tenant, connection, waiting, queueContents, sinceSeconds } = session
    return {
      client: clientIdOf(clientId),
      node: this.#node,
      state: online ? 'online' : 'offline',
      since: this.#time(sinceSeconds),
      user: username,
      tenant: tenant?.name,
      address: connection?.remote,
      fingerprint: connection && certificateOf(connection.transport)?.fingerprint,
      subscriptions: subscriptionCount(session),
      queued: waiting,
      inflight: inflightCount(session),
      bytes: queueContents?.bytes ?? 0,
      unsentBytes: unsentBytes(session),
      sessionBytes: sessionBytes(session),
      totalBytes: totalBytes(session),
    }
  }
}

const protocols = { 3: '3.1', 4: '3.1.1', 5: '5.0' } as const

const sortBy: Record<SessionOrder, SessionQuery['sortBy']> = {
  client: undefined,
  since: (block) => block.values(columns.sinceSeconds),
  subscriptions: (block) => block.values(columns.subscriptions),
  queued: (block) => block.values(columns.outbox).map((outbox) => outbox?.waiting ?? 0),
  inflight: (block) => block.values(columns.outbox).map((outbox) => outbox?.unacked ?? 0),
  bytes: (block) => block.sessions.map(totalBytes),
}

const transientSortBy: Partial<Record<SessionOrder, (session: TransientSession) => number>> = {
  since: ({ sinceSeconds }) => sinceSeconds,
  subscriptions: subscriptionCount,
  inflight: inflightCount,
  bytes: totalBytes,
}

function subscriptionCount(session: ListedSession): number {
  return session instanceof TransientSession ? session.feeds : session.subscriptions.size
}

function inflightCount(session: ListedSession): number {
  return (session instanceof TransientSession ? session.connection?.unsettled : session.unacked) ?? 0
}

function unsentBytes(session: ListedSession): number {
  if (session instanceof TransientSession) return session.connection?.output.unsentBytes ?? 0
  return session.connection?.output.waitingBytes ?? 0
}

function sessionBytes(session: ListedSession): number {
  return session instanceof TransientSession ? 0 : session.keptBytes
}

function totalBytes(session: ListedSession): number {
  return (session.queueContents?.bytes ?? 0) + unsentBytes(session) + sessionBytes(session)
}

/** Twice what the controller of a large home has. */
const maxShownFilters = 10_000

function firstFilters(session: Session): Pick<SessionDetails, 'filters' | 'omitted'> {
  const filters: SubscriptionOptions[] = []
  let bytes = 0
  for (const [filter, grant] of session.subscriptions) {
    if (filters.length === maxShownFilters || bytes >= pageBytes) break
    filters.push(subscriptionOptions(session, filter, grant))
    bytes += textBytes(filters.at(-1))
  }
  return { filters, ...omission(session.subscriptions.size - filters.length) }
}

/** The field of an answer that lacks so many filters. */
export function omission(filters: number): Pick<SessionDetails, 'omitted'> {
  return filters > 0 ? { omitted: { filters, listedBy: `GET ${paths.subscriptions.list.path}?client=ID` } } : {}
}

function disconnect(
  { connection }: ListedSession,
  { reasonCode = Reason.administrativeAction, reason }: DisconnectOptions,
): void {
  connection?.close(reasonCode, reason, { remedy: remedies.kicked, isTemporary: true })
}

/** The options of a subscription of a session, without the tenant's prefix. */
export function subscriptionOptions(session: Session, subscribed: string, packed: number): SubscriptionOptions {
  const { subscriptionId, ...options } = unpackGrant(packed)
  const properties = session.propertyFilters?.conditions.get(subscribed)?.properties ?? []
  return {
    filter: shownFilter(subscribed),
    ...options,
    ...(subscriptionId > 0 && { subscriptionId }),
    ...(properties.length > 0 && { conditions: properties.map(([name, value]) => ({ name, value })) }),
  }
}

/** The filter as the client has written it. */
export function shownFilter(subscribed: string): string {
  const { filter, group } = parseFilter(subscribed)
  return group === undefined ? clientFilter(filter) : `$share/${group}/${clientFilter(filter)}`
}

/** Characters of a client id in an error. */
const maxNamed = 100
