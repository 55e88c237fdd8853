// Compares the rows of a preview with the types of their columns.

export type PreviewRow = ReadonlyMap<string, string | null>

export function rowOf(text: string): PreviewRow {
  return new Map(Object.entries(JSON.parse(text) as Record<string, string | null>))
}

const integerBits: ReadonlyMap<string, number> = new Map([
  ['smallint', 16],
  ['integer', 32],
  ['bigint', 64],
])

/** Only for numbers, flags and bytes; PostgreSQL judges the rest. Undefined: no fault is known. */
export function misfitOf(cell: string, type: string): 'refuses' | 'rounds' | undefined {
  const text = cell.trim()
  // A preview has bytes that are no text in this form.
  if (type === 'text') return /^\\x[\da-f]+$/.test(cell) ? 'refuses' : undefined
  if (type === 'boolean') return /^(t|true|f|false|y|yes|n|no|on|off|0|1)$/i.test(text) ? undefined : 'refuses'
  if (/^[+-]?nan$/i.test(text)) return undefined
  const integer = /^[+-]?\d{1,30}$/.test(text) ? BigInt(text) : undefined
  const bits = integerBits.get(type)
  if (bits !== undefined)
    return integer !== undefined && BigInt.asIntN(bits, integer) === integer ? undefined : 'refuses'
  if (!['numeric', 'real', 'double precision'].includes(type)) return undefined
  if (text === '' || (Number.isNaN(+text) && !/^[+-]?inf$/i.test(text))) return 'refuses'
  if (type === 'numeric' || integer === undefined) return undefined
  return BigInt(type === 'real' ? Math.fround(+text) : +text) === integer ? undefined : 'rounds'
}

/** `payload.t` is read by `payload.t.x + 1`, but not by `payload.temp`. */
export function readsField(expression: string, path: string): boolean {
  return expression
    .split(path)
    .slice(1)
    .some((rest) => !/^\w/.test(rest))
}
