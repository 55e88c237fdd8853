import { Slices } from '../../base/util/steps.ts'
import type { MessageContent } from '../api/messages.ts'
import type { RetainedItem, RetainedPage, RetainedSearch } from '../api/retained.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { parseFilter, type TopicFilter } from '../../base/message/topic.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Lsn } from '../../store/port.ts'
import type { PackedRetained } from '../../store/records/packed-message.ts'
import { contentOf, requestMessage, requestTopic, expiryField } from './messages.ts'
import { AdminProblem, malformed, parseField } from '../http/problem.ts'
import { untilDurable, publishMessage, clearRetained, type PublishServices } from './publishing.ts'
import { pageBytes, textBytes } from '../pages.ts'
import type { AdminServices } from '../services.ts'

type RetainedServices = PublishServices & Pick<AdminServices, 'now' | 'clearRetained'>

interface RetainedPageRequest {
  readonly limit: number
  /** `next` of the page before. */
  readonly cursor?: string | undefined
}

/** Number of topics without a match after which the search checks its time slice. */
const stride = 16

/** Lists and changes retained messages. They are the same on all nodes of a cluster. */
export class RetainedAdmin {
  readonly #services: RetainedServices

  constructor(services: RetainedServices) {
    this.#services = services
  }

  /** One page, sorted by topic. @throws AdminProblem for an invalid filter */
  async list(search: RetainedSearch, { limit, cursor }: RetainedPageRequest, payload: boolean): Promise<RetainedPage> {
    const items: RetainedItem[] = []
    let bytes = 0
    let total = 0
    let last = ''
    let next: string | undefined
    await this.#each(search, cursor, (stored) => {
      total++
      if (items.length === limit || bytes >= pageBytes) {
        next ??= cursorOf(last)
        // The total needs a search to the end, so only the first page has it.
        return cursor === undefined
      }
      const item = this.#show(stored, payload)
      last = stored.name
      bytes += textBytes(item)
      items.push(item)
      return true
    })
    return { items, ...(cursor === undefined && { total }), ...(next !== undefined && { next }) }
  }

  /** @throws AdminProblem when the topic has no message */
  get(topic: string, tenant: string | undefined, payload: boolean): RetainedItem {
    return this.#show(this.#find(topic, tenant), payload)
  }

  /**
   * Publishes a retained message, which also reaches the subscribers of the topic. Resolves when it is on disk.
   * @throws AdminProblem
   */
  async set(topic: string, tenant: string | undefined, content: MessageContent): Promise<RetainedItem> {
    if (content.payload === '')
      throw malformed('payload: an empty payload would delete the message; use DELETE for that')
    const message = requestMessage(this.#services, requestTopic(this.#services, topic, tenant), true, content)
    if (message === undefined) throw new AdminProblem(400, 'expired', 'expiresAt: is in the past')
    const lsn = publishMessage(this.#services, message)
    const item = this.get(topic, tenant, false)
    await untilDurable(this.#services, lsn)
    return item
  }

  /** Deletes the message of a topic as clients do it, with an empty one. @throws AdminProblem when there is none */
  async remove(topic: string, tenant: string | undefined): Promise<RetainedItem> {
    const stored = this.#find(topic, tenant)
    const item = this.#show(stored, false)
    await untilDurable(this.#services, clearRetained(this.#services, stored.name))
    return item
  }

  /**
   * Deletes up to `limit` messages.
   * @returns `next` when there may be more
   * @throws AdminProblem
   */
  async removeAll(
    search: RetainedSearch,
    { limit, cursor }: RetainedPageRequest,
  ): Promise<{ deleted: number; next?: string }> {
    let deleted = 0
    let lsn: Lsn = 0
    let last = ''
    await this.#each(search, cursor, (stored) => {
      last = stored.name
      lsn = Math.max(lsn, clearRetained(this.#services, stored.name))
      return ++deleted < limit
    })
    await untilDurable(this.#services, lsn)
    return { deleted, ...(deleted === limit && { next: cursorOf(last) }) }
  }

  #find(topic: string, tenant: string | undefined): PackedRetained {
    const filter = this.#filter(topic, tenant)
    const { retained, now } = this.#services
    const found = /[+#]/.test(topic) ? undefined : retained.entries(filter, '', now(), Infinity).next().value
    if (!found)
      throw new AdminProblem(404, 'no-such-message', `there is no retained message for ${JSON.stringify(topic)}`)
    return found
  }

  #filter(written: string, tenant: string | undefined): TopicFilter {
    return parseField('filter', () => {
      const { filter, group } = parseFilter(written)
      if (group !== undefined) throw malformed('filter: a shared subscription does not receive retained messages')
      return tenant === undefined ? filter : (new TenantTopicPrefix(tenant).filter(filter) as TopicFilter)
    })
  }

  /** Calls `visit` for the selected messages by topic, until it returns false. Serves other clients in between. */
  async #each(
    search: RetainedSearch,
    cursor: string | undefined,
    visit: (stored: PackedRetained) => boolean,
  ): Promise<void> {
    const { retained, clock } = this.#services
    const filter = this.#filter(search.filter, search.tenant)
    const slices = new Slices(clock)
    const after = cursor === undefined ? '' : await this.#topicOf(cursor, filter, slices)
    for (const stored of retained.entries(filter, after, clock.now(), stride)) {
      if (stored !== undefined && this.#isWanted(stored, search) && !visit(stored)) return
      if (slices.isOver()) await slices.next()
    }
  }

  #isWanted(stored: PackedRetained, search: RetainedSearch): boolean {
    const { bytesAbove, bytesBelow, olderSeconds, newerSeconds } = search
    if (olderSeconds !== undefined || newerSeconds !== undefined) {
      const { seconds, isExact } = this.#ageOf(stored)
      if (seconds < (olderSeconds ?? 0)) return false
      // A deletion of recent messages must not take those that may be much older.
      if (newerSeconds !== undefined && (seconds > newerSeconds || !isExact)) return false
    }
    if (bytesAbove === undefined && bytesBelow === undefined) return true
    // The packed message is never shorter than its payload.
    if (stored.packed.length <= (bytesAbove ?? -1)) return false
    const { payloadLength } = this.#services.retained.unpack(stored)
    return payloadLength > (bytesAbove ?? -1) && payloadLength < (bytesBelow ?? Infinity)
  }

  /** In a cluster, messages have the time of their last change. A stamp without a node has the time of a command instead. */
  #ageOf({ stamp, serial }: PackedRetained): { readonly seconds: number; readonly isExact: boolean } {
    const { retained, clock } = this.#services
    if (stamp?.node && stamp.ms > 0) return { seconds: Math.max(0, clock.wall() - stamp.ms) / 1000, isExact: true }
    const nowMs = clock.now()
    const { atMs, isExact } = retained.setTime(serial, nowMs)
    return { seconds: (nowMs - atMs) / 1000, isExact }
  }

  #show(stored: PackedRetained, payload: boolean): RetainedItem {
    const message = this.#services.retained.unpack(stored)
    const { topic, qos, payloadLength } = message
    const key = message.publisher?.clientId
    return {
      topic: topic.shown,
      ...(topic.hiddenBytes > 0 && { tenant: TenantTopicPrefix.tenantOf(stored.name.slice(0, topic.hiddenBytes)) }),
      qos,
      bytes: payloadLength,
      ageSeconds: Math.floor(this.#ageOf(stored).seconds),
      ...expiryField(this.#services.clock, stored.expiresAtMs),
      ...(key !== undefined && { client: clientIdOf(key) }),
      ...(payload && contentOf(message)),
    }
  }

  /** The topic of a cursor; for a long one, the first topic with the same prefix if it was deleted meanwhile. */
  async #topicOf(cursor: string, filter: TopicFilter, slices: Slices): Promise<string> {
    const text = Buffer.from(cursor, 'base64url').toString()
    if (Buffer.from(text).toString('base64url') !== cursor)
      throw malformed('cursor: must be the `next` value from an earlier response')
    const cut = text.indexOf('\0')
    if (cut < 0) return text
    const prefix = text.slice(0, cut)
    const { retained, now } = this.#services
    for (const stored of retained.entries(filter, prefix, now(), stride)) {
      if (stored !== undefined && !stored.name.startsWith(prefix)) break
      if (stored !== undefined && shortened(stored.name) === text) return stored.name
      if (slices.isOver()) await slices.next()
    }
    return prefix
  }
}

/** Characters of a topic in a cursor: a URL has a limit, and a topic may have 65,535 bytes. */
const cursorCharacters = 1000
const hash = new KeyedHash('cursor')

function cursorOf(topic: string): string {
  return Buffer.from(shortened(topic)).toString('base64url')
}

/** The topic, or its prefix, U+0000 and its hash. */
function shortened(topic: string): string {
  if (topic.length <= cursorCharacters) return topic
  // Not between the halves of a surrogate pair, which could not be encoded.
  const prefix = topic.slice(0, cursorCharacters).replace(/[\ud800-\udbff]$/, '')
  return `${prefix}\0${hash.hash53(topic)}`
}
