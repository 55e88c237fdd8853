import type { Page, PageRequest, SortKey } from '../../api/pages.ts'
import type { Recipient, SubscriberSummary, SubscriptionFilter, SubscriptionSummary } from '../../api/subscriptions.ts'
import { isTenantName, tenantNameRule } from '../../message/tenant-name.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { parseTopicName, Topic, topicMatches } from '../../message/topic.ts'
import { isDestinationKey, partitionIndex, partitionTopic, publicFilters } from '../../destinations/address.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import { PageSelection } from '../page-selection.ts'
import { pageSteps, shortKey, showPage } from '../pages.ts'
import { malformed, parseField } from '../http/problem.ts'
import { sessionConditions } from './session-filter.ts'
import { positionOf, type SessionIndex } from './session-index.ts'
import { shownFilter, subscriptionOptions } from './sessions.ts'
import { subscriptionSearch, type SubscriptionSearch } from './subscription-search.ts'
import { inSlices } from '../../util/steps.ts'
import type { AdminServices } from '../services.ts'

type SubscriptionServices = Pick<AdminServices, 'tree' | 'topics' | 'destinations' | 'clock'>

const shared = '$share/'

/** Lists the subscriptions of this node. */
export class SubscriptionAdmin {
  readonly #services: SubscriptionServices
  readonly #node: string
  readonly #index: SessionIndex

  constructor(services: SubscriptionServices, node: string, index: SessionIndex) {
    this.#services = services
    this.#node = node
    this.#index = index
  }

  /** By client id, then by filter. */
  async list(request: PageRequest & SubscriptionFilter): Promise<Page<SubscriptionSummary>> {
    const { limit, cursor, client, tenant } = request
    const prefix = tenant === undefined ? '' : new TenantTopicPrefix(tenant).text
    const search = subscriptionSearch(request.filter ? prefix + request.filter : '', request.group)
    let total = 0
    const evaluate = (value: unknown): boolean => {
      const count = search.count.evaluate(value)
      total += count
      return count > 0
    }
    const where = [...sessionConditions({ client, tenant }, 0), { column: search.count.column, evaluate }]
    const after = cursor && ([0, String(cursor[0])] as const)
    // The session of the cursor may have no subscription behind it, so there is one session more.
    const sessions = new PageSelection<Session>({ cursor: after, inclusive: true, limit: limit + 1 })
    await this.#index.offerTo(sessions, { where })
    const found = await inSlices(sessions.page(), this.#services.clock)
    const items: SubscriptionSummary[] = []
    const keys: SortKey[] = []
    for (const session of found.items)
      for (const { key, filter, grant } of subscriptionsOf(session, search)) {
        if (items.length === limit) break
        if (cursor !== undefined && key[0] === cursor[0] && key[1] <= cursor[1]) continue
        keys.push(key)
        items.push({ ...this.#subscriber(session), ...subscriptionOptions(session, filter, grant) })
      }
    return showPage({ items, keys, total, descending: false }, (item) => item)
  }

  /**
   * The sessions that a message on a topic is for, by client id. Of a shared group these are all members.
   * @throws AdminProblem for an invalid topic or tenant
   */
  async match(
    request: PageRequest & { readonly topic: string; readonly tenant?: string | undefined },
  ): Promise<Page<Recipient>> {
    const topic = topicOf(request.topic, request.tenant)
    const match = this.#services.tree.match(topic)
    const { hosted } = this.#services.destinations
    // Partitions subscribe to private topics. Partition 0 stands for all.
    const routed = [...hosted].flatMap(([address, { state }]) =>
      state.definition.partitions === undefined ||
      partitionIndex(address) > 0 ||
      !publicFilters(address, state.definition).some((one) => matches(one, topic))
        ? []
        : this.#services.tree.match(this.#services.topics.named(partitionTopic(address))).deliveries,
    )
    const order = {
      value: ({ subscriber }: Delivery<LocalSubscriber>) => clientOf(subscriber),
      id: ({ subscriber, group }: Delivery<LocalSubscriber>) =>
        shortKey(`${subscriber.clientId}\0${group?.name ?? ''}`),
    }
    const show = (delivery: Delivery<LocalSubscriber>): Recipient => this.#recipient(delivery, topic)
    return inSlices(pageSteps([...deliveriesOf(match), ...routed], request, order, show), this.#services.clock)
  }

  #recipient(delivery: Delivery<LocalSubscriber>, topic: Topic): Recipient {
    const { subscriber, qos, retainAsPublished, subscriptionIds = [], group } = delivery
    const address = clientIdOf(subscriber.clientId)
    const routed = isDestinationKey(subscriber.clientId) && this.#services.destinations.partitions.definitionOf(address)
    const all = routed ? publicFilters(address, routed) : [...subscriber.subscriptions.keys()]
    const filters = group ? [group.name] : all.filter((one) => matches(one, topic))
    return {
      ...this.#subscriber(subscriber),
      state: subscriber.online || isDestinationKey(subscriber.clientId) ? 'online' : 'offline',
      qos,
      retainAsPublished,
      subscriptionIds: [...subscriptionIds],
      filters: filters.map((filter) => shownFilter(filter)),
      allowed: subscriber.mayReceive(topic),
      ...(group && { next: group.peek(topic) === delivery }),
    }
  }

  #subscriber({ clientId, tenant }: LocalSubscriber): SubscriberSummary {
    return { client: clientIdOf(clientId), node: this.#node, tenant: tenant?.name }
  }
}

const clientOf = ({ clientId }: LocalSubscriber): string => shortKey(clientIdOf(clientId))

/** The matching subscriptions of a session in the order of the list. */
function subscriptionsOf(session: Session, search: SubscriptionSearch) {
  const position = positionOf(session.clientId)
  return Array.from(session.subscriptions)
    .filter(([filter]) => search.matches(filter))
    .map(([filter, grant]) => ({
      key: [position, shortKey(`${session.clientId}\0${filter}`)] as const,
      filter,
      grant,
    }))
    .sort((a, b) => (a.key[1] < b.key[1] ? -1 : 1))
}

function* deliveriesOf({ deliveries, groups }: Match<LocalSubscriber>): Generator<Delivery<LocalSubscriber>> {
  yield* deliveries
  for (const group of groups) yield* group.deliveries
}

function matches(filter: string, { name }: Topic): boolean {
  return !filter.startsWith(shared) && topicMatches(filter, name)
}

/** Bypasses the broker's topic table, so that queries do not add topics to it. */
function topicOf(text: string, tenant: string | undefined): Topic {
  if (tenant !== undefined && !isTenantName(tenant)) throw malformed(`tenant: a name has ${tenantNameRule}`)
  return parseField('topic', () => {
    const name = parseTopicName(text)
    const full = tenant === undefined ? name : new TenantTopicPrefix(tenant).topic(name)
    return new Topic(full, Buffer.from(full))
  })
}
