import { pastedArgument } from '../../base/message/pasted-argument.ts'
import type { Denial } from '../../base/message/remedy.ts'
import { explainDenial, receivingNeeds } from '../../clients/access/rules/denial.ts'
import { denialBy } from '../../broker/publish/admission/needs.ts'
import { explain } from '../../clients/access/rules/explain.ts'
import { ClientPermissions, QueuingPermissions } from '../../clients/access/rules/permissions.ts'
import { banTargetText } from '../../clients/access/bans/bans.ts'
import type { Check, RecentMessageRecord } from '../api/diagnostics.ts'
import { queueUseText } from '../api/queue-text.ts'
import { timeText } from '../../base/platform/host.ts'
import { addressed } from '../../broker/publish/admission/admission.ts'
import { type Address, reservedTopic } from '../../broker/publish/admission/address.ts'
import { remedies } from '../../base/message/remedies.ts'
import { publishActions, publishDenial } from '../../broker/publish/admission/permission-checks.ts'
import { explainPublishing } from '../../broker/publish/admission/rule-test.ts'
import type { Broker } from '../../broker/broker.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { originalOf } from '../../base/message/dead-letter-topic.ts'
import { Message } from '../../base/message/message.ts'
import { MqttError } from '../../base/message/reason.ts'
import { parseFilter, type QoS, topicMatches } from '../../base/message/topic.ts'
import { lacksExpiry, missingExpiry, neverExpires } from '../../mqtt/session-expiry.ts'
import { parseDestinationFilter } from '../../destinations/address.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { SharedGroup } from '../../routing/shared.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { limitsOfQueue, type QueueLimit } from '../../sessions/queue-limits.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry } from '../../store/port.ts'
import { anonymous, ownerText } from '../../base/quotas/quotas.ts'
import { type Steps, visitInSteps } from '../../base/util/steps.ts'
import { missing, parseField } from '../http/problem.ts'
import { subscriptionOptions } from '../sessions/sessions.ts'
import { consumerCheck } from '../destinations/why.ts'
import { hasOriginal } from '../../base/message/original-topic.ts'
import { clientOfPublisher } from '../../clients/connections/client.ts'
import { attempt } from '../../base/util/attempt.ts'
import { plural } from '../../base/util/quantities.ts'

/** A message that might be published. */
export interface PossibleMessage {
  /** As clients write it, without the prefix of their tenant. */
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  /** Bytes of the payload. */
  readonly size: number
  /** Client id of the publisher; undefined: somebody who may publish it. */
  readonly from?: string | undefined
}

/**
 * Explains whether a message would reach a client. The checks are those of `PublishPort` and `Session.deliver`, in the
 * same order; nothing is changed.
 *
 *   publisher's node:   explainPublish    permission ─▶ space ─▶ retain ─▶ durability
 *   subscriber's node:  explainDelivery   session ─▶ subscriptions, shared ─▶ receive ─▶ size ─▶ window ─▶ queue
 *
 * @throws AdminProblem 404 when the client has no session on this node
 */
export function* explainDelivery(
  broker: Broker,
  clientId: string,
  tenant: string | undefined,
  possible: PossibleMessage,
): Steps<{ checks: Check[]; recent: RecentMessageRecord[] }> {
  const session = findSession(broker, clientId, tenant)
  const banned = banChecks(broker, clientId, tenant, session)
  if (session === undefined && banned.length > 0) return { checks: banned, recent: [] }
  if (session === undefined) throw missing('session', clientId)
  const publisher =
    possible.from === undefined ? undefined : findSession(broker, possible.from, tenantOf(session.clientId))
  const topic = publisher
    ? rewrittenBy(broker, publisher, possible.topic)
    : possible.from === undefined
      ? yield* topicMeantBy(broker, session, possible)
      : possible.topic
  const sent = messageOf(broker, session, publisher, { ...possible, topic })
  // The client gets a delayed or half message under its final topic.
  const address = broker.admission.address('publish', sent.topic)
  const message = address instanceof MqttError ? sent : addressed(sent, address)
  const matching = yield* matchingSubscriptions(broker, session, message)
  const rewriting = rewriteChecks(session, message, publisher ? topic : possible.topic, topic, matching)
  const checks = [
    ...banned,
    ...rewriting,
    ...deliveryChecks(broker, session, message, matching, possible.from === clientId),
  ]
  return { checks, recent: recentMessages(broker, session, message.topic.shown) }
}

