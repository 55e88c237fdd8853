import type { Page, PageRequest } from '../api/pages.ts'
import type { Recipient, SubscriberSummary, SubscriptionFilter, SubscriptionSummary } from '../api/subscriptions.ts'
import { isTenantName, tenantNameRule } from '../../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { parseTopicName, Topic, topicMatches } from '../../base/message/topic.ts'
import { isDestinationKey, partitionIndex, partitionTopic, publicFilters } from '../../destinations/address.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import { PageSelection } from '../page-selection.ts'
import { offerAll, shortKey, showPage } from '../pages.ts'
import { malformed, parseField } from '../http/problem.ts'
import { sessionConditions } from './session-filter.ts'
import { positionOf, type SessionIndex } from './session-index.ts'
import { omission, shownFilter, subscriptionOptions } from './sessions.ts'
import { subscriptionSearch, type SubscriptionSearch } from './subscription-search.ts'
import { inSlices, type Steps, visitInSteps } from '../../base/util/steps.ts'
import type { AdminServices } from '../services.ts'

type SubscriptionServices = Pick<AdminServices, 'tree' | 'topics' | 'destinations' | 'clock'>

const shared = '$share/'
const maxMatchingFilters = 100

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
    const uncounted: Session[] = []
    const evaluate = (value: unknown): boolean => {
      const count = search.count.evaluate(value)
      if (typeof count === 'number') total += count
      else uncounted.push(count)
      return typeof count === 'number' && count > 0
    }
    const where = [...sessionConditions({ client, tenant }, 0), { column: search.count.column, evaluate }]
    const after = cursor && ([0, String(cursor[0])] as const)
    // The session of the cursor may have no subscription behind it, so there is one session more.
    const sessions = new PageSelection<Session>({ cursor: after, inclusive: true, limit: limit + 1 })
    await this.#index.offerTo(sessions, { where })
    const { clock } = this.#services
    total += await inSlices(countAndOffer(sessions, uncounted, search), clock)
    const found = await inSlices(sessions.page(), clock)
    const page = await inSlices(subscriptionPage(found.items, search, { limit, cursor }), clock)
    return showPage({ ...page, total }, ({ session, filter, grant }) => ({
      ...this.#subscriber(session),
      ...subscriptionOptions(session, filter, grant),
    }))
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
    const { clock } = this.#services
    const selection = new PageSelection<Delivery<LocalSubscriber>>(request)
    await inSlices(offerAll(selection, [...deliveriesOf(match), ...routed], order), clock)
    return inSlices(this.#recipients(selection, topic), clock)
  }

  *#recipients(selection: PageSelection<Delivery<LocalSubscriber>>, topic: Topic): Steps<Page<Recipient>> {
    const page = yield* selection.page()
    const items: Recipient[] = []
    for (const delivery of page.items) {
      items.push(yield* this.#recipient(delivery, topic))
      yield
    }
    return showPage({ ...page, items }, (item) => item)
  }

  *#recipient(delivery: Delivery<LocalSubscriber>, topic: Topic): Steps<Recipient> {
    const { subscriber, qos, retainAsPublished, subscriptionIds = [], group } = delivery
    const address = clientIdOf(subscriber.clientId)
    const routed = isDestinationKey(subscriber.clientId) && this.#services.destinations.partitions.definitionOf(address)
    const filters = group ? [group.name] : []
    let omitted = 0
    const visit = (filter: string): void => {
      if (!matches(filter, topic)) return
      if (filters.length < maxMatchingFilters) filters.push(filter)
      else omitted++
    }
    const { subscriptions } = subscriber
    if (group === undefined) {
      if (routed) publicFilters(address, routed).forEach(visit)
      else yield* visitInSteps(subscriptions.keys(), subscriptions.size, visit)
    }
    return {
      ...this.#subscriber(subscriber),
      state: subscriber.online || isDestinationKey(subscriber.clientId) ? 'online' : 'offline',
      qos,
      retainAsPublished,
      subscriptionIds: [...subscriptionIds],
      filters: filters.map((filter) => shownFilter(filter)),
      ...omission(omitted),
      allowed: subscriber.mayReceive(topic),
      // With a hash strategy, the members do not take turns.
      ...(group?.strategy === 'balanced' && { next: group.peek(topic) === delivery }),
    }
  }

  #subscriber({ clientId, tenant }: LocalSubscriber): SubscriberSummary {
    return { client: clientIdOf(clientId), node: this.#node, tenant: tenant?.name }
  }
}

const clientOf = ({ clientId }: LocalSubscriber): string => shortKey(clientIdOf(clientId))

/** Offers the sessions that have matching subscriptions. @returns the number of these subscriptions */
function* countAndOffer(
  selection: PageSelection<Session>,
  sessions: readonly Session[],
  search: SubscriptionSearch,
): Steps<number> {
  let total = 0
  for (const session of sessions) {
    const before = total
    yield* visitInSteps(session.subscriptions, session.subscriptions.size, ([filter]) => {
      if (search.matches(filter)) total++
    })
    if (total > before) selection.offer(0, positionOf(session.clientId), session)
  }
  return total
}

interface ListedSubscription {
  readonly session: Session
  readonly filter: string
  readonly grant: number
}

/** One page of the matching subscriptions, without its total. @param sessions in the order of the list */
function* subscriptionPage(
  sessions: readonly Session[],
  search: SubscriptionSearch,
  range: PageRequest,
): Steps<Page<ListedSubscription>> {
  const selection = new PageSelection<ListedSubscription>(range)
  for (const session of sessions) {
    const position = positionOf(session.clientId)
    if (!selection.mayInclude(position)) continue
    const offers = visitInSteps(session.subscriptions, session.subscriptions.size, ([filter, grant]) => {
      if (search.matches(filter))
        selection.offer(position, shortKey(`${session.clientId}\0${filter}`), { session, filter, grant })
    })
    for (let isDone = false; !isDone; yield) {
      isDone = offers.next().done === true
      if (selection.isOverfull) yield* selection.trim()
    }
  }
  return yield* selection.page()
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
  if (tenant !== undefined && !isTenantName(tenant)) throw malformed(`tenant: must be ${tenantNameRule}`)
  return parseField('topic', () => {
    const name = parseTopicName(text)
    const full = tenant === undefined ? name : new TenantTopicPrefix(tenant).topic(name)
    return new Topic(full, Buffer.from(full))
  })
}
