// From the flags and arguments of a declaration to the definition of a queue or stream, and their comparison with an existing one.
import {
  argumentsOf,
  type ClientDefinition,
  type Declaration,
  policyOf,
  queueDefaults,
  type QueueDefinition,
  streamDefaults,
  type StreamDefinition,
  unlimited,
} from '../../../destinations/definition.ts'
import { encodeTable, type FieldTable, type FieldValue } from '../../../base/message/amqp/field-table.ts'
import { type AmqpError, invalid } from '../wire/errors.ts'

/** What a client asks for. */
export interface QueueDeclaration {
  /** As the client writes it. Empty: the broker names the queue. */
  readonly name: string
  readonly isDurable: boolean
  readonly isExclusive: boolean
  readonly isAutoDelete: boolean
  readonly arguments: FieldTable
}

interface ArgumentRule {
  /** Completes "it must be …". */
  readonly expected: string
  readonly accepts: (value: FieldValue) => boolean
  /** Undefined: queues and streams can have it. */
  readonly kind?: ClientDefinition['kind']
  /** The value of the argument as a definition has it. */
  readonly effect: (definition: Partial<Omit<QueueDefinition, 'kind'> & Omit<StreamDefinition, 'kind'>>) => unknown
}

type Check = Pick<ArgumentRule, 'expected' | 'accepts'>

/** Ten years, as in RabbitMQ. */
const maxMs = 315_360_000_000
/** Of a quorum queue, as in RabbitMQ. Without a dead-letter exchange there is none, because RabbitMQ would drop the message. */
const defaultDeliveryLimit = 20
const maxArgumentBytes = 4096
const ageUnitSeconds = { Y: 365 * 86_400, M: 30 * 86_400, D: 86_400, h: 3600, m: 60, s: 1 } as const

const integer = (least: number, most = Infinity): Check => ({
  expected: most === Infinity ? `an integer of ${least} or more` : `an integer from ${least} to ${most}`,
  accepts: (value) => (typeof value === 'bigint' || Number.isInteger(value)) && inRange(Number(value), least, most),
})
const inRange = (value: number, least: number, most: number): boolean => value >= least && value <= most
const oneOf = (...texts: string[]): Check => ({
  expected: `one of ${texts.join(', ')}`,
  accepts: (value) => typeof value === 'string' && texts.includes(value),
})
const shortText: Check = {
  expected: 'a string of at most 255 bytes',
  accepts: (value) => typeof value === 'string' && Buffer.byteLength(value) <= 255,
}
const flag: Check = { expected: 'a boolean', accepts: (value) => typeof value === 'boolean' }
const age: Check = {
  expected: 'a number and one of the units Y, M, D, h, m and s, such as 7D',
  accepts: (value) => typeof value === 'string' && secondsOfAge(value) !== undefined,
}

/** The arguments that have an effect. Others are only stored; see `IgnoredArguments`. */
const rules: Readonly<Record<string, ArgumentRule>> = {
  'x-queue-type': { ...oneOf('classic', 'quorum', 'stream'), effect: () => undefined },
  'x-expires': { ...integer(1, maxMs), kind: 'queue', effect: (one) => one.declared?.unusedMs },
  'x-message-ttl': { ...integer(0, maxMs), kind: 'queue', effect: (one) => one.messageTtlMs },
  'x-dead-letter-exchange': { ...shortText, kind: 'queue', effect: (one) => one.deadLetterExchange?.exchange },
  'x-dead-letter-routing-key': { ...shortText, kind: 'queue', effect: (one) => one.deadLetterExchange?.routingKey },
  'x-max-length': { ...integer(0), kind: 'queue', effect: (one) => one.maxMessages },
  'x-max-length-bytes': { ...integer(0), effect: (one) => one.maxBytes },
  'x-max-priority': { ...integer(0, 255), kind: 'queue', effect: (one) => one.priorities },
  'x-overflow': {
    ...oneOf('drop-head', 'reject-publish', 'reject-publish-dlx'),
    kind: 'queue',
    effect: (one) => one.overflow === 'reject',
  },
  'x-single-active-consumer': { ...flag, kind: 'queue', effect: (one) => one.strategy === 'single-active' },
  'x-delivery-limit': { ...integer(-1), kind: 'queue', effect: (one) => one.maxDeliveries },
  'x-max-age': { ...age, kind: 'stream', effect: (one) => one.maxAgeSeconds },
}

export function hasEffect(argument: string): boolean {
  return Object.hasOwn(rules, argument)
}

/** The arguments with an effect among the headers of a protocol that has only text. `definitionOf` checks their values. */
export function argumentsOfTexts(texts: ReadonlyMap<string, string>): FieldTable {
  const table = new Map<string, FieldValue>()
  for (const [key, { accepts }] of Object.entries(rules)) {
    const text = texts.get(key)
    if (text === undefined) continue
    const typed = /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : Number(text || NaN)
    table.set(key, accepts(typed) ? typed : text)
  }
  return table
}

/** The length of an interval such as `7D`. Undefined: the text is none. */
export function secondsOfAge(text: string): number | undefined {
  const match = /^(\d{1,10})([YMDhms])$/.exec(text)
  return match === null ? undefined : Number(match[1]) * ageUnitSeconds[match[2] as keyof typeof ageUnitSeconds]
}

