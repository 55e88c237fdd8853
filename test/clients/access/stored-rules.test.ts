import assert from 'node:assert'
import { expect, test } from 'vitest'
import { RequestedTopic } from '../../../src/clients/access/rules/rule-tree.ts'
import {
  compileRules,
  type Policy,
  verdict,
  type Who,
  withDeniedMessages,
} from '../../../src/clients/access/rules/rules.ts'
import { ruleId, type StoredRule } from '../../../src/clients/access/stored-access.ts'
import { StoredRuleIndex } from '../../../src/clients/access/rules/stored-rules.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'

const whos: Who[] = [
  { everybody: true },
  { anonymous: true, users: ['a'] },
  { users: ['a', 'b', 'a'] },
  { groups: ['a'] },
  { groups: ['a'], clientIds: ['b'] },
]

searchSeeds('after any changes, and in a preview, stored rules decide as compiled ones', [4, 200], (seed) => {
  const random = new SimulationRandom(seed)
  const rules = new Map<string, StoredRule>()
  const index = new StoredRuleIndex(rules)
  const filter = (words: string[]) => `${random.pick(words)}/${random.pick([...words, '#'])}`
  for (let step = 0; step < 300; step++) {
    const id = `${random.below(seed % 2 === 0 ? 6 : 120)}`
    const rule: StoredRule | undefined = random.chance(0.3)
      ? undefined
      : {
          effect: random.chance(0.2) ? 'deny' : 'allow',
          who: random.pick(whos),
          actions: [random.pick(['publish', 'subscribe', 'receive'] as const)],
          topics: [filter(['a', 'b', 'c', '+', '%u']), filter(['a', 'b', 'd', '%c'])],
        }
    const subject = { user: random.pick(['a', 'b', undefined]), groups: random.pick([[], ['a']]), clientId: 'b' }
    const topic = new RequestedTopic(filter(['a', 'b', '+']))
    const resultOf = (policies: readonly Policy[]) => [
      policies.reduce((bits, policy) => bits | verdict(policy, subject, topic), 0),
      [
        ...new Set(policies.flatMap(({ stages }) => stages[0]!.overlapping(topic, subject).map(({ text }) => text))),
      ].sort(),
    ]
    const previewed = resultOf(index.after([[id, rule]]))
    const before = rules.get(id)
    if (rule) rules.set(id, rule)
    else rules.delete(id)
    index.replace(id, rule, before)
    const wanted = resultOf([compileRules([...rules.values()].map(withDeniedMessages))])
    assert.deepStrictEqual([resultOf([index.policy]), previewed], [wanted, wanted])
  }
})

test('a change and a check read only their own rules', () => {
  const ruleOf = (at: number): StoredRule => ({
    effect: 'allow',
    actions: ['publish'],
    topics: [`dev/${at}`],
    who: { users: [`u${at}`], groups: ['ops'] },
  })
  const rules = new Map(Array.from({ length: 1000 }, (_, at) => [`${at}`, ruleOf(at)]))
  const index = new StoredRuleIndex(rules)
  const read = new Set<string>()
  const get = rules.get.bind(rules)
  rules.get = (id) => read.add(id) && get(id)
  rules.set('new', ruleOf(1000))
  index.replace('new', ruleOf(1000), undefined)
  const subject = { user: 'u7', groups: ['ops'], clientId: 'c' }
  expect(verdict(index.policy, subject, new RequestedTopic('dev/1000'))).toBe(1)
  expect([...read]).toEqual(['new', '7'])
})

test('the id of a rule depends on its meaning, not on the order of its lists', () => {
  const rule: StoredRule = { effect: 'allow', who: { users: ['a', 'b'] }, actions: ['publish'], topics: ['x'] }
  expect(ruleId({ ...rule, who: { users: ['b', 'a'] } })).toBe(ruleId(rule))
  expect(ruleId({ ...rule, who: { groups: ['a', 'b'] } })).not.toBe(ruleId(rule))
})
