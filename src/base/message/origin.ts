/**
 * Who has published a message. These facts stay with it when an output publishes it again, in its dead letter, and in a replay.
 *
 * Add a new fact here, and the type checker shows each place that needs it: its default below, its tag in the store, its value
 * in `PublisherOrigins`, its field in dead letters and the REST API, and its values in `test/outputs/publisher-facts.test.ts`. That test also
 * asks for its variable in expressions.
 *
 * Wills, delayed messages, transactions, samples, previews and the default body of a webhook take the whole record, and need no
 * change. Some of them keep it as JSON, so a fact must be a string, a number or a boolean.
 */
export interface PublisherFacts {
  /** The client id. Empty: no client has published the message. */
  readonly client: string
  /** Empty: the client has no user name. */
  readonly user: string
}

/** What has happened to a message since it was published. */
interface RoutingFacts {
  /** The output or bridge that has published it, and does not get it back. Empty: none. */
  readonly output: string
  /** The destinations that get a copy of their own, for a partition or from a backlog, so that they ignore the message itself. */
  readonly partitioned: readonly string[]
  /** The full queues that do not take it. The node of its publisher has decided that. */
  readonly refusedBy: readonly string[]
  /** For the dead letter of an output, and for its replay. */
  readonly firstArrival: FirstArrival | undefined
  /** Whose share it uses as a retained message: a result of `ownerOf`. Undefined: that of anonymous clients. */
  readonly retainedOwner: string | undefined
  /** It was published with the retain flag, which this copy does not have. */
  readonly wasRetained: boolean
  /** It has deleted a retained message. Set in streams and partitions, which keep no retain flag. */
  readonly isDeletion: boolean
  /** Subscribers have had the message, and only its retain flag is new. So only bridges get it. */
  readonly isRetainOnly: boolean
  /** Another node has set a newer retained message for its topic. */
  readonly isOutdated: boolean
  /** A limit has kept it from being retained. If it has a stamp, it deletes the topic's outdated value on all nodes. */
  readonly isUnretained: boolean
  /** It has moved from the queue of a persistent member of a shared subscription, so members with QoS 0 come last. */
  readonly isBacklog: boolean
  /** Only in the record of a will: the fingerprint of the certificate of the connection that has left it. */
  readonly fingerprint: string | undefined
  /** Only in the record of a will: `grant` and `wasDenied` of its `WillSource`, as JSON. */
  readonly willVerdict: string | undefined
}

/** What only some messages have: one part for each protocol or feature. A part is undefined if none of its facts applies. */
export interface OriginParts {
  readonly amqp: AmqpPart | undefined
  readonly kafka: KafkaPart | undefined
  readonly sparkplug: SparkplugPart | undefined
  readonly command: CommandPart | undefined
}

/** For a message from an AMQP client, or one that has passed through an exchange. Change it with `withAmqp`. */
interface AmqpPart {
  /** The properties that an AMQP client has sent, for `decodeContentProperties`. They are in memory of their own. */
  readonly properties: Uint8Array | undefined
  /** The exchange to which it was published, if it has the topic of an alternate exchange or is a further copy. */
  readonly firstExchange: string | undefined
  /** Its routing key, and then those of the headers CC and BCC. Empty: it has only the key of its topic. */
  readonly routingKeys: readonly string[]
  /** For the copy that a key of CC or BCC gets: the topics of the keys before it, whose subscribers have the message. */
  readonly earlierTopics: readonly string[]
  /** A queue has written the header `x-death` in `properties`, and no client. */
  readonly hasDeaths: boolean
  /** It enters a delayed exchange, which takes the time from its header `x-delay`, or leaves one. */
  readonly isOfDelayedExchange: boolean
}

/** For a stream entry that only Kafka consumers receive. */
interface KafkaPart {
  /** It is a copy from an earlier part of its stream. */
  readonly isCopy: boolean
  /** It ends a transaction, and is sent as a control batch. */
  readonly isTransactionMarker: boolean
}

