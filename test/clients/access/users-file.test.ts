import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { LineError } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { type FileUser, openUsers, parseUsers } from '../../../src/clients/access/login/users-file.ts'

const hashes = [7, 9].map((byte) => {
  const [salt, hash] = [Buffer.alloc(12, byte), Buffer.alloc(64, byte)].map((bytes) => bytes.toString('base64'))
  return `$7$101$${salt}$${hash}`
}) as [string, string]
const [one, other] = hashes

function opened(text: string) {
  const faults: LineError[] = []
  const file = finish(openUsers(text, faults))
  expect(faults).toEqual([])
  return file
}

const plainOf = (users: ReadonlyMap<string, FileUser>) =>
  [...users].map(([name, { password, tenant, groups }]) => [name, password?.text, tenant, groups])

// Entries in different styles, one per user. The YAML parser and the reader for single entries must return the same.
const entries = [
  (name: string) => `  ${name}:\n    password: "${one}"\n`,
  (name: string) => `  ${name}:\n    password: ${one}\n    tenant: north\n    groups: [a, "b c"]\n\n`,
  (name: string) => `  ${name}: { password: '${other}', groups: [a] } # flow\n`,
  (name: string) => `  # above\n  ${name}:\n      # inside\n      password: "${one}" # behind\n`,
  (name: string) => `  "${name}":\n    groups:\n      - a\n      - "true"\n    password: >-\n      ${other}\n`,
  (name: string) => `  '${name}':\n    password: "\\x24${other.slice(1)}"\n    tenant: 'south'\n`,
]
const files = fc
  .tuple(
    fc.constantFrom('users:\n', '# head\n\nusers: # all\n', '\nusers:\n# left\n\n'),
    fc.array(fc.constantFrom(...entries), { maxLength: 6 }),
  )
  .map(([head, list]) => head + list.map((entry, at) => entry(`u${at}`)).join(''))

test('reads entries as YAML', async () => {
  await fc.assert(
    fc.property(files, (text) => {
      // A file with an anchor is read completely by the YAML parser.
      const whole = text.replace('users:', 'users: &all')
      expect(plainOf(opened(text).users)).toEqual(plainOf(opened(whole).users))
    }),
  )
})

test('a change keeps all other users', async () => {
  await fc.assert(
    fc.property(files, fc.constantFrom('u0', 'u2', 'new'), fc.boolean(), (text, name, removes) => {
      const file = opened(text)
      const before = file.users
      if (removes) file.remove(name)
      else file.set(name, { password: other, scram: null })
      const expected = new Map(plainOf(before).map((user) => [user[0], user]))
      if (removes) expected.delete(name)
      else expected.set(name, [name, other, before.get(name)?.tenant, before.get(name)?.groups])
      expect(plainOf(opened(file.toString()).users)).toEqual([...expected.values()])
      for (const comment of text.match(/^#.*/gm) ?? []) expect(file.toString()).toContain(comment)
    }),
  )
})

// If the time per user grew with the number of users, this would take minutes.
test('reads 100,000 users', { tags: ['full'], timeout: 600_000 }, () => {
  const names = Array.from({ length: 100_000 }, (_, at) => `device-${at}`)
  const file = opened(`users:\n${names.map((name) => `  ${name}:\n    password: "${one}"\n`).join('')}`)
  for (const name of names) file.set(name, { password: other })
  const { users } = opened(file.toString())
  expect([...users.keys()]).toEqual(names)
  expect(users.get('device-99999')!.password!.text).toBe(other)
})

describe('adds a first user to', () => {
  for (const text of ['', '# ours', 'users:', 'users: {}\n', 'users:\n\n# nobody yet\n', 'users: { }', 'users: null'])
    test(JSON.stringify(text), () => {
      const file = opened(text)
      for (const name of ['anna', 'true', '7', 'a: b', 'ü "x"']) file.set(name, { password: one, groups: ['g, h'] })
      const { users } = opened(file.toString())
      expect([...users.keys()]).toEqual(['anna', 'true', '7', 'a: b', 'ü "x"'])
      expect(users.get('ü "x"')).toMatchObject({ password: { text: one }, groups: ['g, h'] })
      for (const comment of text.match(/#.*/g) ?? []) expect(file.toString()).toContain(comment)
    })
})

describe('reports each error with its place', () => {
  const good = `  anna:\n    password: "${one}"\n`
  for (const [name, text, faults] of [
    ['a user twice', `users:\n${good}\n${good}`, ['5:3 "anna" is listed twice']],
    ['a key twice', `users:\n${good}    password: "${one}"`, ['4:5 users.anna: "password" is listed twice']],
    [
      'a field',
      `users:\n${good}  bob:\n    password: x\n    pw: y\n`,
      [
        '5:15 users.bob.password: is not a password hash',
        '6:5 users.bob: unknown key: password, oldPassword, oldPasswordUntil, scram, certificate, tenant, groups, clientId and disabled are known',
      ],
    ],
    ['another key below', `users:\n${good}user: {}\n`, ['4:1 unknown key: only "users" is allowed here']],
    ['users twice', `users:\n${good}users:\n  bob:\n    password: "${one}"\n`, ['4:1 "users" is listed twice']],
    ['a quote that does not end', `users:\n${good}  bob:\n    password: "x\n  carl: {}\n`, ['7:1 YAML: missing char']],
  ] as const)
    test(name, () => {
      const found: LineError[] = []
      parseUsers(text, found)
      expect(found.map(({ line, column, message }) => `${line}:${column} ${message}`)).toEqual(faults)
    })
})
