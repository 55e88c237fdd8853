import type { z } from 'zod'
import { actionsOf, type Policy, type Statement, whoText } from '../../access/rules.ts'
import { type SliceClock, Slices } from '../../access/steps.ts'
import type { StoredAccess } from '../../access/stored-access.ts'
import { type ListedUser, userSummary } from '../../access/user-summary.ts'
import {
  accessContract,
  type AccessRange,
  type RulePage,
  type ruleQuestion,
  type ruleVerdict,
  type UserPage,
  userSources,
} from '../../api/access.ts'
import { answerOf, answerRecord } from '../../publish/admission/rule-test.ts'
import { malformed, parseField } from '../problem.ts'
import { bind, type Route } from '../route.ts'

/** The users and rules that a node has loaded. */
export interface AccessInUse extends Record<(typeof userSources)[number], ReadonlyMap<string, ListedUser> | undefined> {
  readonly methods: readonly string[]
  readonly policies: readonly Policy[]
  /** Rules of the configuration file. Those of an acl_file follow. */
  readonly numbered: number
  readonly stored: StoredAccess
}

/** Users and permissions, in the order of their files. */
export function accessRoutes(access: () => AccessInUse, clock: SliceClock): readonly Route[] {
  return bind(accessContract, {
    users: ({ query }) => listUsers(access(), query, query.search.toLowerCase(), new Slices(clock)),
    rules: ({ query }) => listRules(access(), query),
    test: ({ query }) => testRules(access(), query),
  })
}

async function listUsers(access: AccessInUse, range: AccessRange, search: string, slices: Slices): Promise<UserPage> {
  const items: UserPage['items'] = []
  let total = 0
  for (const source of userSources)
    for (const name of access[source]?.keys() ?? []) {
      if (name.toLowerCase().includes(search) && total++ >= range.cursor && items.length < range.limit)
        items.push({ ...userSummary([name, access[source]!.get(name)!]), source })
      if (slices.isOver()) await slices.next()
    }
  return { items, total, ...nextOf(range, total), methods: [...access.methods] }
}

function listRules({ policies, numbered }: AccessInUse, range: AccessRange): RulePage {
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

function nextOf({ cursor, limit }: AccessRange, total: number): { next?: string } {
  return cursor + limit < total ? { next: String(cursor + limit) } : {}
}

function testRules(
  { policies, users }: AccessInUse,
  query: z.output<typeof ruleQuestion>,
): z.input<typeof ruleVerdict> {
  const { user, action, client, retain, will } = query
  if (action === 'sub' && (retain || will)) throw malformed('action: retain and will need pub')
  const subject = { user, groups: users?.get(user)?.groups ?? [], clientId: client }
  const hasTenant = users?.get(user)?.tenant !== undefined
  const answer = parseField('topic', () => answerOf(policies, subject, { ...query, hasTenant }))
  return answerRecord(query, subject, answer)
}