/** @throws AdminProblem 404 when the publisher has no session on this node */
export function explainPublish(
  broker: Broker,
  tenant: string | undefined,
  possible: PossibleMessage & { from: string },
): { checks: Check[]; rewrittenTo?: string } {
  const session = findSession(broker, possible.from, tenant)
  if (session === undefined) throw missing('session', possible.from)
  let topic: string
  try {
    topic = broker.rewriting.rewriterOf(session)?.topicName(possible.topic) ?? possible.topic
  } catch (error) {
    if (!(error instanceof MqttError)) throw error
    return { checks: [{ check: 'publish', result: 'no', found: error.message, change: remedies.rewrite }] }
  }
  const checks = [...publishChecks(broker, session, messageOf(broker, session, session, { ...possible, topic }))]
  if (topic === possible.topic) return { checks }
  const found = `${possible.topic} is rewritten to ${topic}`
  return { checks: [{ check: 'publish', result: 'note', found }, ...checks], rewrittenTo: topic }
}

// ── rewriting ────────────────────────────────────────────────────────────────────────────────────────────────────

/** Where the messages of a client on a topic go. */
function rewrittenBy({ rewriting }: Broker, session: Session, topic: string): string {
  return attempt(() => rewriting.rewriterOf(session)?.topicName(topic)) ?? topic
}

/** Without a publisher, the topic is taken as the subscriber would write it, unless its subscriptions match only the topic as it is. */
function* topicMeantBy(broker: Broker, session: Session, possible: PossibleMessage): Steps<string> {
  const rewriter = broker.rewriting.rewriterOf(session)
  if (rewriter === undefined) return possible.topic
  const { topic } = possible
  const subscribed = attempt(() => rewriter.filters(topic))?.[0]?.filter
  const rewritten = subscribed === undefined ? rewrittenBy(broker, session, topic) : parseFilter(subscribed).filter
  for (const candidate of [rewritten, topic]) {
    const message = messageOf(broker, session, undefined, { ...possible, topic: candidate })
    if ((yield* matchingSubscriptions(broker, session, message)).filters.length > 0) return candidate
  }
  return rewritten
}

function rewriteChecks(
  session: Session,
  { topic }: Message,
  given: string,
  meant: string,
  { filters }: MatchingSubscriptions,
): Check[] {
  const expected = (filters.length === 0 ? undefined : session.propertyFilters?.sentFilters?.of(topic)) ?? [topic]
  const names = expected.map(({ shown }) => shown).join(' and ')
  return [
    ...(given === meant ? [] : [`${given} is rewritten to ${meant}`]),
    ...(names === topic.shown ? [] : [`it receives ${topic.shown} as ${names}`]),
  ].map((found) => ({ check: 'subscriptions', result: 'note', found }))
}

// ── the publisher ────────────────────────────────────────────────────────────────────────────────────────────────

