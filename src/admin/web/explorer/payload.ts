// Formats and compares payloads.

export interface Payload {
  readonly payload?: string | undefined
  readonly encoding?: 'utf8' | 'base64' | undefined
  readonly truncated?: boolean | undefined
  readonly format?: string | undefined
  readonly decoded?: string | undefined
  readonly decodeError?: string | undefined
}

/** The decoded payload, if there is one. */
export function readable(value: Payload): Payload {
  return value.decoded === undefined ? value : { payload: value.decoded, encoding: 'utf8' }
}

/** A line of formatted JSON: `"name": token,` */
export interface JsonLine {
  readonly depth: number
  readonly name: string | undefined
  token: string
  hasComma: boolean
  /** Such as `a.b[0]`. Only a line with a whole value has one. */
  path: string | undefined
}

export const mostLines = 2000
const mostDepth = 32
const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|[^\s:,[\]{}"]+|[,[\]{}]/g

/**
 * Formats the text itself, as parsed values would lose the digits of 64-bit numbers and the order of numeric keys.
 * @returns undefined if it is no JSON, or is nested too deeply
 */
export function jsonLines(value: Payload): JsonLine[] | undefined {
  const { payload = '', encoding, truncated, decodeError } = readable(value)
  if (encoding !== 'utf8' || truncated || decodeError !== undefined) return undefined
  try {
    JSON.parse(payload)
  } catch {
    // Such as "+07.5".
    if (numberOf(payload.trim()) === undefined) return undefined
  }
  const lines: JsonLine[] = []
  const open: { path: string; readonly isArray: boolean; items: number }[] = []
  let name: string | undefined
  for (const [token] of payload.matchAll(jsonToken)) {
    const [parent, last] = [open.at(-1), lines.at(-1)!]
    if (lines.length === mostLines) break
    if (token === ',') last.hasComma = true
    else if (token === ']' || token === '}') {
      open.pop()
      if (parent!.items > 0) lines.push({ depth: open.length, name, token, hasComma: false, path: undefined })
      else Object.assign(last, { token: last.token + token, path: parent!.path || 'value' })
    } else if (parent?.isArray === false && name === undefined) name = token
    else {
      // A message has only the metrics that have changed, so their positions mean nothing. The name is their first field.
      if (value.format === 'sparkplug' && name === '"name"' && parent?.items === 0)
        parent.path = parent.path.replace(/\[\d+\]$/, () => `[${token}]`)
      const step =
        name === undefined
          ? `[${parent?.items}]`
          : /^"[\p{L}\d_-]+"$/u.test(name)
            ? `.${name.slice(1, -1)}`
            : `[${name}]`
      const path = parent === undefined ? '' : (parent.path + step).replace(/^\./, '')
      const opens = token === '[' || token === '{'
      lines.push({ depth: open.length, name, token, hasComma: false, path: opens ? undefined : path || 'value' })
      if (parent) parent.items++
      if (opens && open.push({ path, isArray: token === '[', items: 0 }) > mostDepth) return undefined
      name = undefined
    }
  }
  return lines
}

/** Many devices send numbers in quotes. */
export function numberOf(token = ''): number | undefined {
  const text = token.replace(/^"(.*)"$/, '$1')
  return text.length < 40 && /^[+-]?\d*\.?\d+(e[+-]?\d+)?$/i.test(text) && Number.isFinite(+text) ? +text : undefined
}

const knownFields = new WeakMap<Payload, ReadonlyMap<string, string> | undefined>()

/** The values of a JSON payload by path. */
export function fieldsOf(value: Payload): ReadonlyMap<string, string> | undefined {
  if (!knownFields.has(value)) {
    const pairs = jsonLines(value)?.flatMap(({ path, token }) => (path === undefined ? [] : [[path, token] as const]))
    knownFields.set(value, pairs && new Map(pairs))
  }
  return knownFields.get(value)
}

/** The names and values of Sparkplug metrics, as the start of their JSON shows none. */
export function metricsText(value: Payload): string | undefined {
  const fields = value.format === 'sparkplug' ? [...(fieldsOf(value) ?? [])] : []
  const metrics = fields.flatMap(([path, token]) => {
    const name = /^metrics\["([^"]*)"\]\.value$/.exec(path)?.[1]
    return name === undefined ? [] : `${name}: ${token}`
  })
  return metrics.join(', ') || undefined
}

/** Text as it is, other bytes in hexadecimal. */
export function plainText(value: Payload): string {
  const { payload = '', encoding } = readable(value)
  return encoding === 'base64' ? hexOf(atob(payload)) : payload
}

/** Offset, bytes and ASCII characters, for 16 bytes in each line. */
export function hexDump(base64: string): string[] {
  return (
    atob(base64)
      .slice(0, mostLines * 16)
      .match(/.{1,16}/gs) ?? []
  ).map(
    (row, at) => `${(at * 16).toString(16).padStart(4, '0')}  ${hexOf(row).padEnd(47)}  ${row.replace(/[^ -~]/g, '.')}`,
  )
}

export function hexOf(bytes: string): string {
  return Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ')
}

interface Change {
  /** Undefined: the payload is no JSON. */
  readonly path?: string
  /** Undefined: the field was added. */
  readonly from: string | undefined
  /** Undefined: the field was removed. */
  readonly to: string | undefined
}

/** The fields that differ; without JSON, the words or bytes from the first difference to the last one. */
export function changesOf(before: Payload, after: Payload): Change[] {
  const [old, now] = [fieldsOf(before), fieldsOf(after)]
  // A metric that is left out keeps its value.
  if (now && after.format === 'sparkplug')
    return [...now]
      .filter(([path, to]) => /\]\.value(\[\d+\]|\.rows.*)?$/.test(path) && old?.get(path) !== to)
      .map(([path, to]) => ({ path, from: old?.get(path), to }))
  if (old && now)
    return [...new Set([...now.keys(), ...old.keys()])]
      .map((path) => ({ path, from: old.get(path), to: now.get(path) }))
      .filter(({ from, to }) => from !== to)
  const [a, b] = [before, after].map((value) => plainText(value).split(/([\s,;])/)) as [string[], string[]]
  let start = 0
  while (start < a.length && a[start] === b[start]) start++
  while (a.length > start && b.length > start && a.at(-1) === b.at(-1)) for (const words of [a, b]) words.pop()
  const [from, to] = [a, b].map((words) => words.slice(start).join('') || undefined)
  return from === to ? [] : [{ from, to }]
}
