// The shapes of what several kinds of frame and announcement have in common.
import { array, nullable, number, oneOf, optional, type Shape, tuple } from '../coordination/port/wire/shapes.ts'
import { parseJson } from '../base/util/attempt.ts'
import type { DestinationOrigin, OffsetRange } from './tables.ts'

/** A limit or a time. JSON has null in place of Infinity, in a frame as in the store. */
export const quantity = nullable(number) as Shape<number>

export const offsetRanges = array(tuple<OffsetRange>(number, number))
export const originShape = oneOf<DestinationOrigin>('configuration', 'api', 'client')

/** A field of a stored row. A node sends its rows as it has read them, and the release that wrote one may not have had the field. */
export function storedField<Value>(shape: Shape<Value>): Shape<Value> {
  return optional(shape) as Shape<Value>
}

/** Undefined: the key is wrong, and must be ignored. Announcements are stored, so an error would come again at each start. */
export function announcedJson<Value>(shape: Shape<Value>, key: string): Value | undefined {
  const value = parseJson(key)
  return shape.fault(value) === undefined ? (value as Value) : undefined
}