function* publishChecks(broker: Broker, publisher: Session, message: Message): Generator<Check, void, void> {
  const { hooks, limits, retained, store } = broker.parts
  const { topic, qos, retain, payloadLength } = message
  const { connection, tenant } = publisher
  const who = clientIdOf(publisher.clientId)
  yield connection === undefined
    ? { check: 'publisher', result: 'no', found: `the publisher ${who} is offline` }
    : { check: 'publisher', result: 'ok', found: `${who} is connected from ${connection.remote}` }
  const bytes = topic.wire.length + payloadLength + (qos > 0 ? 4 : 2)
  if (bytes + 5 > limits.packetBytes) yield tooLarge('packet', limits.packetBytes)
  if (payloadLength > limits.payloadBytes) yield tooLarge('payload', limits.payloadBytes)
  const address = broker.admission.address('publish', topic)
  if (address instanceof MqttError) return yield { check: 'publish', result: 'no', found: address.message }
  const reserved = broker.admission.eventDenial(address)
  if (reserved) return yield { check: 'publish', result: 'no', found: reserved.message }
  yield publishPermission(publisher, address, retain)
  const missing = broker.admission.missingDestination(address)
  if (missing)
    yield { check: 'publish', result: 'no', found: missing.message, change: 'create it, or correct the topic' }
  if (hooks.authorizePublish)
    yield {
      check: 'publish',
      result: 'note',
      found: 'the host application authorizes each message, so the outcome cannot be predicted',
    }
  if (address.kind === 'delayed') yield* delayChecks(broker, publisher, message)
  else if (address.kind === 'plain') yield* spaceChecks(broker, publisher, message)
  if (address.kind !== 'plain') return
  const refusal = retain && payloadLength > 0 ? retained.refusal(message, tenant?.limits.retained) : undefined
  if (refusal)
    yield {
      check: 'retain',
      result: 'note',
      found: `unless it is rejected, it is delivered but not retained, and deletes the topic's value: ${refusal.limit} is reached`,
    }
  const durability = broker.publishing.router.durabilityOf(topic, connection?.durability)
  if (qos > 0 && store.hasDisk)
    yield { check: 'durability', result: 'ok', found: `${durability}: ${acknowledged[durability]}` }
}

function tooLarge(part: 'packet' | 'payload', limit: number): Check {
  return {
    check: 'size',
    result: 'no',
    found: `its ${part} exceeds ${limit} bytes`,
    change: `raise limits.${part}Bytes`,
  }
}

const acknowledged = {
  replicated: 'the publish is acknowledged once queued copies are on disk and in the replica',
  fsync: 'the publish is acknowledged once queued copies are on disk',
  os: 'the publish is acknowledged once queued copies are written, before they are synced',
  memory: 'the publish is acknowledged immediately, and queued copies are lost in a crash',
}

/** A message that cannot be stored for one of its recipients is refused for all. */
function* spaceChecks(broker: Broker, publisher: Session, message: Message): Generator<Check, void, void> {
  const { tree } = broker.parts
  const { router } = broker.publishing
  const durability = router.durabilityOf(message.topic, publisher.connection?.durability)
  const why = broker.publishing.capacity.refusal(message, publisher, durability, false)?.message
  if (why === undefined) return
  const { deliveries, groups } = tree.match(message.topic)
  const isPersistent = isStorable(broker, message)
  const recipients = [...deliveries, ...groups.flatMap((group) => group.peekFor(message, isPersistent) ?? [])]
  const full = recipients.find(({ subscriber, qos }) =>
    subscriber.rejectsOverflow(Math.min(qos, message.qos), isPersistent),
  )
  const limit = full?.subscriber.outbox?.limitReached
  if (full === undefined || limit === undefined) return yield { check: 'room', result: 'no', found: why }
  const found = `${why}: that of ${clientIdOf(full.subscriber.clientId)}`
  const change = `raise limits.${limit} (${queueLimit(broker, limit)}), or purge the queue`
  yield { check: 'room', result: 'no', found, change }
}

/** As `Message.persistent` will be. */
function isStorable(broker: Broker, { topic, publisher }: Message): boolean {
  const connection = clientOfPublisher(publisher)
  return broker.parts.store.hasDisk && broker.publishing.router.durabilityOf(topic, connection?.durability) !== 'memory'
}

