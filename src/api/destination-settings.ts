import { z } from 'zod'
import { isTenantTopic } from '../message/tenant-name.ts'
import { clientFilter } from '../mqtt/tenant-topic-prefix.ts'
import type { TopicFilter } from '../message/topic.ts'
import {
  type ClientDefinition,
  overflows,
  queueDefaults,
  strategies,
  streamDefaults,
} from '../destinations/definition.ts'
import { nodeName, plainFilter, wholeNumber } from './fields.ts'
import { formatDuration, parseDuration, parseSize } from './units.ts'

// The settings of queues and streams, in the configuration and in the admin API.

export type DestinationKind = ClientDefinition['kind']

const daySeconds = 86_400
const flag = z.boolean('must be true or false')

const maxSize = 2 ** 50
const sizeRule = 'must be a number of bytes or a size like 500M or 2G, from 1 to 1024T'
export const size = z
  .union([z.int(sizeRule).meta({ minimum: 1, maximum: maxSize }), z.string()], sizeRule)
  .transform((given) => (typeof given === 'string' ? parseSize(given) : given))
  .refine((bytes) => bytes >= 1 && bytes <= maxSize, sizeRule)

const ageRule = 'must be a time like 90s, 10m, 1h or 7d, up to 36500d'
const age = z
  .string(ageRule)
  .transform(parseDuration)
  .refine((seconds) => seconds >= 1 && seconds <= 36_500 * daySeconds, ageRule)

const keyRule = 'must be topic, level:N with N from 1, or property:NAME'

function commonShape(defaults: ClientDefinition) {
  return {
    filter: plainFilter
      .refine((filter) => !isTenantTopic(filter), 'must not name topics of tenants')
      .optional()
      .describe(`Messages that match it are added, besides those published to \`$${defaults.kind}/NAME\`.`),
    node: nodeName.optional().describe('Node that stores the messages. Default: the cluster selects one.'),
    key: z
      .string(keyRule)
      .regex(/^(topic|level:[1-9][0-9]{0,3}|property:.{1,256})$/, keyRule)
      .default(defaults.key)
      .describe('Key of a message: `topic`, `level:N` of the topic, or `property:NAME` for a user property.'),
    maxMessages: wholeNumber(1, 1e12).optional().describe('Most messages. Default: no limit.'),
    maxBytes: size.optional().describe('Largest size of all messages, like `500M` or `2G`. Default: no limit.'),
    compress: flag.default(defaults.compress).describe('Compresses closed segments on disk.'),
    prefetch: wholeNumber(1, 65_535)
      .optional()
      .describe('Most unacknowledged messages of a consumer. Default: as many as it completes in a second.'),
    ackSeconds: wholeNumber(1, 7 * daySeconds)
      .default(defaults.ackSeconds)
      .describe('Time in which a consumer must acknowledge a message.'),
    maxDeliveries: wholeNumber(1, 1_000_000)
      .default(defaults.maxDeliveries)
      .describe('Failed deliveries after which a message becomes a dead letter.'),
    retrySeconds: wholeNumber(0, daySeconds)
      .default(defaults.retrySeconds)
      .describe('Delay before the second delivery. It doubles with each further one.'),
    maxRetrySeconds: wholeNumber(0, daySeconds)
      .default(defaults.maxRetrySeconds)
      .describe('Longest delay between two deliveries.'),
  }
}

const queueShape = {
  ...commonShape(queueDefaults),
  strategy: z
    .enum(strategies, `must be ${strategies.join(', ')}`)
    .default(queueDefaults.strategy)
    .describe('Selects the consumer of a message.'),
  overflow: z
    .enum(overflows, `must be ${overflows.join(', ')}`)
    .default(queueDefaults.overflow)
    .describe('What happens when the queue is full.'),
  priorities: flag.default(queueDefaults.priorities).describe('Delivers by the user property `priority`, 9 first.'),
  lastValue: flag.default(queueDefaults.lastValue).describe('A message replaces the waiting one with the same key.'),
}

const streamShape = {
  ...commonShape(streamDefaults),
  maxAge: age.optional().describe('Time for which a message is kept, like `12h` or `7d`. Default: no limit.'),
  compact: flag.default(streamDefaults.compact).describe('A message removes the earlier ones with the same key.'),
  compactAfterSeconds: wholeNumber(0, 365 * daySeconds)
    .default(streamDefaults.compactAfterSeconds)
    .describe('Age at which a message removes the earlier ones.'),
}

export const settingShapes = { queue: queueShape, stream: streamShape }

const error: z.core.$ZodErrorMap = ({ code }) =>
  code === 'invalid_type' ? 'must be a map with settings such as filter, or {}' : undefined

/** Reads settings. */
export const definitionSchemas = {
  queue: z
    .strictObject(queueShape, { error })
    .refine(({ priorities, lastValue }) => !(priorities && lastValue), {
      path: ['lastValue'],
      error: 'is not possible together with priorities',
    })
    .transform((settings): ClientDefinition => ({ kind: 'queue', ...settings })),
  stream: z
    .strictObject(streamShape, { error })
    .transform(({ maxAge, ...settings }): ClientDefinition => ({ kind: 'stream', ...settings, maxAgeSeconds: maxAge })),
}

export type Settings<Kind extends DestinationKind = DestinationKind> = z.input<(typeof definitionSchemas)[Kind]>

/** The inverse of `definitionSchemas`. */
export function settingsOf(definition: ClientDefinition): Settings {
  const { kind: _, maxAgeSeconds, ...settings }: ClientDefinition & { maxAgeSeconds?: number | undefined } = definition
  return {
    ...settings,
    ...(settings.filter !== undefined && { filter: clientFilter(settings.filter as TopicFilter) }),
    ...(maxAgeSeconds !== undefined && { maxAge: formatDuration(maxAgeSeconds) }),
  }
}
