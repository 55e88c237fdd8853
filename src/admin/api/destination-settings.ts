import { z } from 'zod'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { clientFilter } from '../../mqtt/tenant-topic-prefix.ts'
import type { TopicFilter } from '../../base/message/topic.ts'
import {
  type Binding,
  type ClientDefinition,
  type QueueDefinition,
  type StreamDefinition,
  maxPartitions,
  overflows,
  queueDefaults,
  strategies,
  streamDefaults,
  unlimited,
} from '../../destinations/definition.ts'
import { duration, durationWithUnit, nodeName, plainFilter, size, wholeNumber } from './fields.ts'
import { formatDuration, plainAmounts } from './units.ts'

// The settings of queues and streams, in the configuration and in the admin API.

export type DestinationKind = ClientDefinition['kind']

/** Most consumers that the admin API lists for a queue or group. */
export const maxConsumers = 1000
/** Most AMQP bindings that it lists. */
export const maxBindings = 1000

const daySeconds = 86_400
const flag = z.boolean('must be true or false')

export const storedSize = size(1, 2 ** 50)

const keyRule = 'must be topic, levels[N] with N from 0, level:N with N from 1, or property:NAME'

/** `levels[1]` as `level:2`, which is the spelling in the store and between nodes. */
export function plainKey(key: string): string {
  return key.replace(/^levels\[ *(0|[1-9][0-9]{0,2}) *\]$/, (_, index: string) => `level:${Number(index) + 1}`)
}

/** Settings with one spelling for equal values. */
export function plainSettings(settings: { readonly key?: unknown }): Record<string, unknown> {
  const { key } = settings
  return { ...plainAmounts(settings), ...(typeof key === 'string' && { key: plainKey(key) }) }
}

const ownFilter = plainFilter.refine((filter) => !isTenantTopic(filter), 'must not name topics of tenants')
const propertyText = z.string('must be a quoted string').max(256, 'must have at most 256 characters')
const binding = z.strictObject({
  topic: ownFilter,
  match: z
    .record(
      propertyText,
      z.union(
        [propertyText, z.array(propertyText).min(1, 'must not be empty')],
        'must be a quoted string, or a list of them',
      ),
      'must be a map of user properties, with names of at most 256 characters',
    )
    .optional(),
})
const filterList = z
  .array(z.union([ownFilter, binding], 'must be a topic filter, or { topic, match } with string values'))
  .min(1, 'must not be empty')
  // Each node announces the definition to the others.
  .refine((list) => JSON.stringify(list).length <= 16_384, 'must have at most 16,384 characters in total')
const filters = z.union([ownFilter, filterList], {
  error: ({ input }) =>
    Array.isArray(input) || typeof input === 'string'
      ? (Array.isArray(input) ? filterList : ownFilter).safeParse(input).error?.issues[0]?.message
      : 'must be a topic filter, or a list like [a/#, { topic: b/#, match: { NAME: VALUE } }]',
})

function withBindings<
  Given extends { filter?: z.output<typeof filters> | undefined; partitions?: number | undefined },
>({
  filter,
  ...settings
}: Given): Omit<Given, 'filter'> & Pick<ClientDefinition, 'filter' | 'bindings' | 'partitions'> {
  const bindings = [filter ?? []].flat().map((one): Binding => {
    if (typeof one === 'string') return { filter: one }
    const entries = Object.entries(one.match ?? {})
    const conditions = entries.flatMap(([name, values]) => [values].flat().map((value) => [name, value] as const))
    return conditions.length === 0 ? { filter: one.topic } : { filter: one.topic, conditions }
  })
  if (bindings.length <= 1 && !bindings[0]?.conditions) return { ...bindings[0], ...settings }
  return { bindings, ...settings, partitions: settings.partitions ?? 1 }
}

export function filterSettingOf({
  filter,
  conditions,
}: Binding): string | { topic: string; match: Record<string, string[]> } {
  const topic = clientFilter(filter as TopicFilter)
  if (conditions === undefined) return topic
  const valuesOf = (name: string): string[] => conditions.flatMap(([other, value]) => (other === name ? value : []))
  return { topic, match: Object.fromEntries(conditions.map(([name]) => [name, valuesOf(name)])) }
}

