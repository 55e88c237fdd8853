import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseAddress } from '../../../src/clients/access/rules/conditions.ts'
import type { Subject } from '../../../src/clients/access/rules/placeholders.ts'
import { RequestedTopic, RuleSearch, RuleTree } from '../../../src/clients/access/rules/rule-tree.ts'
import { compileRules, type Rule, type Statement, type Who } from '../../../src/clients/access/rules/rules.ts'

const names = ['a', 'b', 'ab', 'a+']
const name = fc.constantFrom(...names)
const pattern = fc.constantFrom('^a', 'b$', '^ab$', '.')

const filterOf = (...levels: string[]) =>
  fc
    .tuple(fc.array(fc.constantFrom('a', 'b', '+', ...levels), { maxLength: 2 }), fc.constantFrom('a', '+', '#'))
    .map(([first, last]) => [...first, last].join('/'))

const audience = fc.oneof(
  fc.constantFrom<Who>({}, { everybody: true }, { everybody: true, plain: true }),
  fc.record(
    {
      anonymous: fc.constant(true as const),
      users: fc.subarray(names),
      groups: fc.subarray(names),
      clientIds: fc.subarray(names),
    },
    { requiredKeys: [] },
  ),
)
const conditions = fc.record(
  { address: fc.constantFrom(['10.0.0.0/8'], ['192.0.2.1']), userPattern: pattern, clientIdPattern: pattern },
  { requiredKeys: [] },
)
const rule: fc.Arbitrary<Rule> = fc.record({
  effect: fc.constantFrom('allow', 'deny'),
  who: fc.tuple(audience, conditions).map(([named, narrowed]) => ({ ...named, ...narrowed })),
  actions: fc.constant(['publish'] as const),
  topics: fc.array(filterOf('%c', '%u'), { minLength: 1, maxLength: 2 }),
})
const subject: fc.Arbitrary<Subject> = fc.record({
  user: fc.option(name, { nil: undefined }),
  groups: fc.subarray(names),
  clientId: name,
  address: fc.constantFrom(undefined, 'any' as const, parseAddress('10.1.2.3'), parseAddress('192.0.2.1')),
})

function isNamed(who: Who, { user, groups, clientId }: Subject): boolean {
  if (who.everybody) return !who.plain || !`${user}${clientId}`.includes('+')
  if (!(who.anonymous ?? who.users ?? who.groups ?? who.clientIds)) return Object.keys(who).length > 0
  return [
    user === undefined ? who.anonymous : who.users?.includes(user),
    who.groups?.some((group) => groups.includes(group)),
    who.clientIds?.includes(clientId),
  ].includes(true)
}

function matches(statement: Statement, search: 'covering' | 'overlapping', topic: RequestedTopic, client: Subject) {
  const tree = new RuleTree<Statement>()
  for (const one of statement.patterns) tree.add(one, statement)
  const found: Statement[] = []
  tree[search](topic, client, found)
  return found.length > 0 && isNamed(statement.who, client) && statement.condition?.(client) !== false
}

test.for(['covering', 'overlapping'] as const)(
  'finds the same %s rules in the same order as a scan',
  async (search) => {
    const requests = fc.array(fc.tuple(subject, filterOf('ab')), { minLength: 10 })
    await fc.assert(
      fc.property(fc.array(rule, { maxLength: 40, size: 'max' }), requests, (rules, all) => {
        const stage = compileRules(rules).stages[0]!
        const indexes = (found: readonly Statement[]) => found.map((one) => stage.statements.indexOf(one))
        for (const [client, filter] of all) {
          const topic = new RequestedTopic(filter)
          const scanned = stage.statements.filter((one) => matches(one, search, topic, client))
          expect(indexes(stage.inOrder(stage[search](topic, client)))).toEqual(indexes(scanned))
        }
      }),
    )
  },
)

test.for<Who>([{}, { groups: ['sites'] }])('rules for %j with different patterns need one search', (who) => {
  const rules = Array.from({ length: 50 }, (_, site): Rule => {
    const narrowed = { ...who, clientIdPattern: `^site${site}-` }
    return { effect: 'allow', who: narrowed, actions: ['publish'], topics: [`site/${site}/#`] }
  })
  const stage = compileRules(rules).stages[0]!
  const searches = vi.spyOn(RuleSearch.prototype, 'covering')
  onTestFinished(() => searches.mockRestore())
  const found = stage.covering(new RequestedTopic('site/7/a'), { user: 'u', groups: ['sites'], clientId: 'site7-a' })
  expect(found).toEqual([stage.statements[7]])
  expect(searches).toHaveBeenCalledOnce()
})
