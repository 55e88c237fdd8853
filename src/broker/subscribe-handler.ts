import type { SubscribeEntry, SubscribePacket, UnsubscribePacket, ProtocolVersion } from '../mqtt/packets.ts'
import { Message } from '../base/message/message.ts'
import { maxRetainedEndBytes, retainedEndProperty, retainedEndTopic } from '../base/message/retained-end.ts'
import { MqttError, Reason, allowedReason, subscribeReasons, errorOf } from '../base/message/reason.ts'
import { maxTopicBytes, parseFilter, type QoS, type TopicFilter } from '../base/message/topic.ts'
import { clientFilter } from '../mqtt/tenant-topic-prefix.ts'
import { hasInvalidName, invalidNameText, parseDestinationFilter, shownAddress } from '../destinations/address.ts'
import { asReadBy, discardedRefusal, substituteTopic } from '../destinations/consumers/consumer-filters.ts'
import type { StreamStart } from '../destinations/consumer.ts'
import { maxPartitions } from '../destinations/definition.ts'
import { hideOwnRetainedFilter } from '../routing/bridge-id.ts'
import { type Grant, packGrant, unpackGrant } from '../routing/delivery.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import { fitsInHandover } from '../sessions/property-entries.ts'
import { type Conditions, conditionsOf } from '../sessions/property-filters.ts'
import type { Session } from '../sessions/session.ts'
import { fullStore, type Lsn, skipsWaiting } from '../store/port.ts'
import { parseStart, startRule } from '../destinations/stream/start.ts'
import type { MqttClient } from '../clients/connections/mqtt-client.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  type FilterToCheck,
  maxGroupChars,
} from '../destinations/consumers/subscribe-checks.ts'
import { RemoteAckCounter } from '../coordination/port/cluster-port.ts'
import { type ConsumerRegistry, grantedQos } from '../destinations/consumers/consumer-registry.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import { isDefinite } from '../clients/connections/hook-results.ts'
import { holdWhileConnected } from '../clients/connections/client.ts'
import type { SentFilter } from '../base/message/topic-mapping.ts'
import { ambiguousQueueRefusal, continuesName, emqxFilterRefusal } from './rewrite/emqx-filters.ts'
import { otherSources, removeSource, sourceOf, subscriptionsFor, withSources } from './rewrite/sources.ts'
import type { TopicRewriting } from './rewrite/topic-rewriting.ts'
import { remedies, raiseLimit } from '../base/message/remedies.ts'

type SubscribeParts = Pick<
  BrokerServices,
  | 'store'
  | 'cluster'
  | 'hooks'
  | 'observer'
  | 'limits'
  | 'sessions'
  | 'tree'
  | 'retained'
  | 'topics'
  | 'ledger'
  | 'refusals'
  | 'gate'
  | 'audit'
  | 'hookRunner'
  | 'memory'
  | 'warnings'
  | 'commandOrdering'
> & { readonly consuming: ConsumerRegistry; readonly rewriting: TopicRewriting }

/** One filter of a SUBSCRIBE, until its reason code is known. */
interface RequestedFilter extends FilterToCheck {
  /** With the filter after rewriting. */
  readonly entry: SubscribeEntry
  /** Only for one of the subscriptions that replace the filter `sent`. */
  readonly rewritten?: { readonly sent: string; readonly source: SentFilter; readonly isRest: boolean }
  /** With the topic prefix of the client's tenant. */
  readonly filter: string
  readonly conditions?: Conditions | undefined
  /** Instead of the packet's. */
  readonly subscriptionId?: number
  readonly start?: StreamStart | undefined
  readonly starts?: readonly StreamStart[] | undefined
  readonly fixedPrefetch?: number | undefined
  readonly closesOnDelete?: boolean
}

/** The subscriptions for one entry of a SUBSCRIBE: one, unless the entry is wider than a `rewrite` rule. */
type EntryRequests = readonly RequestedFilter[]

/** The fields of a SUBSCRIBE that say what is asked for. */
type Requested = Pick<SubscribePacket, 'entries'> & Partial<Pick<SubscribePacket, 'userProperties'>>

