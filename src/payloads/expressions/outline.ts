import { isMap } from './cel/types.ts'
import type { Value } from './expression.ts'
import { isList } from './json.ts'

const maxKeys = 256
const maxItems = 100
/** After so many keys, further maps stay empty. */
const maxAllKeys = 5000
const maxTextLength = 200

/** The beginning of a value, which shows its names and types. It is small enough to copy between threads. */
export function outlineOf(whole: unknown): Value {
  let keysLeft = maxAllKeys
  const cut = (value: unknown): Value => {
    if (typeof value === 'string') return value.slice(0, maxTextLength)
    if (typeof value !== 'object' || value === null || value instanceof Date) return value as Value
    if (value instanceof Uint8Array) return new Uint8Array()
    if (!isMap(value)) return isList(value) ? [] : null
    const keys = keysLeft > 0 ? Object.keys(value).slice(0, maxKeys) : []
    keysLeft -= keys.length
    return Object.fromEntries(keys.map((key) => [key, cut(value[key])]))
  }
  return isList(whole) ? whole.slice(0, maxItems).map(cut) : cut(whole)
}
