import { expect, test } from 'vitest'
import { Topic, type TopicFilter } from '../../../src/base/message/topic.ts'
import { readAclFile } from '../../../src/clients/access/rules/acl-file.ts'
import { explain } from '../../../src/clients/access/rules/explain.ts'
import { Permissions } from '../../../src/clients/access/rules/permissions.ts'
import { compileRules, expandedActions, type Rule } from '../../../src/clients/access/rules/rules.ts'
import { policiesOf } from '../../../src/node/config/permissions.ts'
import { AuthFiles } from '../../support/auth.ts'

/** @param text EFFECT ACTION TOPIC [PRIORITY] [FILTERS]. Each rule is for its own group, and ann is in all of them. */
function ruleOf(text: string, at: number): Rule {
  const [effect, action, topic, priority, filters] = text.split(' ')
  return {
    effect,
    who: { groups: [`g${at}`] },
    actions: expandedActions([action!]),
    topics: [topic],
    ...(priority && { priority: Number(priority) }),
    ...(filters && { filters }),
  } as Rule
}

interface Sources {
  readonly file: string[]
  readonly stored?: string[]
  readonly token?: string[]
  readonly acl?: string
}

const denial = 'deny subscribe ann/key/#'
const topics = ['ann/key/1', 'ann/key/2', 'ann/open']

test.for<[string, Sources, withheld: string[]]>([
  ['the rule of another group', { file: [denial, 'allow read #'] }, ['ann/key/1', 'ann/key/2']],
  ['a filter with a placeholder', { file: [denial, 'allow read %u/#'] }, ['ann/key/1', 'ann/key/2']],
  ['a lower priority', { file: [denial, 'allow read # -1'] }, ['ann/key/1', 'ann/key/2']],
  ['a stored rule', { file: [denial], stored: ['allow read #'] }, ['ann/key/1', 'ann/key/2']],
  ['a token', { file: [denial], token: ['allow read #'] }, ['ann/key/1', 'ann/key/2']],
  ['an acl_file', { file: [denial], acl: 'pattern read #' }, ['ann/key/1', 'ann/key/2']],
  ['a filter for some of its topics', { file: [denial, 'allow receive #', 'allow subscribe +/+/1'] }, ['ann/key/1']],
  [
    'a filter that is denied only as such',
    { file: [denial, 'allow read #', 'deny subscribe # 0 exact'] },
    ['ann/key/1', 'ann/key/2'],
  ],
  ['an exception for subscribe', { file: [denial, 'allow read #', 'allow subscribe ann/key/1 1'] }, ['ann/key/2']],
  ['an exception for receive', { file: [denial, 'allow read #', 'allow receive ann/key/1 1'] }, ['ann/key/2']],
  ['an exception for one filter', { file: [denial, 'allow read #', 'allow subscribe +/+/1 1 exact'] }, ['ann/key/2']],
  ['its own priority, as after an import', { file: [`${denial} 0`, 'allow read #'] }, []],
  ['a consumer of a queue', { file: [denial, 'allow receive #', 'allow subscribe $queue/jobs'] }, []],
  ['no filter left', { file: ['deny subscribe #', 'allow read #'], acl: 'pattern read #' }, []],
])('a denial of subscribe in the file, with %s', ([, { file, stored = [], token, acl }, withheld]) => {
  const config = new AuthFiles().config(`permissions: ${JSON.stringify(file.map(ruleOf))}`)
  const policies = [
    ...policiesOf(config),
    compileRules(stored.map(ruleOf)),
    ...(acl === undefined ? [] : [readAclFile('acl', acl, [])!]),
  ]
  const ann = { user: 'ann', groups: ['g0', 'g1', 'g2'], ...(token && { permissions: token.map(ruleOf) }) }
  const rights = new Permissions(policies).for(ann, 'c')
  const { basis } = rights
  expect(topics.filter((topic) => !rights.receives(new Topic(topic, Buffer.from(topic))))).toEqual(withheld)
  expect(topics.filter((topic) => !explain(basis.policies, basis.subject, 'receive', topic).allowed)).toEqual(withheld)
  expect(rights.receivesAll('ann/#' as TopicFilter)).toBe(withheld.length === 0)
})
