import { z } from 'zod'
import { name as groupName } from './access.ts'
import { deviceLimitFields } from './device-limit.ts'
import { int, plainFilter, requestedTime, wholeNumber } from './fields.ts'
import { tenantName } from './messages.ts'
import { pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'
import { storedScopes } from './scopes.ts'

const maxEntries = 32
const maxFilterChars = 1024

const nameRule = 'must be 1 to 64 letters, digits, ".", "_" or "-", and begin with a letter or digit'
const name = z.string().regex(/^[A-Za-z0-9][\w.-]{0,63}$/, nameRule)
const scope = z.enum(storedScopes, `must be ${storedScopes.join(', ')}`)

function entriesOf<Entry extends z.ZodType>(entry: Entry): z.ZodArray<Entry> {
  return z.array(entry).min(1, 'is empty').max(maxEntries, `has more than ${maxEntries} entries`)
}

const newToken = z.strictObject({
  name: name.describe('Identifies the token in lists and in the audit log.'),
  scope,
  ...deviceLimitFields,
  tenant: tenantName
    .optional()
    .describe('Only the devices of this tenant. With `enrol` or `publish`: the tenant of the users or messages.'),
  groups: entriesOf(groupName).optional().describe('Required for `enrol`: the groups in which it creates users.'),
  filters: entriesOf(z.string().max(maxFilterChars, `exceeds ${maxFilterChars} characters`).pipe(plainFilter))
    .optional()
    .describe('Required for `publish`: the topic filters to which it publishes.'),
  seconds: wholeNumber(1, 36_500 * 86_400)
    .optional()
    .describe('Lifetime. Without it or `expiresAt`, the token does not expire.'),
  expiresAt: requestedTime.optional(),
})
export type NewToken = Infer<typeof newToken>

const text = z.string().optional()
const token = z.object({
  name: z.string(),
  scope,
  where: text,
  group: text,
  tenant: text,
  groups: z.array(z.string()).readonly().optional(),
  filters: z.array(z.string()).readonly().optional(),
  createdAt: z.string(),
  expiresAt: text.describe('Absent: never.'),
  expired: z.boolean(),
  lastUsedAt: text.describe('On any node, accurate to a minute. Absent: never.'),
})
export type TokenItem = Infer<typeof token>

export const tokenContract = contractOf(paths.tokens, () => ({
  list: {
    scope: 'admin',
    summary: 'Lists the stored API tokens by name, without their secrets',
    query: pageQuery,
    answer: pageSchema(token),
  },
  add: {
    scope: 'admin',
    summary: 'Creates an API token for all nodes',
    body: newToken,
    answer: token.extend({ token: z.string().describe('The secret. It cannot be read again.') }),
  },
  delete: {
    scope: 'admin',
    summary: 'Revokes an API token on all nodes, with its logins and event streams',
    slow: true,
    body: z.strictObject({ name }),
    answer: z.object({ removed: int }),
  },
}))
