import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { explain } from '../../../src/clients/access/rules/explain.ts'
import { ShardedMap } from '../../../src/base/util/sharded-map.ts'
import { inSlices } from '../../../src/base/util/steps.ts'
import { layoutOf } from '../../../src/clients/access/login/users-entries.ts'
import { unusable } from '../../../src/clients/access/rules/rules.ts'
import { readConfig } from '../../../src/node/config/config.ts'
import { ConfigError } from '../../../src/node/config/problem.ts'

const count = 20_000
const each = (lineOf: (at: number) => string): string => Array.from({ length: count }, (_, at) => lineOf(at)).join('')
const hash = `$7$101$${Buffer.alloc(12, 7).toString('base64')}$${Buffer.alloc(64, 9).toString('base64')}`

/** Reads a configuration in time slices. @returns it, and the number of slices */
async function load(auth: string, list: string) {
  let now = 0
  let turns = 0
  const clock = {
    now: () => now++,
    endOfTurn(run: () => void) {
      turns++
      run()
    },
  }
  const readFile = (path: string): string => (path === 'godwit.yaml' ? `auth: { ${auth} }` : list)
  const config = await inSlices(readConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile }), clock)
  return { auth: config.auth!, turns }
}

describe('serves other clients while it reads a long file', () => {
  // Each call of this clock advances it by a millisecond, so a time slice has about 5 steps.
  const fewest = count / 256 / 6

  test('password_file', async () => {
    const { auth, turns } = await load(
      'mosquitto: { password_file: list }',
      each((at) => `u${at}:${hash}\n`),
    )
    expect(auth.mosquitto!.size).toBe(count)
    expect(turns).toBeGreaterThan(fewest)
  })

  test('users', async () => {
    const { auth, turns } = await load('users: list', `users:\n${each((at) => `  u${at}:\n    password: "${hash}"\n`)}`)
    expect(auth.users!.users.size).toBe(count)
    expect(turns).toBeGreaterThan(fewest)
  })

  test('users, to find out where each begins', () => {
    const text = `users:\n${each((at) => `  u${at}:\n    password: "${hash}"\n`)}`
    expect([...layoutOf(text)].length).toBeGreaterThan(count / 64)
  })

  test('acl_file', async () => {
    const { auth, turns } = await load(
      'mosquitto: { acl_file: list }',
      each((at) => `user u${at}\ntopic t/${at}\n`),
    )
    expect(auth.acl!.stages[0]!.statements.length).toBe(count)
    expect(turns).toBeGreaterThan(3 * fewest)
  })
})

test('rules without placeholders are not searched for unusable topics', async () => {
  const { auth } = await load('mosquitto: { acl_file: list }', `pattern read %c/#\n${each((at) => `topic t/${at}\n`)}`)
  let looks = 0
  for (const { statements } of auth.acl!.stages)
    for (const statement of statements)
      Object.defineProperty(statement, 'who', { get: () => (looks++, { everybody: true }) })
  const found = unusable(auth.acl!, { user: undefined, groups: [], clientId: 'a/b' })
  expect(Array.from(found, ([{ text }]) => text)).toEqual(['pattern read %c/#'])
  expect(looks).toBeLessThan(10)
})

test('finds the lines of each user in a long acl_file', async () => {
  const { auth } = await load(
    'mosquitto: { acl_file: list }',
    each((at) => `user ü${at % 5000}\ntopic write t/${at}/+/#\n`),
  )
  const why = (user: number, topic: number): string =>
    explain([auth.acl!], { user: `ü${user % 5000}`, groups: [], clientId: 'c' }, 'publish', `t/${topic}/x`).why
  expect(each((at) => why(at, at))).toBe(
    each((at) => `allowed by list:${2 * at + 2}: topic write t/${at}/+/#, for user ü${at % 5000}`),
  )
  expect(each((at) => why(at + 1, at))).toBe('no rule allows it'.repeat(count))
})

test('reports only the first of thousands of invalid lines', async () => {
  const fault = await load(
    'mosquitto: { password_file: list }',
    each((at) => `u${at}\n`),
  ).catch((fault: unknown) => fault)
  expect(fault).toBeInstanceOf(ConfigError)
  const { message, problems } = fault as ConfigError
  expect(problems.length).toBe(count)
  const lines = message.split('\n')
  expect(lines.length).toBe(21)
  expect(lines[0]).toBe('list:1:1: no ":" between a name and a hash')
  expect(lines[20]).toBe('and 19,980 more')
})

test('truncates long lines in messages', () => {
  expect(new ConfigError([{ source: 'acl', message: 'x'.repeat(1e6) }]).message.length).toBe(1000)
})

test('reads a sharded map', async () => {
  const [long, model] = [new ShardedMap<number>(), new Map<string, number>()]
  const check = (): void => {
    expect(long.size).toBe(model.size)
    expect([...long]).toEqual([...model])
  }
  for (let at = 0; at < 10_000; at++) {
    long.set(`n${at}`, at)
    model.set(`n${at}`, at)
  }
  check()
  await fc.assert(
    fc.property(fc.nat(20_000), fc.nat(), (at, value) => {
      const name = `n${at}`
      expect([long.has(name), long.get(name)]).toEqual([model.has(name), model.get(name)])
      long.set(name, value)
      model.set(name, value)
      expect(long.get(name)).toBe(value)
    }),
  )
  check()
})
