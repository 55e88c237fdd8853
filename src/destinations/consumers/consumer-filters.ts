import { filterCovers, filterIntersection } from '../../base/message/filter-cover.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { Message } from '../../base/message/message.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { clientFilter } from '../../mqtt/tenant-topic-prefix.ts'
import { type TopicFilter, topicMatches } from '../../base/message/topic.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import {
  type DestinationFilter,
  nameOfAddress,
  routedForm,
  shownAddress,
  topicOfAddress,
  topicPrefixOf,
} from '../address.ts'
import type { AttachRequest } from '../consumer.ts'
import { bindingsOf, type Definition } from '../definition.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { anonymous, shareUsedUp } from '../../base/quotas/quotas.ts'
import { remedies, raiseLimit } from '../../base/message/remedies.ts'

export type ConsumerFilterParts = Pick<BrokerServices, 'host' | 'clock' | 'events' | 'topics' | 'tenants' | 'sessions'>

const maxListedChars = 1000
/** It tests for "#" before it removes the group. Other libraries can use the filter, so it is not refused. */
const nodeRedDiscards = 'Node-RED discards all messages of a shared subscription to a bare "#": use "+/#" instead'
/** What Node-RED generates unless a client ID is configured. Nothing else in its packets differs from those of mqtt.js. */
const nodeRedId = /^nodered_?[0-9a-f]{16}$/

/**
 * Compares the filter in a subscription with what its queue or stream delivers. Some libraries acknowledge and discard a
 * message whose topic does not match the filter of their subscription.
 */
export class ConsumerFilters {
  readonly #parts: ConsumerFilterParts
  readonly #log: LogThrottle

  constructor(parts: ConsumerFilterParts) {
    this.#parts = parts
    this.#log = new LogThrottle(parts.clock)
  }

  /** Checks a new subscription on the node of its destination. @returns a warning for the client @throws MqttError 0x8F */
  check({ address, client, group, expects }: AttachRequest, definition: Definition): string | undefined {
    if (expects === undefined || definition.kind === 'buffer') return undefined
    const given = shown(expects.filter)
    const own = [...new Set(bindingsOf(definition).map(({ filter }) => shown(filter)))]
    if (own.length === 1 && own[0] === given) return undefined
    const listed = `the filter${own.length > 1 ? 's' : ''} ${own.join(', ').slice(0, maxListedChars)}`
    const has = `${shownAddress(address)} has ${own.length === 0 ? 'no filter' : listed}`
    if (expects.mustCover) {
      if (own.every((filter) => filterCovers(given, filter))) return undefined
      const destination = { kind: definition.kind, name: nameOfAddress(shownAddress(address)), group }
      const form = routedForm(destination, own.length === 1 ? own[0]!.slice(0, maxListedChars) : 'FILTER')
      throw filterRefusal(`${has}, which the filter in the subscription must cover: subscribe to ${form}`)
    }
    if (expects.mustOverlap && given !== '#' && !own.some((filter) => filterIntersection(given, filter) !== undefined))
      throw filterRefusal(`${has}, so it collects nothing that the filter in the subscription matches`)
    return this.#warn(client, address, given, `${has}, and the one in the subscription has no effect`)
  }

