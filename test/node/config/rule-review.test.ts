import { expect, test } from 'vitest'
import { levelsOf } from '../../../src/clients/access/rules/placeholders.ts'
import type { Rule } from '../../../src/clients/access/rules/rules.ts'
import { problemText } from '../../../src/node/config/problem.ts'
import { reviewRules, type StoredEntries } from '../../../src/node/config/rule-review/context.ts'
import { covers, overlaps, PatternIndex } from '../../../src/node/config/rule-review/pattern-index.ts'
import { errorText, load } from './given.ts'

const password = `$argon2id$v=19$m=19456,t=2,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}`
const users = JSON.stringify({
  users: { panel: { password, groups: ['lamps'] }, ann: { password, groups: ['admins'] }, bob: { password } },
})
const emptyStore: StoredEntries = { users: [], rules: [], isComplete: true }

/** From a line such as `allow publish,retain a/# users:ann,bob 1`, which ends with the optional priority. */
function ruleOf(line: string): Rule {
  const [effect, actions = '', topic, who = 'everybody', priority] = line.split(' ')
  const [kind = '', names] = who.split(':')
  const rule = { effect, who: { [kind]: names?.split(',') ?? true }, actions: actions.split(','), topics: [topic] }
  return { ...rule, ...(priority && { priority: Number(priority) }) } as Rule
}

interface Setting {
  readonly auth?: object
  readonly acl?: string
  readonly stored?: Partial<StoredEntries>
}

function warnings(lines: readonly string[], { auth, acl, stored }: Setting = {}): string[] {
  const file = JSON.stringify({
    auth: { users: 'users.yaml', ...(acl && { mosquitto: { acl_file: 'acl' } }), ...auth },
    queues: { jobs: { filter: 'job/#' }, direct: {} },
    ...(lines.length > 0 && { permissions: lines.map(ruleOf) }),
  })
  const config = load({ file, files: { 'etc/users.yaml': users, 'etc/acl': acl ?? '' } })
  return reviewRules(config, { ...emptyStore, ...stored }).map(problemText)
}

const admins = 'allow publish,subscribe,receive # groups:admins'
const devices = 'allow publish,retain,will,subscribe,receive devices/%u/#'
const jwt = { jwks: 'https://127.0.0.1/', issuer: 'a', audience: 'a' }

