import type { SinkContext } from '../definition.ts'
import type { Splitter } from '../each.ts'
import type { Sink } from '../sink.ts'
import { influxdbFailure } from './answers.ts'
import { FieldTypes } from './field-types.ts'
import { type HttpTarget, HttpSink } from './http-sink.ts'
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
  const types = new FieldTypes()
  return new HttpSink<Point>(target, buffer, {
    each: settings.each,
    partsPerRequest: maxPoints,
    concurrency: 1,
    part: (record) => pointOf(record, settings),
    request: (points) => ({
      headers: { 'content-type': 'text/plain; charset=utf-8' },
      body: Buffer.from(points.map((point) => lineOf(point, types)).join('')),
    }),
    failure: influxdbFailure,
    // If a request gives a new field two types, version 1 stores the first, and names the field only in the next answer.
    repeats: (text, count) =>
      count < maxRepeats && (types.learn(text) || (count === 0 && text.startsWith('{"error":"field type conflict"}'))),
    confirmed(points) {
      for (const { measurement, fields } of points)
        for (const { name, kind } of fields)
          if (kind === 'number' && !types.isRefused(measurement, name, kind)) types.storedNumber(measurement, name)
    },
  })
}

function lineOf({ measurement, series, fields, time }: Point, types: FieldTypes): string {
  let line = series
  let separator = ' '
  for (const { name, escapedName, kind, text } of fields) {
    // One of two fields with the same name would be lost without an error.
    const isRenamed = types.isRefused(measurement, name, kind) && !fields.some((one) => one.name === `${name}_${kind}`)
    line += `${separator}${escapedName}${isRenamed ? `_${kind}` : ''}=${text}`
    separator = ','
  }
  return `${line} ${time}\n`
}
