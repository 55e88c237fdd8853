import { z } from 'zod'
import { wholeNumber } from '../../admin/api/fields.ts'
import { destinationNameRule, isDestinationName } from '../../destinations/address.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import type { Config } from './config.ts'
import { findTimeZone, timeZoneRule } from '../../base/platform/text/time-zone.ts'
import { condition, expression } from './expression.ts'
import { bridgeOf, leadsToListener } from './bridges.ts'
import type { ParsedFile } from './file.ts'
import type { ReadFile } from './files.ts'
import { bufferShape, Entry, type EntrySources, outputFilter, sectionSchema } from './outputs/entry.ts'
import type { OutputKind } from './outputs/kind.ts'
import type { Problem } from './problem.ts'
import { object } from './schema-parts.ts'
import { whyTenantIsClosed } from './user-tenants.ts'
import { influxdbKind } from './outputs/influxdb.ts'
import { kafkaKind } from './outputs/kafka.ts'
import { postgresKind } from './outputs/postgres.ts'
import { topicKind } from './outputs/topic.ts'
import { webhookKind } from './outputs/webhook.ts'

const outputKinds: readonly OutputKind[] = [postgresKind, webhookKind, influxdbKind, kafkaKind, topicKind]
const toRule = `must be one of ${outputKinds.map(({ example }) => example).join(', ')}`
const streamRule = `must be a name of ${destinationNameRule}`
const kindOf = (to: string): OutputKind | undefined => outputKinds.find((kind) => kind.accepts(to))

