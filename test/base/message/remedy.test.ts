import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { remedies } from '../../../src/base/message/remedies.ts'
import { filledRemedy, type RemedyValues } from '../../../src/base/message/remedy.ts'
import { type RemedyStep, remedyText } from '../../../src/clients/access/rules/remedy-steps.ts'

const allowing = (topic: string, user: string | undefined, file?: string): RemedyStep => ({
  kind: 'allow',
  actions: ['publish'],
  topic,
  user,
  ...(file !== undefined && { file }),
})

test.each<[keyof typeof remedies, RemedyValues, string]>([
  ['publish', { topic: 'lamps/7', user: 'ann' }, 'acl test ann pub lamps/7 '],
  ['publish', { topic: 'lamps/7' }, 'acl test USER pub lamps/7 '],
  ['publish', { topic: 'lamps/7', isAnonymous: true }, "acl test '' pub lamps/7 "],
  ['retain', { topic: '', user: '' }, 'acl test USER pub TOPIC --retain '],
  ['subscribe', { topic: 'USER', user: 'ann' }, 'acl test ann sub USER '],
  ['password', { user: 'ann b' }, "godwit users passwd 'ann b'"],
  ['sqlUser', { user: 'ann' }, 'godwit users check ann '],
  ['foreignSession', { client: 'lamp-7' }, 'godwit sessions rm lamp-7 '],
  ['foreignSession', { client: 'lamp-7', tenant: 'north' }, 'godwit sessions rm CLIENT '],
])('%s with %j', (name, values, command) => {
  expect(filledRemedy(remedies[name], values)).toContain(command)
})

test.each([
  ['lamps/7', undefined, 'allow publish lamps/7 --anonymous'],
  ['lamps/%u', 'ann', 'allow publish TOPIC --user ann'],
  ['$tenant/north/a', 'ann', "allow publish '$tenant/north/a' --user ann"],
])('the rule for %s and %s', (topic, user, command) => {
  expect(remedyText([allowing(topic, user)])).toContain(command)
})

test.each([
  '--everybody',
  '-y',
  "a'b",
  'a"b',
  'a\\',
  'a\u2019b',
  'a\nb',
  '\u001b[2J',
  'a\u202eb',
  'a\u2028',
  'a'.repeat(97),
])('the placeholders stay for %j', (value) => {
  for (const remedy of Object.values(remedies))
    expect(filledRemedy(remedy, { topic: value, user: value, client: value })).toBe(String(remedy))
  expect(remedyText([allowing(value, value, value)])).toContain('publish TOPIC --user USER --config FILE')
  expect(remedyText([{ kind: 'acl-file', access: 'read', topic: value }])).toContain('topic read TOPIC ')
})

test.each(['a b', '$(echo x)', '`echo x`', 'a; echo x', '$HOME', '$&', '*', '~', '#', '{a,b}', 'a|b', 'küche'])(
  'a shell reads %j as one literal argument, also when it is copied from the JSON log',
  (value) => {
    const words = /allow publish (.*)"$/.exec(JSON.stringify(remedyText([allowing(value, value)])))![1]!
    const printed = execFileSync('sh', ['-c', `printf '%s\\n' ${words}`], { encoding: 'utf8' })
    expect(printed).toBe(`${value}\n--user\n${value}\n`)
  },
)

test('a remedy with values fits the device registry, and has no quotes of its own', () => {
  const long = ' '.repeat(96)
  for (const remedy of Object.values(remedies)) {
    expect(filledRemedy(remedy, { topic: long, user: long, client: long }).length).toBeLessThanOrEqual(400)
    if (typeof remedy !== 'string') expect(String(remedy)).not.toMatch(/['"`]/)
  }
  const longest = { ...allowing(long, long, long), actions: ['publish', 'retain', 'will'] } as RemedyStep
  expect(remedyText([longest, allowing('b', 'ann')]).length).toBeLessThanOrEqual(400)
})

test('rules are removed after an allow rule is added, the last one first, and no command is cut', () => {
  const removals = [2, 31, 9, 12, 5, 3, 4].map((number) => ({ kind: 'remove', number, file: 'godwit.yaml' }) as const)
  const text = remedyText([...removals, allowing('a', 'ann')])
  expect(text.match(/(?<=godwit acl )(set|rm \d+|test)/g)).toEqual([
    'set',
    'rm 31',
    'rm 12',
    'rm 9',
    'rm 5',
    'rm 4',
    'test',
  ])
})
