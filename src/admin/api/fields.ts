import { z } from 'zod'
import { parseFilter } from '../../base/message/topic.ts'
import { formatAmount, parseAmount, parseDuration, type SizeUnit, type TimeUnit, type Unit } from './units.ts'

// Schemas that the configuration and the admin API share. Messages are shown after the name of the key.

export function wholeNumber(min: number, max: number): z.ZodInt {
  const message = `must be a whole number from ${min} to ${max}`
  return z.int(message).min(min, message).max(max, message)
}

/** A number, or a text with a unit, which becomes that number. */
export type Amount = z.ZodType<number, number | string>

/** A number of bytes, or a size like `20M`. */
export function size(min: number, max: number, unit: SizeUnit = 'bytes'): Amount {
  const example = exampleOf(['500M', '20M', '16K'], unit, min, max)
  return amount(unit, min, max, `must be a number of ${unit} or a size like ${example},`)
}

/** A number of `unit`, or a time like `30s`. */
export function duration(min: number, max: number, unit: TimeUnit = 'seconds'): Amount {
  const example = exampleOf(unit === 'milliseconds' ? ['500ms'] : ['30s', '10m', '7d'], unit, min, max)
  return amount(unit, min, max, `must be a number of ${unit} or a time like ${example}, in whole ${unit}`)
}

function exampleOf(texts: readonly string[], unit: Unit, min: number, max: number): string {
  const fits = (text: string): boolean => parseAmount(text, unit) >= min && parseAmount(text, unit) <= max
  return texts.find(fits) ?? formatAmount(max, unit)
}

// Not a union with a transform, whose JSON Schema would lose the default of the key.
function amount(unit: Unit, min: number, max: number, rule: string): Amount {
  const message = `${rule} from ${formatAmount(min, unit)} to ${formatAmount(max, unit)}`
  const schema = z.unknown().check((payload) => {
    const input = payload.value
    const value = typeof input === 'string' ? parseAmount(input, unit) : input
    if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) payload.value = value
    else payload.issues.push({ code: 'invalid_type', expected: 'number', input, message })
  })
  return schema.meta({ type: ['integer', 'string'], minimum: min, maximum: max, pattern: '^[0-9]' }) as Amount
}

/** A time in seconds, for a key whose name states no unit, so that a plain number would be ambiguous. */
export function durationWithUnit(minSeconds: number): z.ZodType<number, string> {
  const rule = `must be a time like 90s, 10m, 1h or 7d, in whole seconds from ${minSeconds}s to 36500d`
  return z
    .string(rule)
    .transform(parseDuration)
    .refine((seconds) => seconds >= minSeconds && seconds <= 36_500 * 86_400, rule)
}

// Certificates contain it as a host name, which is case-insensitive.
const nodeRule = 'must be up to 63 lowercase letters, digits and "-", and must not start or end with "-"'
export const nodeName = z.string(nodeRule).regex(/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/, nodeRule)

/** A text that `parse` converts. What it throws is the issue. @param rule the message for a value that is not a text */
export function parsedText<T>(rule: string, parse: (text: string) => T) {
  return z.string(rule).transform((text, context) => {
    try {
      return parse(text)
    } catch (error) {
      context.addIssue((error as Error).message)
      return z.NEVER
    }
  })
}

/** A topic filter without a group. */
export const plainFilter = parsedText('must be a topic filter', (text) => {
  const { filter, group } = parseFilter(text)
  if (group !== undefined) throw new Error('must not be a shared subscription: omit $share/<group>/')
  return filter
})

/** A time in a request. The length comes first, because megabytes of digits can overflow the stack of a regular expression. */
export const requestedTime = z
  .string()
  .max(100, { abort: true })
  .check(z.iso.datetime({ offset: true }))

/** `limit` in the query of a list. */
export const pageLimit = z.coerce.number().int().min(1).max(1000).default(100)

export const cursorRule = 'must be the `next` value from an earlier response'

/** `cursor` in the query of a list whose cursors are plain texts. */
export function textCursor(pattern: RegExp) {
  return z.string().regex(pattern, cursorRule).optional().describe('The `next` value from the previous page.')
}

/** `payload` in a query; see `payloadScope` of a route. */
export const payloadFlag = z.stringbool().default(false)

/** Answers have more than a hundred such fields, and each instance of a schema takes several kilobytes. */
export const int = z.int()

export const partitionQuery = z.object({
  partition: z
    .string()
    .regex(/^[0-9]{1,5}$/, 'must be a non-negative whole number')
    .transform(Number)
    .optional()
    .describe('Only this partition, numbered from 0.'),
})

export const missingExpiryField = z
  .object({ reason: z.string(), remedy: z.string() })
  .exactOptional()
  .describe('Present for an MQTT 5 client that has Clean Start off, but no Session Expiry Interval.')
