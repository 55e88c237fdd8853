import type { SinkContext } from '../definition.ts'
import type { Splitter } from '../each.ts'
import type { SendResult, Sink } from '../sink.ts'
import { influxdbFailure } from './answers.ts'
import { type NamedPoint, NumberFields, withoutConflicts } from './field-types.ts'
import { type HttpTarget, HttpSink, type PostParts } from './http-sink.ts'
import { type Point, pointOf, type PointSettings } from './points.ts'

/** An answer names only one conflict of types, so a request may be repeated for each field. */
const maxRepeats = 100
/** A request is written in one turn. */
const maxPoints = 5000

export function influxdbSink(
  target: HttpTarget,
  settings: PointSettings & { readonly each: Splitter | undefined },
  { buffer }: SinkContext,
): Sink {
  const numbers = new NumberFields()
  return new HttpSink<Point>(target, buffer, {
    each: settings.each,
    partsPerRequest: maxPoints,
    concurrency: 1,
    part: (record) => pointOf(record, settings),
    request: (points) => ({
      headers: { 'content-type': 'text/plain; charset=utf-8' },
      body: Buffer.from(points.map(lineOf).join('')),
    }),
    failure: influxdbFailure,
    deliver: (points, post) =>
      write(
        points.map((point) => numbers.reserve(point)),
        post,
        numbers,
      ),
  })
}

async function write(
  points: readonly NamedPoint[],
  post: PostParts<Point>,
  numbers: NumberFields,
): Promise<SendResult> {
  for (let count = 0; ; count++) {
    const { result, refusal } = await post(points)
    if (result.type === 'confirmed') for (const point of points) numbers.stored(point)
    if (refusal === undefined || count === maxRepeats) return result
    // If a request gives a new field two types, version 1 stores the first, and names the field only in the next answer.
    if (count === 0 && refusal.startsWith('{"error":"field type conflict"}')) continue
    const [first, second] = withoutConflicts(points, refusal)
    if (first === undefined) return result
    if (second !== undefined) {
      const firstResult = await write(first, post, numbers)
      return firstResult.type === 'confirmed' ? write(second, post, numbers) : firstResult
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
