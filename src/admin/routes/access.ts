import { z } from 'zod'
import { actionsOf, type Policy, type Statement, whoText } from '../../access/rules.ts'
import { type SliceClock, Slices } from '../../access/steps.ts'
import { type ListedUser, userSummary } from '../../access/user-summary.ts'
import { answerOf, answerRecord } from '../../publish/admission/rule-test.ts'
import { pageQuery, pageSchema } from '../pages.ts'
import { malformed, parseField } from '../problem.ts'
import { route, type Route } from '../route.ts'

const sources = ['users', 'mosquitto'] as const

/** The users and rules that a node has loaded. */
export interface AccessInUse extends Record<(typeof sources)[number], ReadonlyMap<string, ListedUser> | undefined> {
  readonly methods: readonly string[]
  readonly policies: readonly Policy[]
  /** Rules of the configuration file. Those of an acl_file follow. */
  readonly numbered: number
}

const texts = z.array(z.string())
const effect = z.enum(['allow', 'deny'])
const place = { source: z.string().optional(), line: z.int().optional(), column: z.int().optional() }
const page = pageQuery.extend({
  cursor: z.coerce.number().int().min(0).default(0).describe('`next` of the previous page.'),
})
type Range = z.output<typeof page>

const userPage = pageSchema(
  z.object({
    name: z.string(),
    password: z.string().nullable().describe('The hash algorithm.'),
    scram: z.boolean(),
    tenant: z.string().nullable(),
    groups: texts,
    source: z.enum(sources),
  }),
).extend({ methods: texts.describe('Log-in methods in order.') })
type UserPage = z.input<typeof userPage>

const rulePage = pageSchema(
  z.object({
    number: z.int().nullable().describe('Null for a line of an acl_file.'),
    ...{ effect, who: z.string(), actions: texts, topics: texts, ...place },
  }),
)
type RulePage = z.input<typeof rulePage>

const question = z.object({
  action: z.enum(['pub', 'sub']),
  topic: z.string().describe('A topic name for `pub`, a filter for `sub`.'),
  user: z.string().default('').describe('Empty: an anonymous client.'),
  client: z.string().default('').describe('Client id.'),
  retain: z.stringbool().default(false),
  will: z.stringbool().default(false),
})
const rule = z.object({ effect, text: z.string(), ...place })
const verdict = z.object({
  ...{ user: z.string(), action: z.string(), topic: z.string(), clientId: z.string(), groups: texts },
  allowed: z.boolean(),
  decisions: z.array(z.object({ action: z.string(), allowed: z.boolean(), why: z.string(), rule: rule.optional() })),
  receiving: z.object({ delivered: z.enum(['all', 'some', 'none']), why: z.string(), rules: z.array(rule) }).optional(),
  unusable: texts.describe('Rules that have no effect for this client.'),
})

/** Users and permissions, in the order of their files. */
export function accessRoutes(access: () => AccessInUse, clock: SliceClock): readonly Route[] {
  const read = { method: 'GET', scope: 'admin' } as const
  return [
    route({
      ...read,
      path: '/v1/users',
      summary: 'Users of the users file and of a password_file, without their hashes',
      query: page.extend({ search: z.string().default('').describe('Part of the name, in any letter case.') }),
      answer: userPage,
      handle: ({ query }) => listUsers(access(), query, query.search.toLowerCase(), new Slices(clock)),
    }),
    route({
      ...read,
      path: '/v1/permissions',
      summary: 'Permission rules; without any, everything is allowed',
      query: page,
      answer: rulePage,
      handle: ({ query }) => listRules(access(), query),
    }),
    route({
      ...read,
      path: '/v1/permissions/test',
      summary: 'Whether a client may publish or subscribe, and which rule decides',
      query: question,
      answer: verdict,
      handle: ({ query }) => testRules(access(), query),
    }),
  ]
}

async function listUsers(access: AccessInUse, range: Range, search: string, slices: Slices): Promise<UserPage> {
  const items: UserPage['items'] = []
  let total = 0
  for (const source of sources)
    for (const name of access[source]?.keys() ?? []) {
      if (name.toLowerCase().includes(search) && total++ >= range.cursor && items.length < range.limit)
        items.push({ ...userSummary([name, access[source]!.get(name)!]), source })
      if (slices.isOver()) await slices.next()
    }
  return { items, total, ...nextOf(range, total), methods: [...access.methods] }
}

function listRules({ policies, numbered }: AccessInUse, range: Range): RulePage {
  const items: RulePage['items'] = []
  let total = 0
  for (const stage of policies.flatMap(({ stages }) => stages)) {
    for (let at = Math.max(0, range.cursor - total); at < stage.size && items.length < range.limit; at++)
      items.push(ruleItem(stage.statementAt(at), total + at < numbered ? total + at + 1 : null))
    total += stage.size
  }
  return { items, total, ...nextOf(range, total) }
}

function ruleItem({ allows, who, actions, patterns, place }: Statement, number: number | null): RulePage['items'][0] {
  const topics = patterns.map(({ text }) => text)
  return { number, effect: allows ? 'allow' : 'deny', who: whoText(who), actions: actionsOf(actions), topics, ...place }
}

function nextOf({ cursor, limit }: Range, total: number): { next?: string } {
  return cursor + limit < total ? { next: String(cursor + limit) } : {}
}

function testRules({ policies, users }: AccessInUse, query: z.output<typeof question>): z.input<typeof verdict> {
  const { user, action, client, retain, will } = query
  if (action === 'sub' && (retain || will)) throw malformed('action: retain and will need pub')
  const subject = { user, groups: users?.get(user)?.groups ?? [], clientId: client }
  const hasTenant = users?.get(user)?.tenant !== undefined
  const answer = parseField('topic', () => answerOf(policies, subject, { ...query, hasTenant }))
  return answerRecord(query, subject, answer)
}
