import { z } from 'zod'
import { parseFilter } from '../message/topic.ts'

// Schemas that the configuration and the admin API share. Messages are shown after the name of the key.

export function wholeNumber(min: number, max: number): z.ZodInt {
  const message = `must be a whole number from ${min} to ${max}`
  return z.int(message).min(min, message).max(max, message)
}

// Certificates contain it as a host name, which is case-insensitive.
const nodeRule = 'must be a name of up to 63 small letters, digits and "-", with "-" at neither end'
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
  if (group !== undefined) throw new Error('must not be a shared subscription: leave out $share/<group>/')
  return filter
})

/** A time in a request. The length comes first, because megabytes of digits can overflow the stack of a regular expression. */
export const requestedTime = z
  .string()
  .max(100, { abort: true })
  .check(z.iso.datetime({ offset: true }))

/** `limit` in the query of a list. */
export const pageLimit = z.coerce.number().int().min(1).max(1000).default(100)

/** `payload` in a query; see `payloadScope` of a route. */
export const payloadFlag = z.stringbool().default(false)

/** Answers have more than a hundred such fields, and each instance of a schema takes several kilobytes. */
export const int = z.int()

export const partitionQuery = z.object({
  partition: z
    .string()
    .regex(/^[0-9]{1,5}$/, 'must be a whole number from 0')
    .transform(Number)
    .optional()
    .describe('Only this partition, from 0.'),
})