/** A SUBACK while it is put together. */
interface SubscribeAnswer {
  readonly codes: number[]
  why: string | undefined
  userProperties?: Record<string, string> | undefined
  lsn: Lsn
  /** Counts the queues and streams that have not answered yet. */
  wait: RemoteAckCounter | undefined
  /** Called after SUBACK. */
  readonly starts: (() => void)[]
}

/** Handles SUBSCRIBE and UNSUBSCRIBE, and sends the retained messages that match a new subscription. */
export class SubscribeHandler {
  readonly #parts: SubscribeParts
  readonly #consuming: ConsumerRegistry
  /** The last record of a session's subscriptions, until a SUBACK has confirmed it. */
  readonly #unconfirmed = new WeakMap<Session, Lsn>()

  constructor(parts: SubscribeParts) {
    this.#consuming = parts.consuming
    this.#parts = parts
  }

  subscribe(from: MqttClient, packet: SubscribePacket): void {
    from.allowance?.charge(packet.entries.map(({ filter }) => filter))
    const byEntry = requestsOf(packet, from)
    authorizeFilters(this.#parts, from, byEntry.flat(), () => this.#grant(from, packet, byEntry))
  }

  /** As a SUBSCRIBE without SUBACK. The retained messages follow CONNACK. @param entries none is for a queue or stream */
  subscribeBeforeConnack(from: MqttClient, entries: readonly SubscribeEntry[], then: () => void): void {
    const { gate, cluster } = this.#parts
    const byEntry = requestsOf({ entries }, from).map((requests) => requests.map((one) => keepingOptions(one, from)))
    authorizeFilters(this.#parts, from, byEntry.flat(), () => {
      const { lsn } = this.#grantAll(from, byEntry, 0)
      const barrier = cluster.subscribeBarrier(lsn > 0)
      holdWhileConnected<void>(from, (answer) => gate.sendWhenConfirmed(from, lsn, barrier, () => answer()), then)
    })
  }

  unsubscribe(from: MqttClient, packet: UnsubscribePacket): void {
    const { gate } = this.#parts
    const session = from.session!
    from.allowance?.charge(packet.filters)
    const isBridge = from.bridge || from.producer !== undefined
    if (isBridge && packet.filters.includes(hideOwnRetainedFilter)) from.getsOwnRetained = true
    let lsn: Lsn = 0
    const filters = packet.filters.map((filter) => prefixedFilter(filter, from))
    const valid = filters.flatMap((filter, at) =>
      filter === undefined ? [] : [filter, ...subscriptionsFor(session, packet.filters[at]!, filter)],
    )
    // Property conditions end with their subscription, so its retained messages could no longer be selected.
    session.retainedFeeds?.cancel(
      new Set(valid.filter((filter) => session.propertyFilters?.conditions.get(filter)?.properties.length)),
    )
    const codes = filters.map((filter, at) => {
      if (filter === undefined) return Reason.topicFilterInvalid
      const sent = packet.filters[at]!
      const subscriptions = subscriptionsFor(session, sent, filter)
      for (const subscription of subscriptions) lsn = removeSource(this.#parts, session, subscription, sent)
      return subscriptions.length === 0 ? Reason.noSubscriptionExisted : Reason.success
    })
    const { packetId } = packet
    // It enters the gate only in its turn: a PUBREL behind it would never let QoS 2 retained messages complete.
    session.unsubackAfterRetained(new Set(valid), () =>
      gate.sendWhenDurable(from, lsn, (client) => client.unsuback(packetId, codes)),
    )
  }

  /** The retained messages wait for `releaseRetained`, or for the start of the connection. */
  #grantAll(from: MqttClient, byEntry: readonly EntryRequests[], subscriptionId: number): SubscribeAnswer {
    const session = from.session!
    const answer: SubscribeAnswer = { codes: [], why: undefined, lsn: 0, wait: undefined, starts: [] }
    // Replaces what earlier subscriptions to these filters have not sent yet.
    session.retainedFeeds?.cancel(new Set(byEntry.flat().flatMap(({ filter, denied }) => (denied ? [] : [filter]))))
    // Retained messages are sent after SUBACK.
    session.holdRetained()
    for (const requests of byEntry)
      if (requests[0]!.rewritten) this.#grantRewritten(from, requests, subscriptionId, answer)
      else this.#grantOne(from, requests[0]!, subscriptionId, answer)
    this.#parts.rewriting.subscribed(from)
    return answer
  }