/** The value of a limit that a queue has reached. */
function queueLimit({ parts: { limits, sessions } }: Broker, limit: QueueLimit): number {
  if (limit === 'queueBytesTotal') return sessions.queueQuotas.totalBytes
  return limit === 'queueDiskPercent' ? (sessions.queueQuotas.diskPercent ?? 100) : limitsOfQueue(limits, false)[limit]
}

function* delayChecks({ parts }: Broker, { owner }: Session, message: Message): Generator<Check, void, void> {
  const why = parts.delayed.refusalFor(message, owner)
  if (why !== undefined) yield { check: 'room', result: 'no', found: why }
}

const noAddress = '; its address is not known until it connects again'
const beforeLogIn = 'its permissions are unknown until it next authenticates'

function publishPermission(session: Session, address: Address, retain: boolean): Check {
  const { rights, tenant } = session
  const permitted = { rights, hasTenant: tenant !== undefined }
  const actions = publishActions(retain, false)
  const denial = publishDenial(permitted, address, actions)
  const check = 'publish'
  if (rights === undefined)
    return { check, result: denial ? 'no' : 'ok', found: denial?.message ?? 'no ACL rules apply to it' }
  if (!(rights instanceof ClientPermissions)) return { check, result: denial ? 'no' : 'ok', found: beforeLogIn }
  const { decisions } = explainPublishing({ ...permitted, ...rights.basis }, address, actions)
  const { action, why, allowed } = decisions.find((one) => !one.allowed) ?? decisions[0]!
  const doubt = rights instanceof QueuingPermissions ? noAddress : ''
  if (!denial) return { check, result: 'ok', found: why }
  if (denial === reservedTopic) return notPermitted(action, why, { remedy: remedies.reservedTopic })
  return notPermitted(
    action,
    (allowed ? sharedId : why) + doubt,
    denialBy(rights, retain ? 'retain' : 'publish', address.feature ?? address.topic.shown),
  )
}

function receivePermission(session: Session, { topic }: Message): Check {
  const { rights } = session
  const check = 'receive'
  if (rights === undefined) return { check, result: 'ok', found: 'no ACL rules apply to it' }
  if (!(rights instanceof ClientPermissions)) return { check, result: 'ok', found: beforeLogIn }
  const isQueuing = rights instanceof QueuingPermissions
  const { basis } = isQueuing ? rights.anywhere : rights
  const { policies, subject } = basis
  const { allowed, why } = explain(policies, subject, 'receive', topic.shown)
  if (rights.receives(topic)) return { check, result: 'ok', found: isQueuing ? why + noAddress : why }
  const denial = explainDenial(basis, receivingNeeds(topic.shown))
  if (!allowed) return notPermitted('receive', why, denial)
  if (!hasOriginal(topic.shown)) return notPermitted('receive', denial?.cause ?? sharedId, denial)
  const original = explain(policies, subject, 'receive', originalOf(topic.shown))
  return notPermitted('receive', `on the original topic, ${original.why}`, denial)
}

const sharedId = 'other users may have the same client ID, so rules for that ID allow nothing'

function notPermitted(action: string, why: string, denial: Pick<Denial, 'remedy'> | undefined): Check {
  const check = action === 'receive' ? 'receive' : 'publish'
  return { check, result: 'no', found: `${action} is not permitted: ${why}`, change: denial?.remedy }
}

// ── the subscriber ───────────────────────────────────────────────────────────────────────────────────────────────

/** Most subscriptions that an explanation names. */
const maxNamedSubscriptions = 100

/** The first subscriptions of a session that match a topic. */
interface MatchingSubscriptions {
  readonly filters: (readonly [filter: string, grant: number])[]
  /** Matching filters that are not in `filters`. */
  omitted: number
  /** For the queues and streams that it reads. */
  readonly consumed: Check[]
}

