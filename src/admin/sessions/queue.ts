import { Slices } from '../../base/util/steps.ts'
import type { Accepted, AcceptOptions } from '../api/messages.ts'
import {
  type Purged,
  type PurgeOptions,
  queuedMessage,
  type QueueItem,
  type QueuePage,
  type QueueSearch,
} from '../api/queue.ts'
import type { SessionName } from '../api/sessions.ts'
import type { Message } from '../../base/message/message.ts'
import { parseFilter, topicMatches } from '../../base/message/topic.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, type Lsn } from '../../store/port.ts'
import { contentOf, requestTopic, requestMessage, expiryField } from '../messages/messages.ts'
import { AdminProblem, checkedBy, malformed, parseField } from '../http/problem.ts'
import { acceptAll, storeFull } from '../messages/publishing.ts'
import type { SessionAdmin } from './sessions.ts'
import { pageBytes, textBytes } from '../pages.ts'
import { refuseStalled } from '../full-disk.ts'
import type { AdminServices } from '../services.ts'

type QueueServices = Pick<AdminServices, 'clock' | 'limits' | 'topics' | 'store' | 'sessions' | 'admission'>

interface Queued {
  readonly position: number
  readonly state: QueueItem['state']
  readonly entry: number
  readonly message: Message | undefined
  readonly subscriptionIds: readonly number[] | undefined
  readonly ageSeconds: number | undefined
}

/** A search answers after this time, and continues with the next request. */
const searchMs = 1000

/** Shows and changes the queues of sessions. */
export class QueueAdmin {
  readonly #services: QueueServices
  readonly #sessions: SessionAdmin

  constructor(services: QueueServices, sessions: SessionAdmin) {
    this.#services = services
    this.#sessions = sessions
  }