  /** `$queue/plant/hall/#` is also EMQX's shared subscription to `plant/hall/#`, and only its author knows which is meant. */
  creates({ address, client, expects, closesOnDelete }: AttachRequest): void {
    if (expects?.mustCover !== false || closesOnDelete === true || !address.startsWith('$queue/')) return
    const filter = shown(expects.filter)
    const remedy = `if EMQX's shared subscription is meant, subscribe to $share/GROUP/${nameOfAddress(shownAddress(address))}/${filter}`
    this.#log.log('creates', (more) =>
      this.#parts.host.log.warn(
        { client: clientIdOf(client), address, filter, remedy, ...more },
        'a subscription creates a queue',
      ),
    )
  }

  /**
   * For a subscription that routes by filter. `check` is not enough: the filter of a destination can change, and it may hold
   * messages from before a change.
   * @param client session key
   * @returns a function that gives a message as the client gets it, or undefined if the client would discard it
   */
  adapterFor(client: string, destination: DestinationFilter): (message: Message) => Message | undefined {
    const { address } = destination
    const filter = destination.filter!
    if (shown(filter) === '#') this.#warn(client, address, '#', nodeRedDiscards)
    const direct = topicOfAddress(address)
    const substitute = this.#parts.topics.named(substituteTopic(destination))
    const reason = `${shownAddress(address)} has messages that the filter does not match, and the client will not receive them`
    return (message) => {
      const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs } = message
      if (topicMatches(filter, topic.name)) return message
      if (topic.name !== direct) return void this.#warn(client, address, shown(filter), reason)
      return new Message(substitute, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs)
    }
  }

  #warn(client: string, address: string, filter: string, reason: string): string {
    const { events, host } = this.#parts
    events.subscriptionWarning(client, filter, reason)
    this.#log.log(`${address} ${client}`, (more) =>
      host.log.warn(
        { client: clientIdOf(client), address, filter, reason, ...more },
        'check the filter in a subscription to a queue or stream',
      ),
    )
    return reason
  }
}

/**
 * Node-RED compares each topic with its subscription. Without a form that routes by filter, it accepts only the messages that are
 * published to the address.
 * @param client session key
 */
export function asReadBy(client: string, destination: DestinationFilter): DestinationFilter {
  if (destination.routesByFilter || !nodeRedId.test(clientIdOf(client))) return destination
  return { ...destination, filter: topicOfAddress(destination.address), routesByFilter: true }
}

/** For a subscription whose client would discard even the messages that are published to the address. */
export function discardedRefusal(client: string, destination: DestinationFilter): MqttError | undefined {
  const { filter } = destination
  if (filter === undefined || shown(filter) === '#' || asReadBy(client, destination) === destination) return undefined
  const form = routedForm(destination, shown(filter))
  return filterRefusal(`Node-RED would discard all messages of this subscription: subscribe to ${form}`)
}

function filterRefusal(why: string): MqttError {
  return new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', why, { remedy: remedies.destinationFilter })
}

/** For a subscription that creates a destination. @throws MqttError 0x97 */
export function checkTenantLimit(
  { tenants, events, sessions }: ConsumerFilterParts,
  hosted: ReadonlyMap<string, HostedDestination>,
  { address, client, owner = anonymous }: Pick<AttachRequest, 'address' | 'client' | 'owner'>,
): void {
  const tenant = topicPrefixOf(address)?.tenant
  const most = tenant === undefined ? undefined : tenants.get(tenant).limits.queues
  if (most === undefined) return
  const isOwn = ([other, { state }]: [string, HostedDestination]) =>
    state.origin === 'client' && other.endsWith(`@${tenant}`)
  const created = [...hosted].filter(isOwn)
  const ofUser = created.filter(([, { shareOwner }]) => shareOwner === owner).length
  if (ofUser < sessions.quotas.shareInTenant(most, created.length, ofUser)) return
  const key = `${tenants.keyOf(tenant!)}.queues`
  events.limitReached(key, clientIdOf(client), address)
  throw new MqttError(
    Reason.quotaExceeded,
    'MQTT-3.9.3',
    created.length < most
      ? shareUsedUp(owner, `tenants.${tenant}.queues`)
      : `the clients of its tenant may create ${most} queues and streams`,
    { remedy: raiseLimit(key) },
  )
}

/** The topic under which a subscription that routes by filter gets the messages that are published to the address. */
export function substituteTopic({ name, filter }: DestinationFilter): string {
  return filter!.replaceAll(/[+#]/g, name)
}

function shown(filter: string): string {
  return clientFilter(filter as TopicFilter)
}