function* matchingSubscriptions(broker: Broker, session: Session, { topic }: Message): Steps<MatchingSubscriptions> {
  const matching: MatchingSubscriptions = { filters: [], omitted: 0, consumed: [] }
  const { filters, consumed } = matching
  yield* visitInSteps(session.subscriptions, session.subscriptions.size, (subscription) => {
    const [text] = subscription
    const parsed = parseFilter(text)
    if (parseDestinationFilter(parsed) !== undefined) {
      const check = consumerCheck(broker.destinations, text, topic.name)
      if (check && consumed.length < maxNamedSubscriptions) consumed.push(check)
    } else if (topicMatches(parsed.filter, topic.name)) {
      if (filters.length < maxNamedSubscriptions) filters.push(subscription)
      else matching.omitted++
    }
  })
  return matching
}

function* deliveryChecks(
  broker: Broker,
  session: Session,
  message: Message,
  { filters, omitted, consumed }: MatchingSubscriptions,
  isOwn: boolean,
): Generator<Check, void, void> {
  const { topic } = message
  yield sessionCheck(broker, session)
  if (filters.length === 0) return yield* unsubscribedChecks(broker, session, message, consumed)
  const named = filters.map(([filter, packed]) => subscriptionText(session, filter, packed)).join(', ')
  const client = pastedArgument(clientIdOf(session.clientId)) ?? 'ID'
  const found = omitted === 0 ? named : `${named}, and ${omitted} more, which "godwit subs ls --client ${client}" lists`
  yield { check: 'subscriptions', result: 'ok', found }
  const conditions = filters.flatMap(([filter]) => session.propertyFilters?.conditions.get(filter)?.properties ?? [])
  if (session.excludes(message)) {
    const wanted = conditions.map(([name, value]) => `${name}=${value}`).join(', ')
    yield {
      check: 'subscriptions',
      result: 'note',
      found: `a property filter passes only messages with the user properties ${wanted}`,
    }
  }
  const match = broker.tree.match(topic)
  const plain = match.deliveries.find(({ subscriber }) => subscriber === session)
  const delivery = isOwn ? plain?.own : plain
  const groups = match.groups.filter((group) => group.has(session))
  if (broker.tree.hashesClients) broker.parts.publisherOrigins.setOriginForDestination(message)
  const nextOf = (group: (typeof groups)[number]) => group.peekFor(message, isStorable(broker, message))
  const picked = groups.slice(0, maxNamedSubscriptions).map((group) => ({ group, next: nextOf(group) }))
  const own = groups.map(nextOf).find((member) => member?.subscriber === session)
  if (plain !== undefined && delivery === undefined && own === undefined)
    yield {
      check: 'subscriptions',
      result: 'no',
      found: 'the client is the publisher, and its subscription sets No Local',
    }
  yield receivePermission(session, message)
  const isElsewhere = delivery === undefined && own === undefined
  for (const { group, next } of picked) {
    const isOnly = delivery === undefined && next?.subscriber === session
    const depends = isOnly && broker.parts.cluster.forwarding.membersOf(group.name) > 0
    yield { ...sharedCheck(group, next, session, isElsewhere), ...(depends && conditionOf(group)) }
  }
  const used = delivery ?? own
  if (used) yield* transferChecks(broker, session, message, used)
}

/** No filter matches, but the client may get the message through a queue or stream. */
function unsubscribedChecks(broker: Broker, session: Session, message: Message, consumed: readonly Check[]): Check[] {
  const { topic } = message
  const { subscriptions } = session
  if (consumed.length > 0)
    return [...consumed, receivePermission(session, message), ...sizeChecks(session, message, message.qos)]
  const rejected = rejectedSubscription(broker, session, topic.shown)
  if (rejected) return [rejected]
  const count = subscriptions.size
  const mismatch = count === 1 ? 'its only subscription does not match' : `none of its ${count} subscriptions matches`
  const found = count === 0 ? 'it has no subscriptions' : `${mismatch} ${topic.shown}`
  return [{ check: 'subscriptions', result: 'no', found, change: 'subscribe to a filter that matches' }]
}

