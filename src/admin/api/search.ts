import { z } from 'zod'
import { isInYearRange, parseTime } from '../../base/platform/text/parse-time.ts'
import type { Infer } from './route.ts'

// What the searches in queues, streams and dead letters have in common.

export const timeRule = 'a time like 2030-01-31T14:00:00Z (UTC without a zone), or a Unix time'
export const time = z.union([z.string(), z.number()], `must be ${timeRule}`).transform((given, context) => {
  const instant = parseTime(given)
  // A year such as 2030 would be read as a time in 1970.
  if (instant !== undefined && instant.ms >= 1e11 && isInYearRange(instant.ms)) return instant
  context.addIssue(`must be ${timeRule}`)
  return z.NEVER
})

export const messageFilters = {
  publisher: z.string().min(1, 'must be a client ID').optional().describe("The publisher's client ID."),
  user: z.string().optional().describe("The publisher's user name. Empty: no user name."),
  key: z.string().optional().describe('The key of a Kafka record, or else the key that the queue or stream defines.'),
  messageId: z.string().optional().describe('The user property or AMQP property `message-id`.'),
  where: z
    .string()
    .max(2000, 'must have at most 2,000 characters')
    .optional()
    .describe('An expression that must be true, such as `payload.order == 17`.'),
}
export type MessageFilters = Infer<typeof messageFilters>

/** Repeated searches with these filters would reveal a payload or a property. */
export const contentFilters = ['key', 'messageId', 'where'] as const satisfies readonly (keyof MessageFilters)[]
