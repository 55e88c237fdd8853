import { z } from 'zod'
import { int } from './fields.ts'
import { pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

export const userSources = ['users', 'mosquitto'] as const

const texts = z.array(z.string())
const effect = z.enum(['allow', 'deny'])
const place = { source: z.string().optional(), line: int.optional(), column: int.optional() }
const page = pageQuery.extend({
  cursor: z.coerce.number().int().min(0).default(0).describe('`next` of the previous page.'),
})
export type AccessRange = z.output<typeof page>

const userPage = pageSchema(
  z.object({
    name: z.string(),
    password: z.string().nullable().describe('The hash algorithm.'),
    scram: z.boolean(),
    tenant: z.string().nullable(),
    groups: texts,
    source: z.enum(userSources),
  }),
).extend({ methods: texts.describe('Log-in methods in order.') })
export type UserPage = z.input<typeof userPage>

const rulePage = pageSchema(
  z.object({
    number: int.nullable().describe('Null for a line of an acl_file.'),
    ...{ effect, who: z.string(), actions: texts, topics: texts, ...place },
  }),
)
export type RulePage = z.input<typeof rulePage>

export const ruleQuestion = z.object({
  action: z.enum(['pub', 'sub']),
  topic: z.string().describe('A topic name for `pub`, a filter for `sub`.'),
  user: z.string().default('').describe('Empty: an anonymous client.'),
  client: z.string().default('').describe('Client id.'),
  retain: z.stringbool().default(false),
  will: z.stringbool().default(false),
})
const rule = z.object({ effect, text: z.string(), ...place })
export const ruleVerdict = z.object({
  ...{ user: z.string(), action: z.string(), topic: z.string(), clientId: z.string(), groups: texts },
  allowed: z.boolean(),
  decisions: z.array(z.object({ action: z.string(), allowed: z.boolean(), why: z.string(), rule: rule.optional() })),
  receiving: z.object({ delivered: z.enum(['all', 'some', 'none']), why: z.string(), rules: z.array(rule) }).optional(),
  unusable: texts.describe('Rules that have no effect for this client.'),
})

export const accessContract = contractOf(paths.access, () => ({
  users: {
    scope: 'admin',
    summary: 'Users of the users file and of a password_file, without their hashes',
    query: page.extend({ search: z.string().default('').describe('Part of the name, in any letter case.') }),
    answer: userPage,
  },
  rules: {
    scope: 'admin',
    summary: 'Permission rules; without any, everything is allowed',
    query: page,
    answer: rulePage,
  },
  test: {
    scope: 'admin',
    summary: 'Whether a client may publish or subscribe, and which rule decides',
    query: ruleQuestion,
    answer: ruleVerdict,
  },
}))
