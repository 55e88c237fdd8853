import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { readAclFile } from '../../../src/clients/access/rules/acl-file.ts'
import { RequestedTopic } from '../../../src/clients/access/rules/rule-tree.ts'
import { compileRules, type Policy, type Rule } from '../../../src/clients/access/rules/rules.ts'

const user = fc.constantFrom('a', '+', '#', '日本')
const filter = fc
  .tuple(fc.array(fc.constantFrom('a', 'b', '', '+', '$s'), { maxLength: 3 }), fc.boolean())
  .map(([levels, open]) => [...levels, ...(open ? ['#'] : [])].join('/') || '#')

test('topic lines match as the same rules of a configuration do', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(user, filter), { minLength: 20 }), user, filter, (lines, name, wanted) => {
      const packed = readAclFile('acl', lines.map(([who, topic]) => `user ${who}\ntopic read ${topic}\n`).join(''), [])!
      const model = compileRules(
        lines.map(([who, topic]): Rule => ({
          effect: 'allow',
          who: { users: [who] },
          actions: ['receive'],
          topics: [topic],
        })),
      )
      for (const search of ['covering', 'overlapping'] as const) {
        const found = ({ stages: [stage] }: Policy): unknown[] =>
          stage!
            .inOrder(stage![search](new RequestedTopic(wanted), { user: name, groups: [], clientId: 'c' }))
            .map(({ who, allows, actions, patterns }) => [who, allows, actions, patterns])
        expect(found(packed)).toEqual(found(model))
      }
    }),
    { numRuns: 300 },
  )
})
