import { z } from 'zod'
import { variables } from '../../../payloads/expressions/cel/variables.ts'
import type { Expression } from '../../../payloads/expressions/expression.ts'
import { nameOf } from '../../../outputs/http/line-protocol.ts'
import { linesOf } from '../../../outputs/http/lines.ts'
import { expression } from '../expression.ts'
import { nonEmptyText, oneOf } from '../schema-parts.ts'
import { lazyModule } from '../../../base/platform/process/descriptors.ts'
import { targetOf, httpShape, urlOf } from './http.ts'
import { type EntryContext, outputKind } from './kind.ts'

const sinkModule = lazyModule(() => import('../../../outputs/http/influxdb.ts'))

const example = 'influxdb://HOST:8086/DATABASE'
const expressions = z.record(z.string(), expression, 'must be a map of expressions by name').optional()
const isName = (given: unknown): boolean =>
  typeof given === 'string' && /^[\p{L}\d_-]+$/u.test(given) && !variables.has(given)

export const influxdbKind = outputKind({
  name: 'influxdb',
  example,
  shape: {
    org: nonEmptyText
      .optional()
      .describe('Organization. If set, the InfluxDB v2 API is used, and `to` names a bucket.'),
    retentionPolicy: nonEmptyText
      .optional()
      .describe("Retention policy for InfluxDB v1. Default: the database's default policy."),
    measurement: z
      .preprocess((given) => (isName(given) ? JSON.stringify(given) : given), expression)
      .optional()
      .meta({
        type: 'string',
        description: "Measurement name, or an expression. Default: the output's name.",
      }),
    tags: expressions.describe(
      'Expressions for the tags, by name. Default: `{ topic: topic }`, and `key` for the entries of a map in `each`; none with `lines`.',
    ),
    fields: expressions.describe('Expressions for the fields, by name. Default: the fields of the payload.'),
    integers: z
      .array(nonEmptyText, 'must be a list of fields')
      .optional()
      .describe(
        'Fields to write as integers. Other numbers are written as floats; an integer beyond 2^53 is written ' +
          'to `NAME_text`.',
      ),
    lines: expression
      .optional()
      .describe(
        'Expression that returns line protocol, such as `text`. It replaces `measurement`, `fields` and `timestamp`.',
      ),
    precision: oneOf(['ns', 'us', 'ms', 's']).optional().describe('Unit of the timestamps in `lines`. Default: `ns`.'),
    timestamp: expression.optional().describe("Expression for the point's timestamp. Default: the arrival time."),
    ...httpShape,
  },
  accepts: (to) => /^influxdbs?:/i.test(to),
  target(values, entry) {
    const given = urlOf(values.to, example, entry)
    const url = given && writeUrl(given, values, entry)
    if (!url) return undefined
    const target = targetOf(url, url.href, 'Token', values, entry)
    const { lines, measurement = JSON.stringify(entry.name) } = values
    if (lines === undefined && values.precision !== undefined) entry.wrong('precision', 'requires "lines"')
    if (lines !== undefined && entry.each) entry.wrong('each', 'cannot be combined with lines')
    for (const key of ['measurement', 'fields', 'integers', 'timestamp'] as const)
      if (lines !== undefined && values[key] !== undefined) entry.wrong(key, 'cannot be combined with lines')
    // These are variables only with `each`.
    const isPlainName = !entry.each && (measurement === 'item' || measurement === 'key')
    const settings = {
      each: lines === undefined ? entry.each : linesOf(entry.expression('lines', lines)),
      precision: lines === undefined ? undefined : (values.precision ?? 'ns'),
      measurement: entry.expression('measurement', isPlainName ? JSON.stringify(measurement) : measurement),
      tags: values.tags && compiled('tags', values.tags, entry),
      fields: values.fields && compiled('fields', values.fields, entry),
      output: entry.isStored && (values.measurement ?? lines) !== undefined ? entry.name : undefined,
      integers: new Set(values.integers),
      timestamp: values.timestamp === undefined ? undefined : entry.expression('timestamp', values.timestamp),
    }
    if (settings.fields?.size === 0) entry.wrong('fields', 'must define at least one field')
    return {
      to: given.href,
      // The size that the manual of InfluxDB recommends.
      batch: 5000,
      async loadSink() {
        const { influxdbSink } = await sinkModule()
        return (context) => influxdbSink(target, settings, context)
      },
    }
  },
})

/** The last part of the path is the database. The parts before it are the path of a proxy. */
function writeUrl(
  { protocol, hostname, port, pathname, search, hash }: URL,
  { org, retentionPolicy }: { org?: string | undefined; retentionPolicy?: string | undefined },
  entry: EntryContext,
): URL | undefined {
  const [, prefix, name] = /^(.*)\/([^/]+)\/?$/.exec(pathname) ?? []
  const base = `${protocol === 'influxdbs:' ? 'https' : 'http'}://${hostname}:${port || 8086}${prefix ?? ''}`
  if (name === undefined || search !== '' || hash !== '' || !URL.canParse(base))
    return void entry.wrong('to', `must be a URL like ${example}, without a query`)
  if (org !== undefined && retentionPolicy !== undefined) entry.wrong('retentionPolicy', 'cannot be combined with org')
  const database = new URLSearchParams(`name=${name.replace(/[+&]/g, encodeURIComponent)}`).get('name')!
  // Both interfaces take nanoseconds by default.
  const query =
    org === undefined ? { db: database, ...(retentionPolicy && { rp: retentionPolicy }) } : { org, bucket: database }
  return new URL(`${base}${org === undefined ? '/write' : '/api/v2/write'}?${new URLSearchParams(query).toString()}`)
}

/** Sorted by name, as InfluxDB stores tags. */
function compiled(key: string, sources: Record<string, string>, entry: EntryContext): Map<string, Expression> {
  const names = Object.keys(sources).sort()
  for (const name of names)
    try {
      if (nameOf(name, 'the name') === 'time')
        entry.wrong([key, name], 'InfluxDB reserves this name; use timestamp for the time')
    } catch (error) {
      entry.wrong([key, name], (error as Error).message)
    }
  return new Map(names.map((name) => [name, entry.expression([key, name], sources[name]!)]))
}