test.each<[string[], RegExp, Setting?]>([
  [['allow subscribe a/# users:panel'], /0.actions: subscribe on a\/# .* user panel .* also allow receive/],
  [[admins, devices, 'allow subscribe a/#'], /2.actions: .* also allow receive/],
  [[admins, devices, 'allow subscribe a/# clientIds:x'], /also allow receive/],
  [[admins, devices, 'allow receive a/# groups:lamps'], /also allow subscribe/],
  [[devices, 'allow subscribe devices/bob/# users:panel'], /also allow receive/],
  [['allow subscribe a/# users:panel,bob', 'allow receive a/# groups:lamps'], /user bob/],
  [['allow subscribe $queue/jobs users:bob'], /receive for the topics of its messages/],
  [[admins, 'allow subscribe,receive $queue/jobs users:bob'], /user bob; also allow receive on job\/#/],
  [[devices, 'allow subscribe $queue/jobs groups:lamps'], /also allow receive on job\/#/],
  [['allow retain,will a/# users:bob'], /also allow publish/],
  [['allow will a/#', 'allow publish b/#'], /also allow publish/],
  [['allow shared a/#'], /also allow subscribe/],
  ...['${username}', '{username}', '{{user}}', '%U', '$username', 'x-${username}', '<username>'].map(
    (level): [string[], RegExp] => [[`allow publish a/${level}/#`], /topics.0: .* write %u for the user name$/],
  ),
  ...['${clientid}', '{client_id}', '%C', '${iot:ClientId}'].map((level): [string[], RegExp] => [
    [`allow publish a/${level}`],
    /write %c for the client ID$/,
  ]),
  ...['*', 'a/**', 'a/lamp-*', 'a/.*', 'a.*.b', 'a/>', 'a.>'].map((topic): [string[], RegExp] => [
    [`allow publish ${topic}`],
    /is not an MQTT wildcard; use \+/,
  ]),
  [['allow publish a/%u anonymous'], /no user name/],
  [['allow subscribe a/+ anonymous', 'allow subscribe,receive a/%u everybody'], /anonymous clients without receive/],
  [['allow publish a clientIds:lamp-*'], /names cannot contain wildcards/],
  [['allow publish a users:pannel'], /who.users: there is no user "pannel", did you mean "panel"\?/],
  [['allow publish a users:zacharias'], /or add the user/],
  [['allow publish a groups:lamp'], /did you mean "lamps"/],
  [['allow publish a groups:lamp'], /did you mean "lamps"/, { auth: { jwt } }],
  [['allow publish a users:pannel'], /outside the built-in database, did you/, { stored: { isComplete: false } }],
  [['deny publish #', 'allow publish,retain a/b users:bob'], /1.topics.0: a\/b is never allowed .* higher priority/],
  [['deny receive a/+ groups:lamps', 'allow subscribe,receive a/%u users:panel'], /never allowed/],
  [['deny publish #', 'allow publish a address:10.0.0.0/8'], /never allowed/],
  [['allow subscribe a address:10.0.0.0/8'], /without receive/],
  [['deny publish a/b', 'allow publish a/# everybody 1'], /0.topics.0: a\/b is never denied/],
  [['allow publish a'], /narrow or remove/, { stored: { rules: [ruleOf('deny publish #')] } }],
  [[], /acl:2:1: %u and %c are not replaced in a topic line/, { acl: 'user bob\ntopic a/%u/#' }],
  [[], /write %c for the client ID, in a pattern line/, { acl: 'pattern a/${clientid}' }],
  [[], /acl:1:1: \* is not an MQTT wildcard/, { acl: 'topic read a/*' }],
  [[], /did you mean "panel"/, { acl: 'user pannel\ntopic a\ntopic b' }],
  [[], /acl:3:1: a\/b is never allowed .*acl:2/, { acl: 'user bob\ntopic deny #\ntopic read a/b' }],
])('%j gets the warning %s', (lines, expected, setting) => {
  expect(warnings(lines, setting)).toEqual([expect.stringMatching(expected)])
})

test.each<[string[], Setting?]>([
  [['deny publish # address:10.0.0.0/8', 'allow publish a users:bob']],
  [['allow subscribe a users:bob', 'allow receive a address:10.0.0.0/8']],
  [[admins, devices, 'deny retain #', 'deny receive devices/+/key']],
  [['allow subscribe #', 'allow receive a/%u/#']],
  [['allow subscribe a/# users:panel', 'allow receive a/+/state groups:lamps']],
  [['allow subscribe a/# groups:lamps', 'allow receive a/# users:panel']],
  [['allow subscribe a/# clientIds:x', 'allow receive a/# users:bob']],
  [['allow subscribe,shared $queue/jobs users:bob', 'allow receive job/# users:bob']],
  [['allow subscribe,receive $queue/direct users:bob']],
  [['allow subscribe $queue/jobs', 'allow subscribe,receive job/%u groups:lamps']],
  [['allow publish,subscribe $stream/log users:bob']],
  [['allow retain a/state', 'allow publish a/#']],
  [['allow publish a/%C3%A4/{1f3e-77}/$state/a*b/50%']],
  [['deny publish #', 'allow publish $queue/jobs']],
  [['deny publish # everybody -1', 'allow publish a']],
  [['deny publish a/# users:bob', 'allow publish a/b users:bob,ann']],
  [['deny publish a/%u', 'allow publish a/+']],
  [['allow publish a users:carl'], { stored: { users: [['carl', []]] } }],
  [['allow publish a users:zacharias'], { stored: { isComplete: false } }],
  [['allow publish a users:pannel'], { auth: { jwt } }],
  [['allow subscribe a groups:lamp'], { auth: { jwt: { ...jwt, claims: { groups: 'g', permissions: 'p' } } } }],
  [['allow subscribe a users:pannel', 'allow publish a groups:lamp'], { auth: { http: { url: 'http://127.0.0.1/' } } }],
  [['allow subscribe a'], { stored: { rules: [ruleOf('allow receive a')] } }],
  [['allow receive a'], { acl: 'pattern write b/%u/x-%c' }],
  [[], { acl: 'pattern deny #\nuser bob\ntopic a/#\ntopic deny a/b' }],
])('%j gets no warning with %j', (lines, setting) => {
  expect(warnings(lines, setting)).toEqual([])
})

const readsAll = 'allow read #'

test.each<[string[], string, object?]>([
  [['deny receive a/*/key'], 'permissions.0.topics.0: * is not an MQTT wildcard'],
  [['deny receive a/key,a/pin'], 'permissions.0.topics.0: this is one topic filter'],
  [['deny receive a/${username}'], 'write %u for the user name'],
  [['deny receive a users:back*'], 'permissions.0.who.users: names cannot contain wildcards'],
  [['deny receive a'], 'list each name separately', { who: { users: ['ann,bob'] } }],
  [['deny subscribe a/+/key users:bob', readsAll], 'permissions.0.actions: a/+/key is denied only for subscribe'],
  [['deny subscribe a/+/key', 'allow read a/%u/# groups:lamps'], 'with the filter a/%u/#'],
  [['deny subscribe a/b users:bob', 'allow read a/+ users:ann,bob'], 'also deny receive'],
  [['deny read a/+/key', readsAll], 'no error'],
  [['deny subscribe a/+/key', 'deny receive a/#', readsAll], 'no error'],
  [['deny subscribe a/#', 'deny subscribe #', readsAll], 'no error'],
  [['deny subscribe a/# users:bob', 'allow read a/#', 'allow read # users:ann'], 'no error'],
  [['deny subscribe a/#', 'allow read %u/#'], 'no error'],
  [['deny subscribe a/#', 'allow subscribe #', 'allow receive b/#'], 'no error'],
  [['deny subscribe $queue/jobs', 'allow read $queue/#'], 'no error'],
  [['deny subscribe a/#', readsAll], 'no error', { filters: 'wildcard' }],
  [['deny subscribe a/#', readsAll], 'no error', { priority: 0 }],
])('the deny rule of %j gives: %s', ([denial, ...others], error, more) => {
  const permissions = [{ ...ruleOf(denial!), ...more }, ...others.map(ruleOf)]
  expect(errorText({ file: JSON.stringify({ permissions }) })).toContain(error)
})

test('filters are compared as their topics say, and the index finds each pair', () => {
  const upTo = (length: number, words: readonly string[]): string[] =>
    length === 0
      ? []
      : [...words, ...upTo(length - 1, words).flatMap((start) => words.map((word) => `${start}/${word}`))]
  const fixed = upTo(2, ['a', '$s', '+'])
  const filters = ['#', ...fixed, ...fixed.map((filter) => `${filter}/#`)].map(levelsOf)
  const topics = upTo(3, ['a', 'b', '$s']).map(levelsOf)
  const matches = (filter: readonly string[], topic: readonly string[]): boolean =>
    (topic[0] !== '$s' || filter[0] === '$s') &&
    (filter.at(-1) === '#' ? topic.length >= filter.length - 1 : topic.length === filter.length) &&
    filter.every((level, at) => level === '#' || level === '+' || level === topic[at])
  const index = new PatternIndex<readonly string[]>()
  for (const filter of filters) index.add('', filter, filter)
  for (const outer of filters)
    for (const inner of filters) {
      const shared = topics.filter((topic) => matches(inner, topic)).map((topic) => matches(outer, topic))
      const pair = `${outer.join('/')} ${inner.join('/')}`
      expect(overlaps(outer, inner), pair).toBe(shared.includes(true))
      // `+/#` also matches all that `#` does, which `covers` need not find.
      if (pair !== '+/# #') expect(covers(outer, inner), pair).toBe(!shared.includes(false))
      for (const [relation, holds] of [
        ['covers', covers],
        ['overlaps', overlaps],
      ] as const)
        if (holds(outer, inner))
          expect(
            index.find('', inner, relation, (one) => one === outer),
            pair,
          ).toBe(outer)
    }
})

test('the work grows linearly with the number of rules, and one mistake among them is found', () => {
  const readsOf = (count: number): number => {
    let reads = 0
    const counted = (line: string): Rule => {
      const { who, ...rule } = ruleOf(line)
      return { ...rule, who: new Proxy(who, { get: (target, key) => (reads++, Reflect.get(target, key) as unknown) }) }
    }
    const lines = Array.from({ length: count }, (_, at) => [
      `allow subscribe a/# clientIds:c${at}`,
      `allow receive a/${at} clientIds:c${at}`,
      `allow subscribe a/# clientIds:other${at}`,
      `deny receive a/${at}/key`,
    ]).flat()
    const permissions = [...lines, 'allow retain b'].map(counted)
    const found = reviewRules({ auth: undefined, listeners: [], permissions }, emptyStore)
    expect(found.at(-1)?.message).toMatch(/retain on b/)
    return reads
  }
  expect(readsOf(600) / readsOf(300)).toBeLessThan(2.2)
})