  /** Queued and in-flight messages in their order. @throws AdminProblem */
  async list(name: SessionName, search: QueueSearch, limit: number, payload: boolean): Promise<QueuePage> {
    const items: QueueItem[] = []
    let bytes = 0
    const next = await this.#each(this.#sessions.find(name), search, (queued) => {
      const item = this.#show(queued, payload)
      items.push(item)
      bytes += textBytes(item)
      return items.length < limit && bytes < pageBytes
    })
    return { items, ...(next !== undefined && { next }) }
  }

  /**
   * Deletes messages. Those in flight stay, as the client may have received them. With `inflight`, those of QoS 1 are
   * deleted too if the client is offline. A QoS 2 exchange must be completed [MQTT-4.3.3-7].
   * @throws AdminProblem
   */
  async purge(name: SessionName, search: QueueSearch, { inflight, dryRun }: PurgeOptions): Promise<Purged> {
    const session = this.#sessions.find(name)
    if (!dryRun && session.persistent) refuseStalled(this.#services.store)
    const counts = { purged: 0, inflight: 0 }
    const next = await this.#each(session, search, ({ position, state, entry }) => {
      // While the client is connected, its receive maximum counts them.
      const mayGo = state === 'queued' || (inflight && !session.online && (entry & Entry.qos2) === 0)
      if (mayGo) counts.purged++
      else counts.inflight++
      if (mayGo && !dryRun) session.outbox!.drop(position, 'purged')
      return true
    })
    // Publishers may have waited for space in the queue.
    if (!dryRun) session.pump()
    return { ...counts, ...(next !== undefined && { next }) }
  }

  /** Adds messages to the queue, or sends them if the client is connected. @throws AdminProblem */
  add(name: SessionName, messages: readonly unknown[], options: AcceptOptions): Promise<Accepted> {
    const session = this.#sessions.find(name)
    return acceptAll(this.#services, messages, options, {
      read: (value) => {
        const { topic, retain, subscriptionIds, ...content } = checkedBy(queuedMessage, value)
        const named = requestTopic(this.#services, topic, session.tenant?.name)
        // `mayReceive` is only for topics to which the client has subscribed.
        if (session.rights?.receives(named) === false)
          throw new AdminProblem(
            409,
            'not-allowed',
            `topic: the client is not authorized to receive ${JSON.stringify(topic)}`,
          )
        const message = requestMessage(this.#services, named, retain, content)
        return message && { message, subscriptionIds }
      },
      accept: ({ message, subscriptionIds }) => this.#deliver(session, message, subscriptionIds),
    })
  }

  #deliver(session: Session, message: Message, subscriptionIds: readonly number[] | undefined): Lsn {
    const { store, sessions } = this.#services
    if (sessions.get(session.clientId) !== session) throw new AdminProblem(409, 'ended', 'the session has ended')
    if (store.full) throw storeFull(store)
    const { outbox } = session
    if (outbox?.full) throw new AdminProblem(409, 'queue-full', `the queue is full (limits.${outbox.limitReached})`)
    message.persistent = store.hasDisk
    const { qos, retain } = message
    const delivery = { subscriber: session, qos, retainAsPublished: retain, subscriptionIds }
    const isRecorded = session.deliverUnfiltered(message, { ...delivery, own: undefined, group: undefined }, retain)
    return isRecorded ? store.endMessage(message) : 0
  }

  /**
   * Calls `visit` for the selected messages in their order, until it returns false. Serves other clients in between.
   * @returns the position to continue at; undefined at the end
   */
  async #each(
    session: Session,
    { filter, olderSeconds = 0, from }: QueueSearch,
    visit: (queued: Queued) => boolean,
  ): Promise<number | undefined> {
    const { clock } = this.#services
    const isWanted = filter === undefined ? () => true : filterOf(filter)
    const slices = new Slices(clock)
    const endMs = clock.now() + searchMs
    const { outbox } = session
    if (outbox !== undefined) outbox.staysAwake = true
    // Messages that arrive meanwhile are not visited. Without a limit, a search might never end.
    const end = outbox?.next ?? 0
    const sentTo = outbox === undefined ? 0 : this.#sentTo(outbox)
    for (let position = from; outbox !== undefined && position < end; position++) {
      // The queue may have changed, or ended, while other clients were served.
      if (session.outbox !== outbox) return undefined
      position = Math.max(position, outbox.head)
      if (position >= end) return undefined
      if ((outbox.entryOf(position) & Entry.stateBits) !== Entry.gone) {
        const queued = this.#read(session, position) ?? (await this.#fetched(session, outbox, position))
        const isSelected =
          queued !== undefined &&
          (filter === undefined || (queued.message !== undefined && isWanted(queued.message.topic.shown))) &&
          (olderSeconds === 0 || (queued.ageSeconds ?? -1) >= olderSeconds)
        if (isSelected && !visit({ ...queued, state: stateOf(queued.entry, position < sentTo) }))
          return position + 1 < end ? position + 1 : undefined
      }
      if (!slices.isOver()) continue
      if (clock.now() >= endMs) return position + 1
      await slices.next()
    }
    return undefined
  }

  /**
   * Messages before this position may have been sent. After a crash that is not known exactly, but no more than the
   * window can be in flight.
   */
  #sentTo(outbox: Outbox): number {
    const { inflightMessages } = this.#services.limits
    let position = outbox.head
    for (let alive = 0; position < outbox.sentTo && alive < inflightMessages; position++)
      if ((outbox.entryOf(position) & Entry.stateBits) !== Entry.gone) alive++
    return position
  }

  /** Undefined: the message must be fetched from the disk. Its payload is valid until the next read. */
  #read(session: Session, position: number, isFetched = false): Omit<Queued, 'state'> | undefined {
    const { store, clock } = this.#services
    const outbox = session.outbox!
    const lsn = outbox.lsnOf(position)
    const copy = lsn === 0 ? undefined : store.read(lsn, session.number, position)
    if (lsn !== 0 && copy === undefined && !isFetched) return undefined
    const inMemory = outbox.messageAt(position)
    const writtenMs = copy && store.writtenMs(lsn)
    return {
      position,
      entry: outbox.entryOf(position),
      // The caller continues in a later microtask, before which another request may read.
      message: (isFetched ? copy?.message.keep() : copy?.message) ?? inMemory?.message,
      subscriptionIds: copy?.subscriptionIds ?? inMemory?.options.subscriptionIds,
      ageSeconds: copy && Math.max(0, Math.floor((clock.now() + store.offsetMs - (writtenMs ?? Infinity)) / 1000)),
    }
  }

  /** Undefined: the message is gone meanwhile. */
  async #fetched(session: Session, outbox: Outbox, position: number): Promise<Omit<Queued, 'state'> | undefined> {
    const { store } = this.#services
    for (;;) {
      const lsn = outbox.lsnOf(position)
      const isFound = await new Promise<boolean>((resolve) => store.fetch(lsn, resolve))
      const isThere = session.outbox === outbox && position >= outbox.head && position < outbox.next
      if (!isThere || (outbox.entryOf(position) & Entry.stateBits) === Entry.gone) return undefined
      const isSame = outbox.lsnOf(position) === lsn
      const queued = this.#read(session, position, isSame)
      // A compaction has moved the record; else it is damaged.
      if (queued !== undefined || (!isFound && isSame)) return queued
    }
  }

  #show({ position, state, entry, message, subscriptionIds, ageSeconds }: Queued, payload: boolean): QueueItem {
    return {
      position,
      state,
      qos: entry & Entry.qos2 ? 2 : 1,
      retain: (entry & Entry.retain) !== 0,
      ...(message && {
        topic: message.topic.shown,
        bytes: message.payloadLength,
        ...expiryField(this.#services.clock, message.expiresAtMs),
        ...(payload && contentOf(message)),
      }),
      ...(ageSeconds !== undefined && { ageSeconds }),
      ...(subscriptionIds && { subscriptionIds: [...subscriptionIds] }),
    }
  }
}

function stateOf(entry: number, maybeSent: boolean): QueueItem['state'] {
  const state = entry & Entry.stateBits
  if (state === Entry.released) return 'released'
  return state === Entry.sent || maybeSent ? 'sent' : 'queued'
}

function filterOf(written: string): (topic: string) => boolean {
  const { filter, group } = parseField('filter', () => parseFilter(written))
  if (group !== undefined) throw malformed('filter: specify the topic filter without the shared subscription group')
  return (topic) => topicMatches(filter, topic)
}