/** @param subject names the queue in errors */
export function definitionOf(declaration: QueueDeclaration, subject: string): ClientDefinition | AmqpError {
  const { name, isExclusive, isAutoDelete, arguments: given } = declaration
  const encoded = encodeTable(given)
  const why = faultOf(declaration, subject)
  if (why !== undefined) return invalid(why)
  if (encoded.length > maxArgumentBytes) return invalid(`the arguments for ${subject} exceed ${maxArgumentBytes} bytes`)
  const number = (key: string): number | undefined => (given.has(key) ? Number(given.get(key)) : undefined)
  const text = (key: string): string | undefined => given.get(key) as string | undefined
  const declared: Declaration = {
    type: typeOf(given),
    isDurable: declaration.isDurable && !isExclusive,
    isExclusive,
    isAutoDelete,
    isServerNamed: name === '' || undefined,
    unusedMs: number('x-expires'),
    arguments: encoded.toString('base64'),
  }
  const common = { declared, maxBytes: number('x-max-length-bytes'), ackSeconds: unlimited, retrySeconds: 0 }
  if (declared.type === 'stream')
    return { ...streamDefaults, ...common, maxAgeSeconds: secondsOfAge(text('x-max-age') ?? '') }
  const exchange = text('x-dead-letter-exchange')
  const maxPriority = number('x-max-priority') || undefined
  const hasDefaultLimit = declared.type === 'quorum' && exchange !== undefined
  const deliveryLimit = number('x-delivery-limit') ?? (hasDefaultLimit ? defaultDeliveryLimit : -1)
  const dropping = exchange === undefined ? 'drop-oldest' : 'dead-letter'
  return {
    ...queueDefaults,
    ...common,
    strategy: given.get('x-single-active-consumer') === true ? 'single-active' : 'round-robin',
    // The limit counts the deliveries after the first.
    maxDeliveries: deliveryLimit < 0 ? unlimited : Math.min(deliveryLimit + 1, unlimited),
    maxMessages: number('x-max-length'),
    overflow: text('x-overflow')?.startsWith('reject') ? 'reject' : dropping,
    priorities: maxPriority !== undefined,
    maxPriority,
    messageTtlMs: number('x-message-ttl'),
    deadLetterExchange:
      exchange === undefined ? undefined : { exchange, routingKey: text('x-dead-letter-routing-key') },
  }
}

function typeOf(given: FieldTable): Declaration['type'] {
  return (given.get('x-queue-type') ?? 'classic') as Declaration['type']
}

function faultOf(declaration: QueueDeclaration, subject: string): string | undefined {
  const { name, isDurable, isExclusive, isAutoDelete, arguments: given } = declaration
  const type = typeOf(given)
  for (const [key, { expected, accepts, kind }] of Object.entries(rules)) {
    const value = given.get(key)
    if (value === undefined) continue
    if (!accepts(value)) return `invalid arg '${key}' for ${subject}: it must be ${expected}`
    if (kind !== undefined && (kind === 'stream') !== (type === 'stream'))
      return `invalid arg '${key}' for ${subject} of queue type ${type}`
  }
  if (given.has('x-dead-letter-routing-key') && !given.has('x-dead-letter-exchange'))
    return `invalid arg 'x-dead-letter-routing-key' for ${subject}: it needs x-dead-letter-exchange`
  if (type === 'classic') return undefined
  const flags = {
    'server-named': name === '',
    'auto-delete': isAutoDelete,
    'exclusive-owner': isExclusive,
    'non-durable': !isDurable,
  }
  const property = Object.entries(flags).find(([, isSet]) => isSet)?.[0]
  return property && `invalid property '${property}' for ${subject}`
}

/**
 * Why a declaration does not fit an existing queue, in the words of RabbitMQ, which some clients search for. A queue that no AMQP
 * client has declared fits unless the client asks for something that it does not do.
 */
export function differenceOf(wanted: ClientDefinition, current: ClientDefinition, subject: string): string | undefined {
  const asked = wanted.declared!
  const { declared } = current
  const differs = (key: string, received: string, has: string): string =>
    `inequivalent arg '${key}' for ${subject}: received ${received} but current is ${has}`
  if (declared !== undefined && asked.isDurable !== declared.isDurable)
    return differs('durable', shown(asked.isDurable), shown(declared.isDurable))
  if (asked.isAutoDelete !== (declared?.isAutoDelete ?? false))
    return differs('auto_delete', shown(asked.isAutoDelete), shown(!asked.isAutoDelete))
  if (asked.arguments === declared?.arguments) return undefined
  const given = argumentsOf(asked)
  const type = declared?.type ?? (current.kind === 'stream' ? 'stream' : 'classic')
  const takesDefault = declared !== undefined && !given.has('x-queue-type') && policyOf(declared).has('x-queue-type')
  if (declared === undefined ? wanted.kind !== current.kind : asked.type !== type && !takesDefault)
    return differs('x-queue-type', shown(given.get('x-queue-type')), shown(type))
  const own = declared && argumentsOf(declared)
  for (const [key, { effect }] of Object.entries(rules)) {
    const value = given.get(key)
    if (key === 'x-queue-type') continue
    if (own !== undefined && value !== own.get(key)) return differs(key, shown(value), shown(own.get(key)))
    if (own === undefined && value !== undefined && effect(wanted) !== effect(current))
      return differs(key, shown(value), "different in the operator's definition")
  }
  return undefined
}

/** @param value of an argument with a rule, so it is no table */
function shown(value: FieldValue | undefined): string {
  return value === undefined ? 'none' : `'${value as string | number | boolean}'`
}
