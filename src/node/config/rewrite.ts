import { z } from 'zod'
import { parsedText, plainFilter } from '../../admin/api/fields.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { emqxFilterRefusal } from '../../broker/rewrite/emqx-filters.ts'
import { compileRule, type RewriteRule } from '../../broker/rewrite/rules.ts'
import { hasPlaceholder } from '../../clients/access/rules/placeholders.ts'
import { parseDestinationFilter } from '../../destinations/address.ts'
import { whoSchema } from './permissions.ts'
import { nonEmptyText, object } from './schema-parts.ts'

const who = whoSchema.optional().describe('The clients that it applies to, as in `permissions`. Default: all clients.')

const rule = object(
  {
    from: plainFilter
      .refine((text) => !hasPlaceholder(text), 'cannot contain %c or %u: use + here, or select the clients with who')
      .describe('Filter for the topics that clients use. `#` makes the rule a mount point.'),
    to: nonEmptyText.describe(
      'The topic in the broker. `$1` is what the first wildcard of `from` matched, `%u` the user name and `%c` the client ID.',
    ),
    who,
    only: z
      .enum(['publish', 'subscribe'], 'must be publish or subscribe')
      .optional()
      .describe('Applies the rule in one direction. With `publish`, it need not be reversible. Default: both.'),
  },
  'a map with from and to',
).superRefine(
  (given, context) => {
    try {
      compileRule(given as RewriteRule)
    } catch (error) {
      context.addIssue({ code: 'custom', path: ['to'], message: (error as Error).message })
    }
  },
  { when: ({ issues }) => issues.length === 0 },
)

export const rewriteSchema = z.array(rule, 'must be a list of rules')

const automaticFilter = parsedText('must be a topic filter', (text) => {
  const parsed = parseFilter(text)
  const refusal = emqxFilterRefusal(parsed.filter)
  if (refusal) throw refusal
  if (parseDestinationFilter(parsed)) throw new Error('cannot name a queue or stream')
  return text
})

export const autoSubscribeSchema = z.array(
  object(
    {
      filter: automaticFilter.describe('Topic filter. `%u` stands for the user name, and `%c` for the client ID.'),
      qos: z.literal([0, 1, 2], 'must be 0, 1 or 2').default(1).describe('Maximum QoS of the subscription.'),
      who,
    },
    'a map with filter',
  ),
  'must be a list of subscriptions',
)
