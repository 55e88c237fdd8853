// The regular expressions of RabbitMQ's permissions and policies. They match bytes, anywhere in a name.
import { createContext, Script } from 'node:vm'

const search = new Script('names.map((name) => pattern.test(name))')
const context = createContext()
/** Some patterns take exponential time. */
const limitMs = 2000

/** Escapes and classes that JavaScript accepts, but reads differently than PCRE does. */
const differs = /\\[^dDwWbB\W]|\[:|\[\^?\]|\{,/

export function matchesEverything(pattern: string): boolean {
  return /^\^?(?:\.\*|\(\.\*\))\$?$/.test(pattern)
}

/** The names that match. Undefined: it is not certain which ones RabbitMQ would select. */
export function matching(pattern: string, names: readonly string[]): ReadonlySet<string> | undefined {
  if (matchesEverything(pattern)) return new Set(names)
  if (differs.test(pattern)) return undefined
  try {
    Object.assign(context, { pattern: new RegExp(bytesOf(pattern)), names: names.map(bytesOf) })
    const results = search.runInContext(context, { timeout: limitMs }) as boolean[]
    return new Set(names.filter((_, at) => results[at]))
  } catch {
    return undefined
  }
}

function bytesOf(text: string): string {
  return Buffer.from(text).toString('latin1')
}
