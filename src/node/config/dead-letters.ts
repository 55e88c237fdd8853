import { z } from 'zod'
import { duration, plainFilter, wholeNumber } from '../../admin/api/fields.ts'
import { type DeadLetterPolicy, defaultDeadLetterPolicy as defaults } from '../../destinations/dead-letters.ts'
import { object } from './schema-parts.ts'

const shape = {
  filters: z
    .array<z.ZodType<string>>(plainFilter, 'must be a list of topic filters')
    .default([...defaults.filters])
    .describe(
      'Topic filters that select which undelivered messages are kept. Default: `#`. With `[]`, only the failures of queues and outputs are kept.',
    ),
  messages: wholeNumber(1, 1_000_000_000)
    .default(defaults.messages)
    .describe('Maximum number of dead letters. Beyond it, a new one replaces the oldest of a recipient that has many.'),
  days: duration(1, 36_500, 'days')
    .default(defaults.seconds / 86_400)
    .describe('How long a dead letter is kept.'),
}

export const deadLettersSchema = object(shape, 'a map with filters, messages or days').transform(
  ({ filters, messages, days }): DeadLetterPolicy => ({ filters, messages, seconds: days * 86_400 }),
)