/** From the recent events, because a session keeps no trace of a rejected subscription. */
function rejectedSubscription({ parts }: Broker, session: Session, topic: string): Check | undefined {
  const { events } = parts.events.read({ type: 'refused', client: clientIdOf(session.clientId), limit: 1000 })
  const event = events.findLast(({ packet, tenant, topic: filter = '' }) => {
    const parsed = packet === 'SUBSCRIBE' && tenant === session.tenant?.name && attempt(() => parseFilter(filter))
    return parsed && topicMatches(parsed.filter, topic)
  })
  if (event === undefined) return undefined
  const found = `its subscription to ${event.topic} was rejected at ${timeText(event.wallMs)}: ${event.detail ?? event.reason}`
  return { check: 'subscriptions', result: 'no', found, change: event.remedy }
}

function banChecks(
  { bans }: Broker,
  client: string,
  tenant: string | undefined,
  session: Session | undefined,
): Check[] {
  const known = session ? { user: session.username ?? '', tenant: tenantOf(session.clientId) ?? '' } : { tenant }
  const ban = session?.connection ? undefined : bans.of({ client, ...known })
  if (ban === undefined) return []
  const until = ban.expiresMs === undefined ? '' : ` until ${timeText(ban.expiresMs)}`
  const found = `it cannot connect, because of the ban on ${banTargetText(ban)}${until}${ban.reason && ` (${ban.reason})`}`
  return [{ check: 'session', result: session ? 'waits' : 'no', found, change: 'remove it with "godwit bans rm"' }]
}

function sessionCheck(broker: Broker, { connection, endDueMs, expirySeconds, subscriptions }: Session): Check {
  const count = plural(subscriptions.size, 'subscription')
  if (connection) {
    const found = `online from ${connection.remote}, ${count}`
    if (!lacksExpiry(connection.version, connection.cleanStart, expirySeconds))
      return { check: 'session', result: 'ok', found }
    const { whileConnected, remedy } = missingExpiry
    return { check: 'session', result: 'note', found: `${found}; ${whileConnected}`, change: remedy }
  }
  const seconds = Math.round((endDueMs - broker.parts.now()) / 1000)
  const ends = Number.isFinite(seconds) && !neverExpires(expirySeconds)
  const end = ends ? `its session and queue expire in ${seconds} s` : 'its session never expires'
  return { check: 'session', result: 'note', found: `offline, ${count}; ${end}` }
}

function subscriptionText(session: Session, subscribed: string, packed: number): string {
  const {
    filter,
    qos,
    noLocal,
    retainAsPublished,
    subscriptionId: id,
  } = subscriptionOptions(session, subscribed, packed)
  const options = [`QoS ${qos}`, noLocal && 'No Local', retainAsPublished && 'Retain As Published', id && `id ${id}`]
  return `${filter} (${options.filter(Boolean).join(', ')})`
}

/** Each node prefers its own members of a shared group for messages that are published there. */
function conditionOf({ group, strategy }: SharedGroup<LocalSubscriber>): Pick<Check, 'condition'> {
  const when = strategy === 'balanced' ? 'it is published on the same node' : `${strategy} selects this node`
  return { condition: `if ${when}: group ${group} has members on other nodes, too` }
}

