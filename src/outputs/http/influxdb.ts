import type { SinkContext } from '../definition.ts'
import type { Splitter } from '../../payloads/expressions/each.ts'
import type { SendResult, Sink } from '../sink.ts'
import { influxdbFailure } from './answers.ts'
import { type NamedPoint, NumberFields, withoutConflicts } from './field-types.ts'
import { type HttpTarget, HttpSink, type PostParts } from './http-sink.ts'
import { type Point, pointConverter, type PointSettings } from './points.ts'
import { requestBytes } from './requests.ts'

/** An answer names only one conflict of types, so a request may be repeated for each field. Other messages wait meanwhile. */
const maxRepeats = { small: 256, full: 8 }
/** A request is written in one turn. */
const maxPoints = 5000
/** Stands for `probeLine`, which has no field, so a database refuses it. */
const probe: readonly Point[] = []
const probeLine = 'godwit_probe\n'

export function influxdbSink(
  target: HttpTarget,
  settings: PointSettings & { readonly each: Splitter | undefined },
  { buffer }: SinkContext,
): Sink {
  const numbers = new NumberFields()
  let confirming = new Set([204])
  return new HttpSink<Point>(target, buffer, {
    each: settings.each,
    partsPerRequest: maxPoints,
    concurrency: 1,
    content: pointConverter(settings),
    request: (points) => ({
      headers: { 'content-type': 'text/plain; charset=utf-8' },
      body: Buffer.from(points === probe ? probeLine : points.map(lineOf).join('')),
    }),
    failure: influxdbFailure,
    // `numbers` stays. It causes no failure, and without it a text could take the field of the numbers.
    forgetTarget: () => void (confirming = new Set([204])),
    deliver: (points, post) =>
      write(
        points.map((point) => numbers.reserve(point)),
        verified(explained(post, target.url), confirming),
        numbers,
      ),
  })
}

/** Version 3 may not say why it refuses a point at the path of version 2, but does at that of version 1. */
function explained(post: PostParts<Point>, url: string): PostParts<Point> {
  return async (points) => {
    const first = await post(points)
    if (!first.refusal?.includes('parsing for line protocol failed"')) return first
    const [, prefix, bucket] = /^\w+:\/\/[^/]+(.*)\/api\/v2\/write\?.*&bucket=(.*)/.exec(url) ?? []
    if (bucket === undefined) return first
    const second = await post(points, `${prefix}/write?db=${bucket}`)
    // A proxy may forbid that path, or answer it itself.
    return second.status === 204 || ['rejected', 'retry'].includes(second.result.type) ? second : first
  }
}

/**
 * InfluxDB confirms with 204. Some compatible databases use another 2xx, but so does a web server that stores nothing.
 * @param confirming the statuses that are known to come from a database
 */
function verified(post: PostParts<Point>, confirming: Set<number>): PostParts<Point> {
  return async (points) => {
    const first = await post(points)
    if (first.result.type !== 'confirmed' || confirming.has(first.status!)) return first
    const { result, status = 0 } = await post(probe)
    if (result.type === 'confirmed') {
      const why = `HTTP ${status} also for an invalid point, so this server is not InfluxDB: check the host, port and path in to`
      return { result: { type: 'blocked', why } }
    }
    if (![400, 422, 500].includes(status))
      return { result: { type: 'retry', why: `HTTP ${first.status} instead of 204, and then ${result.why}` } }
    // A proxy may have given the first answer while the database was down. A repeated point replaces itself.
    const second = await post(points)
    if (second.status === first.status) confirming.add(first.status!)
    return second
  }
}

/** @param budget the share of `maxRepeats` that is left for all parts of a divided request */
async function write(
  points: readonly NamedPoint[],
  post: PostParts<Point>,
  numbers: NumberFields,
  budget = { left: 1 },
): Promise<SendResult> {
  for (let count = 0; ; count++) {
    const { result, refusal } = await post(points)
    if (result.type === 'confirmed') for (const point of points) numbers.stored(point)
    if (refusal === undefined || budget.left <= 0) return result
    const fullness = Math.min(1, points.reduce((sum, { bytes }) => sum + bytes, 0) / requestBytes)
    budget.left -= Math.max(1 / maxRepeats.small, fullness / maxRepeats.full)
    // If a request gives a new field two types, version 1 stores the first, and names the field only in the next answer.
    if (count === 0 && refusal.startsWith('{"error":"field type conflict"}')) continue
    const [first, second] = withoutConflicts(points, refusal)
    if (first === undefined) return result
    if (second !== undefined) {
      const firstResult = await write(first, post, numbers, budget)
      return firstResult.type === 'confirmed' ? write(second, post, numbers, budget) : firstResult
    }
    points = first
  }
}

function lineOf({ series, fields, time }: NamedPoint): string {
  let line = series
  let separator = ' '
  for (const { escapedName, kind, text, isRenamed } of fields) {
    line += `${separator}${escapedName}${isRenamed ? `_${kind}` : ''}=${text}`
    separator = ','
  }
  return `${line} ${time}\n`
}
