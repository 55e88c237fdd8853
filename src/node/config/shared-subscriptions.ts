import { z } from 'zod'
import { defaultSharedSettings, type SharedSettings, sharedStrategies } from '../../routing/shared-strategy.ts'
import { mapErrors, object } from './schema-parts.ts'

const strategy = z.enum(sharedStrategies, `must be one of ${sharedStrategies.join(', ')}`)

const groupSchema = object({ strategy: strategy.describe('Strategy for this group.') }, 'a map with strategy')

const groupErrors = mapErrors('the GROUP of $share/GROUP/FILTER, without /, + or #', 'a map of group names')

export const sharedSubscriptionsSchema = object(
  {
    strategy: strategy
      .default(defaultSharedSettings.strategy)
      .describe('`balanced` prefers the least busy member. The others keep each publisher or topic on one member.'),
    groups: z
      .record(z.string().regex(/^[^/+#]+$/), groupSchema, groupErrors)
      .optional()
      .describe(
        'Groups with their own strategy, by the GROUP of `$share/GROUP/FILTER`. A name applies in every tenant.',
      ),
  },
  'a map with strategy or groups',
).transform(({ strategy, groups = {} }): SharedSettings => ({
  strategy,
  groups: new Map(Object.entries(groups).map(([name, group]) => [name, group.strategy])),
}))