/** @param isOnly the client gets the message only through a shared subscription */
function sharedCheck(
  group: SharedGroup<LocalSubscriber>,
  next: Delivery<LocalSubscriber> | undefined,
  session: Session,
  isOnly: boolean,
): Check {
  const name = `group ${group.group}`
  if (next === undefined)
    return { check: 'shared', result: isOnly ? 'no' : 'note', found: `${name} has no member that may receive it` }
  if (next.subscriber === session)
    return { check: 'shared', result: 'ok', found: `${name}: it is the next of ${group.members} members` }
  const other = next.subscriber
  if (group.strategy !== 'balanced') {
    const found = `${name} uses ${group.strategy}, which selects ${clientIdOf(other.clientId)} among the members on this node`
    return { check: 'shared', result: isOnly ? 'no' : 'note', found }
  }
  const reason =
    other.online && !session.online
      ? 'which is online'
      : other.freeSlots > session.freeSlots
        ? session.freeSlots < 0
          ? 'whose queue is shorter'
          : `which has room for ${other.freeSlots} messages; this one has room for ${session.freeSlots}`
        : 'because members take turns'
  const found = `the next message of ${name} goes to ${clientIdOf(other.clientId)}, ${reason}`
  return { check: 'shared', result: isOnly ? 'no' : 'note', found }
}

/** As in `Session.deliverUnfiltered` and `Outbox`. */
function sizeChecks({ connection }: Session, message: Message, qos: QoS, subscriptionIds?: readonly number[]): Check[] {
  if (connection === undefined || connection.sender.fits(message, qos, subscriptionIds)) return []
  const found = `the packet exceeds the client's Maximum Packet Size (${connection.sender.maximumPacketBytes})`
  return [{ check: 'size', result: 'no', found, change: 'the client must set a larger limit in CONNECT' }]
}

function* transferChecks(
  broker: Broker,
  session: Session,
  message: Message,
  { qos: granted, subscriptionIds }: Delivery<LocalSubscriber>,
): Generator<Check, void, void> {
  const { connection } = session
  const qos = Math.min(message.qos, granted) as QoS
  yield* sizeChecks(session, message, qos, subscriptionIds)
  const isHeld = broker.sessions.backpressure.accepts(session, message.publisher)
  const { limits } = broker.parts
  if (qos > 0) return yield* queueChecks(broker, session, qos, isStorable(broker, message), isHeld)
  const change = message.qos === 0 ? 'publish with QoS 1' : 'subscribe with QoS 1'
  if (connection === undefined)
    yield { check: 'queue', result: 'no', found: 'it is offline, and QoS 0 messages are not queued', change }
  else if (connection.sender.congested) {
    const isSent = isHeld || connection.sender.hasBacklogSpace(message, limits.unsentBytes)
    yield { check: 'queue', result: isSent ? 'ok' : 'no', found: unsentText(limits, session), change }
  }
}

function unsentText({ unsentBytes }: Limits, { connection }: Session): string {
  return `${connection?.output.waitingBytes ?? 0} bytes are waiting to be sent to it (limits.unsentBytes: ${unsentBytes})`
}

/** For QoS 1 and 2. @param isHeld the publisher would be paused instead of losing the message */
function* queueChecks(
  broker: Broker,
  session: Session,
  qos: QoS,
  isPersistent: boolean,
  isHeld: boolean,
): Generator<Check, void, void> {
  const { limits } = broker.parts
  const { connection, outbox } = session
  const isCongested = connection?.sender.congested === true
  if (outbox !== undefined && outbox.window > 0 && connection !== undefined) {
    const isFull = outbox.unacked >= outbox.window
    const found = `${outbox.unacked} of ${outbox.window} messages are in flight`
    const change = isFull ? 'it must acknowledge them first' : undefined
    yield { check: 'window', result: isFull ? 'waits' : 'ok', found, change }
  }
  if (isCongested) yield { check: 'window', result: 'waits', found: unsentText(limits, session) }
  const waiting = outbox?.waiting ?? 0
  const isBehind =
    connection === undefined || waiting > 0 || isCongested || (outbox?.unacked ?? 0) >= (outbox?.window ?? Infinity)
  const ownLimits = limitsOfQueue(limits, isPersistent && session.persistent)
  const use = queueUseText(waiting, ownLimits, 'queueMessages')
  const found = `${use} ${use === '1' ? 'message is' : 'messages are'} in its queue`
  if (!isBehind) return yield { check: 'queue', result: 'ok', found }
  if (outbox?.isFullFor(qos, isPersistent) !== true || isHeld) {
    const place = connection === undefined ? 'it is offline' : 'it is behind'
    return yield { check: 'queue', result: 'waits', found: `${place}; position ${waiting + 1}: ${found}` }
  }
  const limit = outbox.limitReached
  const isShare = (limit === 'queueBytesTotal' || limit === 'queueDiskPercent') && session.owner !== anonymous
  const share = isShare ? `, and the fair-share quota of ${ownerText(session.owner)} is used up` : ''
  const full = `its queue is full: limits.${limit} is ${queueLimit(broker, limit)}${share}`
  const change = `raise limits.${limit}, or purge the queue`
  yield limits.overflow === 'drop-oldest'
    ? { check: 'queue', result: 'waits', found: `${full}, and the oldest message is dropped to make room`, change }
    : { check: 'queue', result: 'no', found: full, change }
}

