// Closures cannot be sent to the payload worker. It gets the name of the function that has made one, with the arguments of that call,
// and repeats the call. Both threads learn the names when they import the modules.

import { assert } from '../../base/message/reason.ts'

interface Recipe {
  readonly name: string
  /** Undefined: the value is the named function itself. */
  readonly args: unknown[] | undefined
  readonly id: number
}

/** A value in a form that V8 can serialize. */
export type Packed =
  | { readonly plain: unknown }
  | { readonly list: Packed[] }
  | { readonly map: Packed }
  | { readonly object: Packed }
  | (Omit<Recipe, 'args'> & { readonly args: Packed[] | undefined })

const functions = new Map<string, (...args: never[]) => unknown>()
const recipes = new WeakMap<object, Recipe>()
let lastId = 0
/** In the worker, so that it does not compile the same expressions and schemas for each message. */
const unpacked = new Map<number, unknown>()
const maxUnpacked = 1000

/** Lets the worker call `run`. Its module must be imported by `src/node/payload-worker.ts`. */
export function workerFunction<F extends (...args: never[]) => unknown>(name: string, run: F): F {
  functions.set(name, run)
  recipes.set(run, { name, args: undefined, id: ++lastId })
  return run
}

/** Lets the results of `make` be sent to the worker. They must depend only on the arguments, which must not change. */
export function portable<A extends unknown[], R extends object | undefined>(
  name: string,
  make: (...args: A) => R,
): (...args: A) => R {
  workerFunction(name, make)
  return (...args) => {
    const made = make(...args)
    if (made !== undefined) recipes.set(made, { name, args, id: ++lastId })
    return made
  }
}

export function pack(value: unknown): Packed {
  if (Object(value) !== value || value instanceof Set) return { plain: value }
  const recipe = recipes.get(value as object)
  if (recipe) return { ...recipe, args: recipe.args?.map(pack) }
  if (Array.isArray(value)) return { list: value.map(pack) }
  if (value instanceof Map) return { map: pack([...value]) }
  assert(Object.getPrototypeOf(value) === Object.prototype)
  return { object: pack(Object.entries(value as object)) }
}

export function unpack(packed: Packed): unknown {
  if ('plain' in packed) return packed.plain
  if ('list' in packed) return packed.list.map(unpack)
  if ('map' in packed) return new Map(unpack(packed.map) as [unknown, unknown][])
  if ('object' in packed) return Object.fromEntries(unpack(packed.object) as [string, unknown][])
  const { name, args, id } = packed
  const run = functions.get(name)!
  if (args === undefined) return run
  if (unpacked.size >= maxUnpacked) unpacked.clear()
  return unpacked.getOrInsertComputed(id, () => run(...(args.map(unpack) as never[])))
}
