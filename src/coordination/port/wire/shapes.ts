// Checks of the JSON that other nodes send. Unknown properties pass and are kept, so that a newer node can add some.
// The schemas of the admin API use zod, which a broker loads only at its first request.
import { CorruptRecordError } from '../../../store/records/codec.ts'
import { parseJson } from '../../../base/util/attempt.ts'

export interface Shape<Value> {
  /** The path to the first wrong part of the value, such as `.rows[2]`; empty for the value itself; undefined if all is right. */
  readonly fault: (value: unknown) => string | undefined
  /** Never set. It lets the type checker compare a shape with the type that it describes. */
  readonly type?: readonly [Value]
}

export type TypeOf<Checked> = Checked extends Shape<infer Value> ? Value : never

type Shapes = Readonly<Record<string, Shape<unknown>>>
type OptionalNames<Table> = { [Name in keyof Table]: undefined extends TypeOf<Table[Name]> ? Name : never }[keyof Table]
type ValuesOf<Table> = { readonly [Name in keyof Table]: TypeOf<Table[Name]> }
export type ObjectWith<Table> = Omit<ValuesOf<Table>, OptionalNames<Table>> &
  Partial<Pick<ValuesOf<Table>, OptionalNames<Table>>>

export function when<Value>(isRight: (value: unknown) => boolean): Shape<Value> {
  return { fault: (value) => (isRight(value) ? undefined : '') }
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

export const string = when<string>((value) => typeof value === 'string')
export const number = when<number>((value) => typeof value === 'number')
export const boolean = when<boolean>((value) => typeof value === 'boolean')
export const anything = when<unknown>(() => true)

export function oneOf<const Value>(...values: readonly Value[]): Shape<Value> {
  return when((value) => values.includes(value as Value))
}

export function optional<Value>(shape: Shape<Value>): Shape<Value | undefined> {
  return { fault: (value) => (value === undefined ? undefined : shape.fault(value)) }
}

/** JSON also has null in place of Infinity and NaN. */
export function nullable<Value>(shape: Shape<Value>): Shape<Value | null> {
  return { fault: (value) => (value === null ? undefined : shape.fault(value)) }
}

export function either<First, Second>(first: Shape<First>, second: Shape<Second>): Shape<First | Second> {
  return { fault: (value) => (first.fault(value) === undefined ? undefined : second.fault(value)) }
}

/** A value that has both shapes. */
export function both<First, Second>(first: Shape<First>, second: Shape<Second>): Shape<First & Second> {
  return { fault: (value) => first.fault(value) ?? second.fault(value) }
}

export function array<Item>(item: Shape<Item>): Shape<readonly Item[]> {
  return { fault: (value) => (Array.isArray(value) ? firstFault(value.entries(), () => item, value) : '') }
}

export function tuple<Items extends readonly unknown[]>(
  ...items: { [At in keyof Items]: Shape<Items[At]> }
): Shape<Readonly<Items>> {
  return { fault: (value) => (Array.isArray(value) ? firstFault(items.entries(), (shape) => shape, value) : '') }
}

/** An object with any keys. */
export function record<Item>(item: Shape<Item>): Shape<Readonly<Record<string, Item>>> {
  return { fault: (value) => (isObject(value) ? firstFault(Object.entries(value), () => item, value) : '') }
}

/** With `object<SomeInterface>(…)`, the type checker asks for each property of the interface. */
export function object<Value extends object>(properties: {
  readonly [Name in keyof Required<Value>]: Shape<Value[Name]>
}): Shape<Value> {
  const entries = Object.entries<Shape<unknown>>(properties)
  return { fault: (value) => (isObject(value) ? firstFault(entries, (shape) => shape, value) : '') }
}

/** Like `object`, but the shape defines the type: `type Row = TypeOf<typeof rowShape>`. */
export function objectWith<Table extends Shapes>(properties: Table): Shape<ObjectWith<Table>> {
  return object<Record<string, unknown>>(properties) as Shape<ObjectWith<Table>>
}

/** Objects that are told apart by their `type`. An unknown type passes, because a newer node may send it; its receiver ignores it. */
export function byType<Value extends { readonly type: string }>(shapes: {
  readonly [Type in Value['type']]: Shape<Omit<Value & { readonly type: Type }, 'type'>>
}): Shape<Value> {
  const known = new Map(Object.entries<Shape<unknown>>(shapes))
  return {
    fault(value) {
      if (!isObject(value)) return ''
      return typeof value.type === 'string' ? known.get(value.type)?.fault(value) : '.type'
    },
  }
}

/** Like `byType`, but the shapes define the type. @param unknownTypes as in `byTag` */
export function unionByType<Table extends Shapes>(
  unknownTypes: 'ignored' | 'refused',
  shapes: Table,
): Shape<{ [Type in keyof Table]: { readonly type: Type } & TypeOf<Table[Type]> }[keyof Table]> {
  const known = byType<{ type: string }>(shapes as never)
  return (unknownTypes === 'refused' ? both(object({ type: oneOf(...Object.keys(shapes)) }), known) : known) as never
}

/**
 * Values that are told apart by one property, or by one position of a tuple.
 * @param unknownTags `refused` if the receiver cannot ignore a value whose tag it does not know
 */
export function byTag<Value extends object, Key extends keyof Value>(
  key: Key,
  unknownTags: 'ignored' | 'refused',
  shapes: Readonly<Record<Value[Key] & string, Shape<Value>>>,
): Shape<Value> {
  const known = new Map<unknown, Shape<Value>>(Object.entries(shapes))
  const path = typeof key === 'number' ? `[${key}]` : `.${String(key)}`
  return {
    fault(value) {
      if (typeof value !== 'object' || value === null) return ''
      const shape = known.get(Reflect.get(value, key))
      if (shape !== undefined) return shape.fault(value)
      return unknownTags === 'refused' ? path : undefined
    },
  }
}

/** @throws CorruptRecordError, which names the wrong part */
export function checkedJson<Value>(shape: Shape<Value>, text: string): Value {
  const value = parseJson(text)
  if (value === undefined) throw new CorruptRecordError('another node sent invalid JSON')
  return checkedValue(shape, value)
}

/** For JSON that is parsed already. @throws CorruptRecordError, which names the wrong part */
export function checkedValue<Value>(shape: Shape<Value>, value: unknown): Value {
  const fault = shape.fault(value)
  if (fault !== undefined) throw new CorruptRecordError(`JSON from another node has an invalid value at $${fault}`)
  return value as Value
}

function firstFault<Entry>(
  entries: Iterable<readonly [string | number, Entry]>,
  shapeOf: (entry: Entry) => Shape<unknown>,
  parts: object,
): string | undefined {
  for (const [key, entry] of entries) {
    const fault = shapeOf(entry).fault(Reflect.get(parts, key))
    if (fault !== undefined) return (typeof key === 'number' ? `[${key}]` : `.${key}`) + fault
  }
  return undefined
}