// ── earlier messages ─────────────────────────────────────────────────────────────────────────────────────────────

/** Entries of the queue that are searched. */
const maxSearched = 1000
const maxRecent = 20

function recentMessages(broker: Broker, session: Session, topic: string): RecentMessageRecord[] {
  const { events, store } = broker.parts
  const recent: RecentMessageRecord[] = []
  const found = events.read({ client: clientIdOf(session.clientId), limit: 1000 }).events
  for (const { type, packet, topic: eventTopic, reason = '', wallMs, count } of found) {
    const isUndelivered = type === 'dropped' || type === 'dead-letter'
    if (eventTopic !== topic || (!isUndelivered && packet !== 'PUBLISH')) continue
    const times = count === 1 ? '' : ` (${count} times)`
    recent.push({ state: isUndelivered ? type : 'refused', text: `${reason}${times}`, at: timeText(wallMs) })
  }
  const { outbox, number } = session
  if (outbox === undefined) return recent.slice(-maxRecent)
  const queued: RecentMessageRecord[] = []
  for (let seq = outbox.head, place = 0; seq < Math.min(outbox.next, outbox.head + maxSearched); seq++) {
    const state = outbox.entryOf(seq) & Entry.stateBits
    if (state === Entry.gone) continue
    place++
    const lsn = outbox.lsnOf(seq)
    // Messages that are only on disk are not read.
    const message = outbox.messageAt(seq)?.message ?? (lsn === 0 ? undefined : store.read(lsn, number, seq)?.message)
    if (message?.topic.shown !== topic || queued.length >= maxRecent) continue
    const isQueued = state === Entry.waiting
    const text = `position ${place}, ${plural(message.payloadLength, 'byte')}${isQueued ? '' : ', waits for an acknowledgement'}`
    queued.push({ state: isQueued ? 'queued' : 'in-flight', text })
  }
  return [...recent.slice(-maxRecent), ...queued]
}

// ── sessions and messages by name ────────────────────────────────────────────────────────────────────────────────

function findSession({ sessions }: Broker, clientId: string, tenant: string | undefined): Session | undefined {
  const plain = tenant === undefined ? sessions.get(clientId) : undefined
  if (plain !== undefined) return plain
  for (const session of sessions.values())
    if (clientIdOf(session.clientId) === clientId && (tenant === undefined || tenantOf(session.clientId) === tenant))
      return session
  return undefined
}

/** @throws AdminProblem 400 when the tenant cannot have the topic */
function messageOf(
  { parts }: Broker,
  { tenant }: Session,
  publisher: Session | undefined,
  { topic, qos, retain, size }: PossibleMessage,
): Message {
  const name = parseField('topic', () => parts.topics.named(tenant?.topicPrefix.topic(topic) ?? topic))
  return new Message(name, qos, retain, new Uint8Array(size), 0, size, undefined, Infinity, publisher)
}