function commonShape(defaults: ClientDefinition) {
  return {
    filter: filters
      .optional()
      .describe(
        `Topic filter. Matching messages are added, as well as those published to \`$${defaults.kind}/NAME\`. A list entry can be \`{ topic, match }\`, with the user properties that a message must have.`,
      ),
    partitions: wholeNumber(1, maxPartitions)
      .optional()
      .describe('Number of partitions, which can only grow. Limits apply to each. Default: 1.'),
    node: nodeName.optional().describe('Node that stores the messages. Default: the cluster selects one.'),
    key: z
      .string(keyRule)
      .regex(/^(topic|levels\[ *(0|[1-9][0-9]{0,2}) *\]|level:[1-9][0-9]{0,3}|property:.{1,256})$/, keyRule)
      .overwrite(plainKey)
      .default(defaults.key)
      .describe(
        'Message key: `topic`, a topic level such as `levels[1]` for the second (also written `level:2`), or `property:NAME` for a user property. A message without a key is ordered by its topic, and never replaces another.',
      ),
    maxMessages: wholeNumber(1, 1e12).optional().describe('Maximum number of messages. Default: no limit.'),
    maxBytes: storedSize
      .optional()
      .describe('Maximum total size of the messages, such as `500M` or `2G`. Default: no limit.'),
    compress: flag.default(defaults.compress).describe('Compresses closed segments on disk.'),
    prefetch: wholeNumber(1, 65_535)
      .optional()
      .describe('Maximum unacknowledged messages per consumer. Default: as many as it completes in a second.'),
    ackSeconds: duration(1, 7 * daySeconds)
      .default(defaults.ackSeconds)
      .describe('Time within which a consumer must acknowledge a message.'),
    maxDeliveries: wholeNumber(1, 1_000_000)
      .default(defaults.maxDeliveries)
      .describe('Number of failed deliveries after which a message becomes a dead letter.'),
    retrySeconds: duration(0, daySeconds)
      .default(defaults.retrySeconds)
      .describe('Delay before the second delivery. It doubles with each further attempt.'),
    maxRetrySeconds: duration(0, daySeconds)
      .default(defaults.maxRetrySeconds)
      .describe('Maximum delay between deliveries.'),
    allowQos0: flag
      .optional()
      .describe(
        `Lets MQTT clients ${defaults.kind === 'queue' ? 'consume' : 'join a consumer group'} with QoS 0, which loses messages when a consumer fails. Default: false.`,
      ),
  }
}

const queueShape = {
  ...commonShape(queueDefaults),
  strategy: z
    .enum(strategies, `must be ${strategies.join(', ')}`)
    .default(queueDefaults.strategy)
    .describe('How the consumer for each message is selected.'),
  overflow: z
    .enum(overflows, `must be ${overflows.join(', ')}`)
    .default(queueDefaults.overflow)
    .describe('What happens when the queue is full.'),
  priorities: flag.default(queueDefaults.priorities).describe('Delivers by the user property `priority`, 9 first.'),
  lastValue: flag.default(queueDefaults.lastValue).describe('A message replaces the waiting one with the same key.'),
}

const streamShape = {
  ...commonShape(streamDefaults),
  maxAge: durationWithUnit(1)
    .optional()
    .describe('How long a message is kept, such as `12h` or `7d`. Default: no limit.'),
  compact: flag.default(streamDefaults.compact).describe('A message removes the earlier ones with the same key.'),
  compactAfterSeconds: duration(0, 365 * daySeconds)
    .default(streamDefaults.compactAfterSeconds)
    .describe('Age at which a message removes the earlier ones.'),
}

export const settingShapes = { queue: queueShape, stream: streamShape }

const error: z.core.$ZodErrorMap = ({ code }) =>
  code === 'invalid_type' ? 'must be a map with settings such as filter, or {}' : undefined

function schemasOf(queue: typeof queueShape, stream: typeof streamShape) {
  return {
    queue: z
      .strictObject(queue, { error })
      .refine(({ priorities, lastValue }) => !(priorities && lastValue), {
        path: ['lastValue'],
        error: 'cannot be combined with priorities',
      })
      .transform((settings): ClientDefinition => ({ kind: 'queue', ...withBindings(settings) })),
    stream: z.strictObject(stream, { error }).transform(({ maxAge, ...settings }): ClientDefinition => ({
      kind: 'stream',
      ...withBindings(settings),
      maxAgeSeconds: maxAge,
    })),
  }
}

/** Reads settings. */
export const definitionSchemas = schemasOf(queueShape, streamShape)

function withoutLimits<Shape extends ReturnType<typeof commonShape>>(shape: Shape): Shape {
  const open = (field: z.ZodDefault<z.ZodType<number>>) =>
    field
      .unwrap()
      .default(unlimited)
      .meta({
        default: field.def.defaultValue,
        description: `${field.description} Unlimited by default if declared by an AMQP client.`,
      })
  return { ...shape, ackSeconds: open(shape.ackSeconds), maxDeliveries: open(shape.maxDeliveries) }
}

/** For the admin API. A missing `ackSeconds` or `maxDeliveries` gives `unlimited`, because its default depends on who has created the queue. */
export const requestSchemas = schemasOf(withoutLimits(queueShape), withoutLimits(streamShape))

export type Settings<Kind extends DestinationKind = DestinationKind> = z.input<(typeof definitionSchemas)[Kind]>

/** The inverse of `definitionSchemas`. */
export function settingsOf(definition: ClientDefinition): Settings {
  const {
    kind: _,
    account: _account,
    keepsKeys: _keepsKeys,
    hasRetentionBytes: _hasRetentionBytes,
    incarnation: _incarnation,
    kafka: _kafka,
    declared: _declared,
    maxPriority: _maxPriority,
    messageTtlMs: _messageTtlMs,
    deadLetterExchange: _deadLetterExchange,
    bindings,
    maxAgeSeconds,
    ...settings
  }: ClientDefinition & Partial<Omit<StreamDefinition & Omit<QueueDefinition, 'kind'>, 'kind'>> = definition
  return {
    ...settings,
    ...(settings.ackSeconds === unlimited && { ackSeconds: undefined }),
    ...(settings.maxDeliveries === unlimited && { maxDeliveries: undefined }),
    ...(settings.filter !== undefined && { filter: clientFilter(settings.filter as TopicFilter) }),
    ...(bindings && { filter: bindings.map(filterSettingOf) }),
    ...(maxAgeSeconds !== undefined && { maxAge: formatDuration(maxAgeSeconds) }),
  }
}