interface SparkplugPart {
  /** What its birth says about the message, as JSON. */
  readonly birth: string
}

/** For a message on the topic of an open command. */
interface CommandPart {
  /** The message is newer than the commands whose ID has at most this time, in Unix milliseconds. */
  readonly latestMs: number
}

/** When and where a message has first reached an output. */
export interface FirstArrival {
  /** In Unix milliseconds. */
  readonly atMs: number
  readonly offset: number
}

/**
 * What the broker knows about a message besides its packet. It goes with the message to the disk and to other nodes, and
 * clients can neither set nor read it. Many messages share one origin, so a change makes a new one: `{ ...origin, output }`.
 *
 * A new fact needs a field and its default here, and a row in `src/store/records/origin.ts`. If it concerns one protocol or
 * feature, it belongs in one of the `OriginParts`. For a fact about the publisher, see `PublisherFacts`.
 */
export interface Origin extends PublisherFacts, RoutingFacts, OriginParts {
  /** The user that an event or a dead letter is about. See `shareUserOf`. */
  readonly aboutUser: string | undefined
}

export const noPublisher: PublisherFacts = {
  client: '',
  user: '',
}

export const publisherFactNames = Object.keys(noPublisher) as readonly (keyof PublisherFacts)[]

const notRouted: RoutingFacts & OriginParts = {
  output: '',
  partitioned: [],
  refusedBy: [],
  firstArrival: undefined,
  retainedOwner: undefined,
  wasRetained: false,
  isDeletion: false,
  isRetainOnly: false,
  isOutdated: false,
  isUnretained: false,
  isBacklog: false,
  fingerprint: undefined,
  willVerdict: undefined,
  amqp: undefined,
  kafka: undefined,
  sparkplug: undefined,
  command: undefined,
}

const noAmqp: AmqpPart = {
  properties: undefined,
  firstExchange: undefined,
  routingKeys: [],
  earlierTopics: [],
  hasDeaths: false,
  isOfDelayedExchange: false,
}

/** The defaults within each part, which are not stored. Undefined: the fact is always stored with its part. */
export const partDefaults = {
  amqp: noAmqp,
  kafka: { isCopy: false, isTransactionMarker: false },
  sparkplug: { birth: undefined },
  command: { latestMs: undefined },
} satisfies { [Name in keyof OriginParts]: Record<keyof NonNullable<OriginParts[Name]>, unknown> }

/** The origin of a message about which nothing is known. Its values are the defaults, which are not stored. */
export const noOrigin: Origin = { ...noPublisher, aboutUser: undefined, ...notRouted }

export const kafkaCopyOrigin: Origin = { ...noOrigin, kafka: { ...partDefaults.kafka, isCopy: true } }

export const transactionMarkerOrigin: Origin = {
  ...noOrigin,
  kafka: { ...partDefaults.kafka, isTransactionMarker: true },
}

/** A copy of `origin` with these AMQP facts. Its other AMQP facts stay. */
export function withAmqp(origin: Origin, facts: Partial<AmqpPart>): Origin {
  return { ...origin, amqp: { ...amqpFactsOf(origin), ...facts } }
}

/** The AMQP part, or its defaults if the origin has none. */
export function amqpFactsOf(origin: Origin): AmqpPart {
  return origin.amqp ?? noAmqp
}

/** Whether the message has routing keys from the headers CC or BCC. */
export function hasFurtherKeys({ amqp }: Origin): boolean {
  return amqp !== undefined && amqp.routingKeys.length > 1
}

// Consecutive messages often have the same birth or command, and then share the part instead of allocating one each.
let lastSparkplug: SparkplugPart | undefined
let lastCommand: CommandPart | undefined

export function sparkplugPart(birth: string | undefined): SparkplugPart | undefined {
  if (birth === undefined) return undefined
  if (birth !== lastSparkplug?.birth) lastSparkplug = { birth }
  return lastSparkplug
}