const commonShape = {
  filter: z
    .preprocess(
      (given) => (typeof given === 'string' ? [given] : given),
      z.array(outputFilter, 'must be a topic filter, or a list of them').min(1, 'must list a topic filter'),
    )
    .optional()
    .meta({ type: ['string', 'array'], description: 'Topic filter for the messages to send, or a list of filters.' }),
  stream: z
    .string(streamRule)
    .refine((name) => isDestinationName(name) && !name.includes('@'), streamRule)
    .optional()
    .describe('Stream to read messages from, instead of `filter`. The output then has no buffer of its own.'),
  to: z.string(toRule).describe(`The target: ${outputKinds.map(({ example }) => `\`${example}\``).join(', ')}.`),
  when: condition.optional().describe('Condition (an expression) that a message must meet to be sent.'),
  each: expression
    .optional()
    .describe(
      'Expression that returns a list or map. Each element produces one row, point, request or message. ' +
        'Other expressions see the element as `item`, and its index or name as `key`.',
    ),
  timezone: z
    .string(`must be ${timeZoneRule}`)
    .refine((name) => findTimeZone(name) !== undefined, `must be ${timeZoneRule}`)
    .optional()
    .describe(
      'Time zone for payload timestamps that do not specify one, such as `Europe/Berlin` or `"+02:00"`. ' +
        'Without it, a message with such a timestamp becomes a dead letter.',
    ),
  batch: wholeNumber(1, 100_000)
    .optional()
    .describe('Maximum number of messages per batch. The default depends on `to`.'),
  ...bufferShape,
}

/** The keys of all kinds, for editors, suggestions and the reference. `to` decides which of them are checked, and how. */
function collectKeys(): Record<string, z.ZodType> {
  const keys = new Map<string, Record<string, unknown> & { description: string }>()
  for (const { name, shape } of outputKinds)
    for (const [key, schema] of Object.entries(shape)) {
      const { $schema: _, ...json } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any', target: 'draft-7' })
      const description = `${name}: ${json.description}`
      const known = keys.get(key)
      keys.set(
        key,
        known
          ? {
              type: json.type,
              minimum: json.minimum,
              maximum: json.maximum,
              description: `${known.description} ${description}`,
            }
          : { ...json, description },
      )
    }
  return Object.fromEntries([...keys].map(([key, json]) => [key, z.unknown().optional().meta(json)]))
}

export const keysOfKinds = collectKeys()

const outputSchema = object({ ...commonShape, ...keysOfKinds }, 'a map with filter and to').transform(
  (values, context) => {
    const wrong = (key: string, message: string): void => context.addIssue({ code: 'custom', path: [key], message })
    const kind = kindOf(values.to)
    if (kind === undefined) return (wrong('to', toRule), z.NEVER)
    for (const key of Object.keys(values))
      if (!(key in commonShape || key in kind.shape)) wrong(key, `is not a setting for ${kind.name} outputs`)
    if (values.filter === undefined && values.stream === undefined) wrong('filter', 'set filter or stream')
    if (values.filter !== undefined && values.stream !== undefined) wrong('stream', 'cannot be combined with filter')
    const own = z.object(kind.shape).safeParse(values)
    for (const issue of own.error?.issues ?? []) context.addIssue({ ...issue })
    return { ...values, kind, own: { ...own.data, to: values.to, batch: values.batch } }
  },
)

export const outputsSchema = sectionSchema('outputs', outputSchema)

/** The outputs and bridges. Reads the files that they name, and adds mistakes to `problems`. */
export function outputsOf(
  file: ParsedFile | undefined,
  readFile: ReadFile,
  problems: Problem[],
  isStored = false,
): OutputDefinition[] {
  if (file === undefined) return []
  const sources = { file, readFile, problems, isStored }
  const { outputs = {}, bridges = {} } = file.values
  for (const name of Object.keys(bridges))
    if (Object.hasOwn(outputs, name))
      problems.push({ ...file.where(['bridges', name]), message: 'an output has the same name' })
  return [
    ...Object.entries(outputs).flatMap(([name, values]) => outputOf(name, values, sources) ?? []),
    ...Object.entries(bridges).map(([name, values]) => bridgeOf(name, values, sources)),
  ]
}

/** What is valid, and probably not meant. */
export function outputWarnings(config: Config): [string[], string][] {
  const { outputs = [], destinations, store, listeners } = config
  return outputs.flatMap(({ name, kind, stream, tenant, to, filters, warning }) => {
    const path = [kind === 'bridge' ? 'bridges' : 'outputs', name]
    const warnings: [string[], string][] = []
    if (store === undefined)
      warnings.push([path, 'nothing is stored on disk, so a restart loses its buffered messages'])
    if (stream !== undefined && !destinations?.has(`$stream/${stream}`))
      warnings.push([[...path, 'stream'], 'it is not defined in the streams section; the output waits until it exists'])
    if (whyTenantIsClosed(config, tenant) !== undefined)
      warnings.push([[...path, 'tenant'], 'it is not defined in the tenants section'])
    if (kind === 'bridge' && leadsToListener(to, listeners))
      warnings.push([[...path, 'url'], 'it is a listener of this broker; check the host and port'])
    const missed = missedStream(filters)
    if (missed !== undefined) warnings.push([path, missed])
    if (warning !== undefined) warnings.push([path, warning])
    return warnings
  })
}

/** Why a filter that names a stream does not give its messages. @param filters with the prefix of the tenant */
export function missedStream(filters: readonly string[]): string | undefined {
  return filters.some((filter) => /^(\$tenant\/[^/]+\/)?\$stream\//.test(filter))
    ? 'a filter with $stream/ does not read the stream, so it misses the records from Kafka producers: ' +
        'define an output with the stream key in the configuration file'
    : undefined
}

function outputOf(
  name: string,
  values: z.output<typeof outputSchema>,
  sources: EntrySources,
): OutputDefinition | undefined {
  const { kind, own, filter = [], tenant } = values
  const entry = new Entry('outputs', name, values, sources)
  const stream = values.stream && (tenant === undefined ? values.stream : `${values.stream}@${tenant}`)
  if (stream !== undefined) {
    const written = (sources.file.written as { outputs: Record<string, object> }).outputs[name]!
    for (const key of ['maxBytes', 'overflow', 'keep', 'node'])
      if (key in written) entry.wrong(key, 'cannot be combined with stream, whose own settings apply')
  }
  const target = kind.target(own, entry)
  if (!target) return undefined
  return {
    ...entry.buffer('filter', filter, stream),
    ...target,
    kind: kind.name,
    when: values.when === undefined ? undefined : entry.expression('when', values.when),
    hasEach: entry.each !== undefined,
    batch: (values.batch ?? target.batch) * (target.requests ?? 1),
    fingerprint: entry.fingerprint,
  }
}
