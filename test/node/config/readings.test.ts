import { homedir } from 'node:os'
import { describe, expect, test } from 'vitest'
import type { LineError } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { parseUsers } from '../../../src/clients/access/login/users-file.ts'
import { withRule } from '../../../src/cli/commands/acl/rules-text.ts'
import { parseFile } from '../../../src/node/config/file.ts'
import { parseStart } from '../../../src/destinations/stream/start.ts'
import { errorText, load } from './given.ts'

const deny = (topics: string, who = 'everybody'): string =>
  `permissions:\n  - effect: deny\n    who: ${who}\n    actions: [publish]\n    topics: ${topics}\n`

describe('the error names the cause', () => {
  for (const [file, wanted] of [
    [deny('[“secret/a”]'), ':5:14: curly quotes'],
    [deny('["secret/a”]'), ':5:1: curly quotes'],
    [deny('[a]', '{ users: [‘ann’] }'), 'curly quotes'],
    [deny('\n      - secret/a\u00a0'), ':6:9: there is a no-break space'],
    ['logLevel:\u00a0info', 'no-break space'],
    ['limits:\n\u00a0\u00a0queueMessages: 5', 'no-break space'],
    ['data: "a"\u00a0\n', 'no-break space'],
    [deny('[#]'), '# begins a comment'],
    [deny('[a, #]'), '# begins a comment'],
    [deny('\n      - #'), '# begins a comment'],
    [deny('\n      - secret/ #'), '# begins a comment'],
    ['durabilityByTopic:\n  - filter: #\n    durability: os', '# begins a comment'],
    ['limits: { queueMessages: 10.000 }', 'limits.queueMessages: 10.000 can mean 10 or 10000'],
    ['limits:\n  queueMessages: 10,000', 'without separators'],
    ['limits: { queueMessages: "10.000" }', 'without separators'],
    ['limits: { sharePercent: "101" }', 'from 1 to 100, not "101"'],
    ['queues: { jobs: { maxBytes: 10.000 } }', 'can mean 10 or 10000'],
    ['queues: { jobs: { maxBytes: "10.000" } }', 'must be a number of bytes'],
    ['streams:\n  a: { filter: a/#, key: levels[1] }', "in quotes, like 'levels[1]'"],
    ['data: $HOME/godwit', 'are not expanded'],
  ] as const)
    test(JSON.stringify(file), () => expect(errorText({ file })).toContain(wanted))
})

describe('values mean what they show', () => {
  const topics = ['“a”', 'ann’s/#', 'a\u00a0b', 'a/']
  for (const [file, wanted] of [
    ['limits: { queueMessages: "100" }\nthreads: "2"', { limits: { queueMessages: 100 }, threads: 2 }],
    ['presence: "true" # “a”\u00a0', { presence: true }],
    ['limits: { sharePercent: 10.000, queueBytes: 1e6 }', { limits: { sharePercent: 10, queueBytes: 1e6 } }],
    [deny('[1.000]', '{ users: [007] }'), { permissions: [{ who: { users: ['007'] }, topics: ['1.000'] }] }],
    [deny('\n      - "“a”"\n      - ann’s/#\n      - a\u00a0b\n      - a/ # note'), { permissions: [{ topics }] }],
    ['data: ~/godwit', { data: `${homedir()}/godwit` }],
    ['data: ./~/godwit', { data: expect.stringMatching(/^etc\/~/) as string }],
    ['admin: { listen: "http://127.0.0.1:9/", tokenFile: ~/t }', { admin: { port: 9, tokenFile: `${homedir()}/t` } }],
    ['listeners: [{ url: "mqtt://127.0.0.1:9" }]', { listeners: [{ url: 'tcp://127.0.0.1:9' }] }],
  ] as const)
    test(JSON.stringify(file), () => expect(load({ file })).toMatchObject(wanted))

  test('numbers in headers', () => {
    const text = 'outputs: { a: { filter: a, to: "http://127.0.0.1/", headers: { X-Version: 1.100 } } }'
    expect(parseFile('a', text, [])?.written).toMatchObject({ outputs: { a: { headers: { 'X-Version': '1.100' } } } })
  })
})

test('a new rule keeps the meaning of all values', () => {
  const before = 'permissions: [{ effect: deny, who: { users: [007] }, actions: [publish], topics: [a] }]'
  const file = withRule(before, 1, { effect: 'deny', who: 'everybody', actions: ['publish'], topics: ['“a”'] })
  expect(load({ file }).permissions).toMatchObject([{ who: { users: ['007'] } }, { topics: ['“a”'] }])
})

test('users file', () => {
  const password = `"$argon2id$v=19$m=19456,t=2,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}"`
  const faults: LineError[] = []
  const text = (groups: string): string => `users:\n  007:\n    password: ${password}\n    groups: [${groups}]\n`
  expect(parseUsers(text('010'), faults).get('007')?.groups).toEqual(['010'])
  parseUsers(text('“guests”'), faults)
  expect(faults).toEqual([{ line: 4, column: 14, message: expect.stringContaining('curly quotes') as string }])
})

test('times with a space', () => {
  for (const text of [
    '2030-01-31 14:00',
    '2030-01-31 14:00Z',
    '2030-01-31 14:00:00 UTC',
    '2030-01-31 15:00:00 +0100',
    '2030-01-31 15:00+01',
  ])
    expect(parseStart(text), text).toEqual({ atMs: Date.UTC(2030, 0, 31, 14) })
})