export function commandPart(latestMs: number): CommandPart {
  if (latestMs !== lastCommand?.latestMs) lastCommand = { latestMs }
  return lastCommand
}

/** A copy of the facts about the publisher, without the other fields of `source`. A fact that older JSON lacks gets its default. */
export function publisherFactsIn(source: PublisherFacts): PublisherFacts {
  const facts: Record<keyof PublisherFacts, unknown> = { ...noPublisher }
  for (const name of publisherFactNames) facts[name] = source[name] ?? noPublisher[name]
  return facts as PublisherFacts
}

/** For a new message that is made from an earlier one: only the `PublisherFacts` and `aboutUser` stay. */
export function samePublisher(origin: Origin): Origin {
  return { ...origin, ...notRouted }
}

/** For a message that the broker publishes about a user. */
export function originAbout(user: string): Origin {
  return user === '' ? noOrigin : { ...noOrigin, aboutUser: user }
}

/** The user whose share of an output's buffer the message uses. */
export function shareUserOf({ user, aboutUser }: Origin): string {
  return aboutUser ?? user
}

/** The fields of a `Message` that the following functions read. */
interface WithOrigin {
  readonly origin: Origin
  readonly retain: boolean
  readonly payloadLength: number
}

/** Whether the message deletes a retained one, or did so before it lost its retain flag. */
export function deletesRetained({ origin, retain, payloadLength }: WithOrigin): boolean {
  return payloadLength === 0 && (retain || origin.wasRetained || origin.isDeletion)
}

/** The part of its origin that the readers of a queue or a named stream get with a message. */
export function originInStream(message: WithOrigin): Origin {
  const { sparkplug } = message.origin
  const kafka = message.origin.kafka?.isCopy ? kafkaCopyOrigin.kafka : undefined
  const isDeletion = deletesRetained(message)
  const base = amqpOriginOf(message.origin)
  return sparkplug === undefined && kafka === undefined && !isDeletion
    ? base
    : { ...base, sparkplug, kafka, isDeletion }
}

/** The facts do not count for the size of a message, so a client with a very long name must not add it to each one. */
export function isSearchablePublisher(client: string, user: string): boolean {
  return client !== '' && client.length + user.length <= 512
}

let lastInLog = { base: noOrigin, result: noOrigin }

/** What a queue or a named stream stores: `originInStream`, and the publisher for searches. */
export function originInLog(message: WithOrigin): Origin {
  if (message.origin.kafka?.isTransactionMarker) return message.origin
  const base = originInStream(message)
  const { client, user } = message.origin
  if (!isSearchablePublisher(client, user)) return base
  const { result } = lastInLog
  if (base !== lastInLog.base || client !== result.client || user !== result.user)
    lastInLog = { base, result: { ...base, client, user } }
  return lastInLog.result
}

// Messages come in runs with one origin, and the store encodes an origin only if it is another object than the last one.
let lastAmqpOrigin = noOrigin

/** Only what an AMQP client has sent. Each copy of a message for a consumer needs it. `noOrigin`: it came another way. */
export function amqpOriginOf({ amqp }: Origin): Origin {
  if (amqp === undefined) return noOrigin
  const { properties, firstExchange, routingKeys } = amqp
  if (properties === undefined && firstExchange === undefined) return noOrigin
  const last = amqpFactsOf(lastAmqpOrigin)
  if (properties !== last.properties || firstExchange !== last.firstExchange || routingKeys !== last.routingKeys)
    lastAmqpOrigin = { ...noOrigin, amqp: withoutRoutingState(amqp) }
  return lastAmqpOrigin
}

/** `earlierTopics` and `isOfDelayedExchange` matter only until the message has reached its recipients. */
function withoutRoutingState(amqp: AmqpPart): AmqpPart {
  const { earlierTopics } = noAmqp
  if (amqp.earlierTopics === earlierTopics && !amqp.isOfDelayedExchange) return amqp
  return { ...amqp, earlierTopics, isOfDelayedExchange: false }
}