  /** A filter that is wider than a rule gets the parts that its client may read, but never only the rest that no rule rewrites. */
  #grantRewritten(from: MqttClient, requests: EntryRequests, subscriptionId: number, answer: SubscribeAnswer): void {
    const session = from.session!
    const first = requests[0]!
    const { sent } = first.rewritten!
    if (this.#parts.rewriting.waitsForUpgrade(session))
      return this.#grantOne(from, { ...first, denied: olderNodes }, subscriptionId, answer)
    // A hook that fails has not said that the client may do without this part.
    const failed = requests.find(({ denied, rewritten }) => denied && !rewritten!.isRest && !isDefinite(denied))
    const allowed = requests.filter(({ denied }) => !denied)
    const rejected = failed ?? (allowed.every(({ rewritten }) => rewritten!.isRest) ? first : undefined)
    for (const { filter, entry, denied } of requests)
      if (denied && filter !== rejected?.filter && session.subscriptions.has(filter))
        this.#consuming.review.repeatDenied(from, filter, entry.qos, denied)
    if (rejected) return this.#grantOne(from, rejected, subscriptionId, answer)
    const added = allowed.filter(({ filter }) => !session.subscriptions.has(filter)).map(({ filter }) => filter)
    const at = answer.codes.length
    for (const request of allowed) this.#grantOne(from, request, subscriptionId, answer)
    const code = Math.max(...answer.codes.splice(at))
    answer.codes.push(code)
    if (code < 0x80) return
    session.retainedFeeds?.cancel(new Set(added))
    for (const filter of added) if (session.subscriptions.has(filter)) removeSource(this.#parts, session, filter, sent)
  }

  #grant(from: MqttClient, packet: SubscribePacket, byEntry: readonly EntryRequests[]): void {
    const { gate, cluster } = this.#parts
    const session = from.session!
    const answer = this.#grantAll(from, byEntry, packet.subscriptionId)
    if (answer.lsn > 0) this.#unconfirmed.set(session, answer.lsn)
    const confirmation = this.#sendEndMarker(from, packet)
    if (confirmation) answer.userProperties = { ...answer.userProperties, ...confirmation }
    // A waiting SUBACK must not keep the whole packet in memory.
    const { packetId } = packet
    const suback = (client: MqttClient) => {
      client.suback(packetId, answer.codes, answer.why, answer.userProperties)
      if (this.#unconfirmed.get(session) === answer.lsn) this.#unconfirmed.delete(session)
      session.releaseRetained()
      for (const start of answer.starts) start()
      this.#parts.commandOrdering?.ready(client)
    }
    if (answer.wait !== undefined) gate.sendWhenConfirmed(from, 0, answer.wait, () => {})
    // After SUBACK the client must get what is published on other nodes, so SUBACK waits until they know the subscription.
    gate.sendWhenConfirmed(from, answer.lsn, cluster.subscribeBarrier(answer.lsn > 0), suback)
  }

  /** @returns the user properties of SUBACK if the client has asked for a marker, and will get it */
  #sendEndMarker(connection: MqttClient, packet: SubscribePacket): Record<string, string> | undefined {
    const token = packet.userProperties?.find(([name]) => name === retainedEndProperty)?.[1]
    if (token === undefined || Buffer.byteLength(token) > maxRetainedEndBytes) return undefined
    const message = new Message(this.#parts.topics.named(retainedEndTopic), 0, false, Buffer.from(token))
    const subscriptionIds = packet.subscriptionId > 0 ? [packet.subscriptionId] : undefined
    const followsQos2 = packet.entries.some(({ qos }) => qos === 2)
    const isMarked =
      connection.sender.fits(message, 0, subscriptionIds) &&
      connection.session!.retainedFeeds?.addMarker({ connection, message, subscriptionIds, followsQos2 }) === true
    return isMarked ? { [retainedEndProperty]: token } : undefined
  }

  #grantOne(from: MqttClient, asked: RequestedFilter, subscriptionId: number, answer: SubscribeAnswer): void {
    const session = from.session!
    const request = (asked.rewritten ?? session.propertyFilters?.sentFilters) ? besideOtherSources(asked, from) : asked
    const { entry, filter, parsed, destination } = request
    const { tree, sessions, observer, store, retained, cluster } = this.#parts
    const grant = grantOf(entry, request.subscriptionId ?? subscriptionId)
    const existed = session.subscriptions.has(filter)
    const lacksStore = session.persistent && store.full
    // Devices subscribe again each time they connect, which needs no space on the disk.
    const skipsRecord = lacksStore && skipsWaiting(store) && isRepetition(session, request, grant)
    const denied =
      request.denied ??
      (lacksStore && !skipsRecord ? errorOf(fullStore(store), 'MQTT-3.9.3') : undefined) ??
      (existed ? undefined : this.#newFilterRefusal(session, request)) ??
      this.#sizeRefusal(session, request) ??
      (destination && discardedRefusal(session.clientId, destination)) ??
      (destination && this.#consuming.port.memoryRefusal(from, filter, request.conditions?.partition))
    if (denied || !parsed) {
      if (existed && request.denied) this.#consuming.review.repeatDenied(from, filter, entry.qos, request.denied)
      answer.why ??= denied?.message
      return void answer.codes.push(this.#refuse(from, entry.filter, denied))
    }
    session.subscribe(filter, packGrant(grant), request.conditions)
    tree.subscribe(session, parsed, grant)
    this.#consuming.review.granted(from, filter)
    // Shared subscriptions get no retained messages. With retain handling 1 only new subscriptions do [MQTT-3.3.1-9 to -11].
    const asksRetained = entry.retainHandling === 0 || (entry.retainHandling === 1 && !existed)
    const getsRetained = asksRetained && destination === undefined && parsed.group === undefined
    if (getsRetained || entry.retainHandling === 2) cluster.retained.subscribed(session, filter, getsRetained)
    const sendRetained = (): Lsn => (getsRetained ? session.sendRetained(filter, retained) : 0)
    if (skipsRecord) {
      sendRetained()
      answer.lsn = this.#unconfirmed.get(session) ?? 0
    } else answer.lsn = store.atomically(() => Math.max(sessions.recordSubscription(session, filter), sendRetained()))
    if (!from.listener.isProgram) observer.subscribed?.(clientIdOf(session.clientId), filter, entry.qos)
    if (destination) return this.#consume(from, request, existed, answer)
    answer.codes.push(asked.entry.qos)
  }

  /** SUBACK waits for the node that has the queue or stream, which may refuse. */
  #consume(from: MqttClient, request: RequestedFilter, existed: boolean, answer: SubscribeAnswer): void {
    const { entry, filter, destination, start, starts, fixedPrefetch, closesOnDelete, mayCreate } = request
    const at = answer.codes.push(grantedQos(from.session!, filter, entry.qos)) - 1
    const wait = (answer.wait ??= new RemoteAckCounter())
    const asRead = asReadBy(from.session!.clientId, destination!)
    const { name, address, filter: named, routesByFilter } = asRead
    const isAmbiguous = mayMeanEmqx(request, from)
    const isNotCreated = asRead !== destination || (isAmbiguous && continuesName(clientFilter(named as TopicFilter)))
    const options = {
      start,
      starts,
      fixedPrefetch,
      closesOnDelete,
      // The stored offset may be that of the client's other session.
      resets: start !== undefined || !(existed || this.#parts.cluster.handover.awaitsMerge(from.session!)),
      create: mayCreate && !isNotCreated ? named : undefined,
      expects: named === undefined ? undefined : { filter: named, mustCover: routesByFilter, mustOverlap: isAmbiguous },
    }
    const opened = (refusal: MqttError | undefined, offset?: number, warning?: string, offsets?: number[]): void => {
      if (warning !== undefined) answer.userProperties = { ...answer.userProperties, 'filter-warning': warning }
      // With it, a reader that loses its connection before the first message can continue without a gap.
      if (start === 'latest' && offset !== undefined && answer.codes.length === 1)
        answer.userProperties = { ...answer.userProperties, 'stream-offset': String(offset) }
      if (start === 'latest' && offsets !== undefined && answer.codes.length === 1)
        answer.userProperties = { ...answer.userProperties, 'stream-offsets': offsets.join() }
      if (refusal) {
        if (isAmbiguous && refusal.reason === Reason.topicFilterInvalid)
          refusal = ambiguousQueueRefusal(name, clientFilter(destination!.filter as TopicFilter), refusal)
        answer.why ??= refusal.message.replaceAll(address, () => shownAddress(address))
        answer.codes[at] = this.#refuse(from, entry.filter, refusal)
        this.#consuming.unsubscribe(from, filter)
      }
      wait.release()
    }
    wait.hold()
    answer.starts.push(this.#consuming.subscribe(from, filter, options, opened))
  }

  /** Counts a refused filter. @returns its reason code */
  #refuse(from: MqttClient, filter: string, denied: MqttError | undefined): number {
    countRefusedFilter(this.#parts, from, filter, denied)
    return from.version === 5 && denied ? allowedReason(subscribeReasons, denied.reason) : 0x80
  }

  #sizeRefusal(session: Session, { filter, conditions }: RequestedFilter): MqttError | undefined {
    if (session.connection?.listener.isProgram) return undefined
    const why = this.#parts.sessions.charges.refuseSubscription(session, filter, conditions)
    return why === undefined ? undefined : tooMany(why)
  }

  #newFilterRefusal(session: Session, { filter, parsed, destination }: RequestedFilter): MqttError | undefined {
    const { limits, warnings, memory } = this.#parts
    if (((destination ?? parsed)?.group?.length ?? 0) > maxGroupChars) return groupTooLong
    if (session.connection?.listener.isProgram) return undefined
    if (memory.refusesNew) return tooMany('the broker is low on memory', memory.remedy)
    const most = limits.subscriptionsPerSession
    if (session.subscriptions.size >= most) {
      warnings.subscriptionLimit(session, filter, 'subscriptionsPerSession')
      return tooMany(`a session is limited to ${most} subscriptions`, remedies.subscriptions)
    }
    const why = this.#parts.sessions.charges.tenantShares.subscriptionRefusal(session, session.subscriptions.size)
    if (why === undefined) return undefined
    return tooMany(why, raiseLimit(warnings.subscriptionLimit(session, filter, 'subscriptions')))
  }
}

/** The last one is for partitions that are added later. */
const maxStarts = maxPartitions + 1
const groupTooLong = new MqttError(
  Reason.topicFilterInvalid,
  'MQTT-3.9.3',
  `the group name is longer than ${maxGroupChars} characters`,
)

const olderNodes = new MqttError(
  Reason.implementationError,
  'godwit',
  'the subscriptions of a persistent session cannot be rewritten while a node runs 0.9.0',
  { remedy: 'upgrade all nodes; godwit cluster status lists their versions' },
)

/**
 * Whether `$queue/NAME/FILTER` may be EMQX's shared subscription to `NAME/FILTER`. It is not if the client uses godwit's user
 * properties, as godwit's library does, or may not subscribe to those topics.
 */
function mayMeanEmqx({ destination, closesOnDelete, fixedPrefetch }: RequestedFilter, from: MqttClient): boolean {
  const { kind, name, filter, routesByFilter } = destination!
  if (kind !== 'queue' || filter === undefined || routesByFilter) return false
  if (closesOnDelete || fixedPrefetch !== undefined || from.listener.isProgram) return false
  const isShared = false
  return (
    from.session!.rights?.mayFilter(`${name}/${clientFilter(filter as TopicFilter)}` as TopicFilter, isShared) !== false
  )
}

function grantOf({ qos, noLocal, retainAsPublished }: SubscribeEntry, subscriptionId: number): Grant {
  return { qos, noLocal, retainAsPublished, subscriptionId }
}

/** Whether the session has this subscription already, and nothing of it must be stored. Retained messages with QoS 2 would be. */
function isRepetition(session: Session, { filter, destination, conditions }: RequestedFilter, grant: Grant): boolean {
  if (grant.qos === 2 || destination !== undefined) return false
  const isSame = JSON.stringify(conditions) === JSON.stringify(session.propertyFilters?.conditions.get(filter))
  return isSame && !conditions?.properties.length && session.subscriptions.get(filter) === packGrant(grant)
}

function tooMany(why: string, remedy?: string): MqttError {
  return new MqttError(Reason.quotaExceeded, 'MQTT-3.9.3', why, { remedy })
}

function requestsOf(packet: Requested, from: MqttClient): EntryRequests[] {
  const conditions = conditionsOf(packet.userProperties ?? [])
  return packet.entries.map((entry): EntryRequests => {
    const sent = entry.filter
    try {
      const parts = from.rewriter?.filters(sent)
      if (parts === undefined) return [withOptions(requestOf(entry, from), packet, conditions)]
      return parts.map((part) => ({
        ...withOptions(requestOf({ ...entry, filter: part.filter }, from), packet, conditions),
        rewritten: { sent, source: sourceOf(sent, part), isRest: part.isRest },
      }))
    } catch (error) {
      return [{ entry, filter: sent, parsed: undefined, denied: refusalOf(error, from.version) }]
    }
  })
}

/** @throws MqttError for an invalid filter */
function requestOf(entry: SubscribeEntry, { topicPrefix, listener }: MqttClient): RequestedFilter {
  const { filter } = entry
  const asSent = parseFilter(filter)
  const denied = listener.isProgram ? undefined : emqxFilterRefusal(asSent.filter)
  if (!topicPrefix) return { entry, filter, parsed: asSent, denied }
  const within = topicPrefix.filter(filter)
  return { entry, filter: within, parsed: parseFilter(within), denied }
}

/** Does not lower the QoS that the subscription has already. */
function keepingQos(request: RequestedFilter, { session, listener }: MqttClient): RequestedFilter {
  const existing = unpackGrant(session!.subscriptions.get(request.filter) ?? 0).qos
  const qos = Math.min(Math.max(request.entry.qos, existing), listener.maxQos) as QoS
  return { ...request, entry: { ...request.entry, qos } }
}

/** A client that resumes its session does not repeat the options of its own subscription. */
function keepingOptions(request: RequestedFilter, from: MqttClient): RequestedFilter {
  const { subscriptions, propertyFilters } = from.session!
  const { noLocal, retainAsPublished, subscriptionId } = unpackGrant(subscriptions.get(request.filter) ?? 0)
  const entry = { ...request.entry, noLocal, retainAsPublished }
  const conditions = propertyFilters?.conditions.get(request.filter)
  return keepingQos({ ...request, entry, subscriptionId, conditions }, from)
}

/** Other filters of the client may have been rewritten to the same subscription, and must keep what they have asked for. */
function besideOtherSources(request: RequestedFilter, from: MqttClient): RequestedFilter {
  if (request.denied) return request
  const { filter, rewritten } = request
  const source = rewritten?.source ?? { mappings: [] }
  const others = otherSources(from.session!, filter, source)
  const conditions = withSources(request.conditions, [...others, source])
  if (conditions !== undefined && !fitsInHandover(filter, conditions))
    return { ...request, denied: tooMany('the filters that are rewritten to this subscription are too long') }
  return { ...(others.length === 0 ? request : keepingQos(request, from)), conditions }
}

/** Adds what the user properties of SUBSCRIBE and the address of a queue or stream ask for. */
function withOptions(
  request: RequestedFilter,
  { entries, userProperties = [] }: Requested,
  conditions: Conditions | undefined,
): RequestedFilter {
  const { filter, parsed } = request
  if (request.denied || !parsed) return request
  const invalid = (why: string): RequestedFilter => ({
    ...request,
    denied: new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', why),
  })
  const destination = parseDestinationFilter(parsed)
  if (parsed.group !== undefined && /^\$(queue|stream):/.test(parsed.group) && !destination?.routesByFilter)
    return invalid('the form is $share/$queue:NAME/FILTER or $share/$stream:NAME[:GROUP]/FILTER, with a valid name')
  if (destination === undefined && hasInvalidName(clientFilter(parsed.filter))) return invalid(invalidNameText)
  const { group } = destination ?? parsed
  if (conditions !== undefined && !fitsInHandover(filter, conditions))
    return invalid('the filter and its match: properties are too long')
  if (conditions !== undefined && (group !== undefined || destination?.kind === 'queue'))
    return invalid('match: properties are not supported where subscribers share messages')
  if (destination === undefined) return conditions === undefined ? request : { ...request, conditions }
  const { kind, address, filter: create, routesByFilter } = destination
  if (kind === 'queue' && group !== undefined)
    return invalid(`consumers of a queue share its messages: subscribe to ${shownAddress(address)}`)
  if (routesByFilter && Buffer.byteLength(substituteTopic(destination)) > maxTopicBytes)
    return invalid('the filter is too long')
  if (create?.startsWith('$share')) return invalid('the filter of a queue or stream cannot be a shared subscription')
  const offset = userProperties.find(([name]) => name === 'stream-offset')?.[1]
  const list = userProperties.find(([name]) => name === 'stream-offsets')?.[1].split(',', maxStarts + 1)
  if (list !== undefined && entries.length > 1) return invalid('stream-offsets needs a SUBSCRIBE with one filter')
  const starts = list?.slice(0, maxStarts).flatMap((text) => parseStart(text) ?? [])
  if (starts?.length !== list?.length) return invalid(`stream-offsets must list, for each partition, ${startRule}`)
  const partition = userProperties.find(([name]) => name === 'stream-partition')?.[1]
  if (partition !== undefined && !/^\d{1,5}$/.test(partition)) return invalid('stream-partition must be a number')
  if (partition !== undefined) conditions = { properties: conditions?.properties ?? [], partition: Number(partition) }
  const start = offset === undefined ? starts?.[0] : parseStart(offset)
  if (offset !== undefined && start === undefined) return invalid(`stream-offset must be ${startRule}`)
  const prefetch = userProperties.find(([name]) => name === 'consumer-prefetch')?.[1]
  if (prefetch !== undefined && !/^[1-9]\d{0,4}$/.test(prefetch))
    return invalid('consumer-prefetch must be from 1 to 99999')
  const fixedPrefetch = prefetch === undefined ? undefined : Number(prefetch)
  const closesOnDelete = userProperties.some(([name, value]) => name === 'consumer-on-delete' && value === 'disconnect')
  return { ...request, conditions, destination, start, starts, fixedPrefetch, closesOnDelete, mayCreate: true }
}

/** A filter with the topic prefix of the client's tenant; undefined: it is invalid. */
function prefixedFilter(filter: string, { topicPrefix, version }: MqttClient): string | undefined {
  try {
    parseFilter(filter)
    return topicPrefix ? topicPrefix.filter(filter) : filter
  } catch (error) {
    refusalOf(error, version)
    return undefined
  }
}

/**
 * The error for a filter that is refused while the others of its packet are accepted.
 * @throws the fault if it makes the whole packet invalid [MQTT-4.13.1-1, 3.1.1: MQTT-4.8.0-1]
 */
function refusalOf(error: unknown, version: ProtocolVersion): MqttError {
  // MQTT 3.x has no shared subscriptions: there an invalid one is a valid filter that matches nothing.
  const isRefused = (reason: Reason) =>
    reason === Reason.topicFilterInvalid || (version < 5 && reason === Reason.protocolError)
  if (error instanceof MqttError && isRefused(error.reason)) return error
  throw error
}
