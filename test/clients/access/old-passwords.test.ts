import { expect, test } from 'vitest'
import type { Identity } from '../../../src/clients/access/identity.ts'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import { rotationOf, untilAfter } from '../../../src/clients/access/login/old-password.ts'
import { OldPasswords } from '../../../src/clients/access/login/old-passwords.ts'
import { PasswordAuthenticator, PasswordTable } from '../../../src/clients/access/login/passwords.ts'
import { parseUsers, withHashes } from '../../../src/clients/access/login/users-file.ts'
import type { LineError } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { Collections } from '../../../src/coordination/collections/collections.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { passwordLine } from '../../node/kit.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

const hashOf = (password: string): string => passwordLine('', password).slice(1, -1)
const fileOf = (fields: Record<string, string>): string =>
  `users:\n  lamp:\n${Object.entries(fields)
    .map(([key, value]) => `    ${key}: "${value}"\n`)
    .join('')}`
const hashes = { password: hashOf('new'), oldPassword: hashOf('old') }

/** The log-ins of the user `lamp`, with a clock that the test sets. */
function setUp(oldPasswordUntil: string) {
  const time = { wallMs: 0, ticks: new Set<() => void>() }
  const clock = {
    now: () => 0,
    wall: () => time.wallMs,
    every: (_: number, tick: () => void) => (time.ticks.add(tick), () => void time.ticks.delete(tick)),
    endOfTurn() {},
  }
  const oldPasswords = new OldPasswords(new Collections(new MemoryStore(), clock), { full: false }, clock)
  const hasher = new CountingHasher()
  const check = checkOf(hasher)
  const table = new PasswordTable(parseUsers(fileOf({ ...hashes, oldPasswordUntil }), []))
  const rehashed: string[] = []
  const users = new PasswordAuthenticator('users', table, check, (name) => rehashed.push(name), oldPasswords)
  const connected = new Map<string, Identity>()
  oldPasswords.onReview = (judge) => connected.forEach((one, password) => judge(one) ?? connected.delete(password))
  const logIn = async (password: string, user = 'lamp'): Promise<boolean> => {
    const result = await new Chain([users], check).authenticate(credentialsOf(user, password))
    if ('identity' in result) connected.set(password, result.identity)
    return 'identity' in result
  }
  const connectedAt = (wallMs: number): string[] => {
    time.wallMs = wallMs
    for (const tick of Array.from(time.ticks)) tick()
    return [...connected.keys()]
  }
  return { logIn, connectedAt, hasher, rehashed, table, time }
}

test('an old password ends at its time, with its clients, and leaves no timer', async () => {
  const { logIn, connectedAt, time } = setUp(untilAfter(60, 0))
  expect([await logIn('new'), await logIn('old'), await logIn('other')]).toEqual([true, true, false])
  expect([connectedAt(59_999), connectedAt(60_000)]).toEqual([['new', 'old'], ['new']])
  expect([await logIn('old'), time.ticks.size]).toEqual([false, 0])
})

test('the first use of the new password ends the old one, and a new hash does not bring it back', async () => {
  const { logIn, connectedAt, table } = setUp('used')
  expect([await logIn('old'), await logIn('other'), connectedAt(1e12)]).toEqual([true, false, ['old']])
  expect([await logIn('new'), await logIn('old'), connectedAt(1e12)]).toEqual([true, false, ['new']])
  const { password } = parseUsers(fileOf({ password: hashOf('better') }), []).get('lamp')!
  table.set('lamp', { ...table.get('lamp')!, password: password! })
  expect(await logIn('old')).toBe(false)
  const better = new Map([['lamp', { old: hashes.password, new: password!.text }]])
  expect(finish(withHashes(fileOf({ ...hashes, oldPasswordUntil: 'used' }), better))).toBe(
    fileOf({ password: password!.text }),
  )
})

test('a weak hash is replaced only when the old password has ended', async () => {
  const { logIn, connectedAt, rehashed } = setUp(untilAfter(60, 0))
  await logIn('old')
  await logIn('new')
  expect(rehashed).toEqual([])
  connectedAt(60_000)
  await logIn('new')
  expect(rehashed).toEqual(['lamp'])
})

test('an unknown user costs as much as a wrong password, and a known password costs nothing', async () => {
  const { logIn, hasher, connectedAt } = setUp(untilAfter(60, 0))
  const costOf = async (password: string, user?: string) => (await logIn(password, user), hasher.take().length)
  expect([await costOf('wrong'), await costOf('wrong', 'nobody')]).toEqual([2, 2])
  expect([await costOf('old'), await costOf('old'), await costOf('new'), await costOf('new')]).toEqual([2, 0, 2, 0])
  connectedAt(60_000)
  expect([await costOf('wrong'), await costOf('wrong', 'nobody')]).toEqual([1, 1])
})

test.each<[Record<string, string>, string]>([
  [hashes, 'users.lamp.oldPassword: needs oldPasswordUntil'],
  [{ password: hashes.password, oldPasswordUntil: 'used' }, 'users.lamp.oldPasswordUntil: needs oldPassword'],
  [{ ...hashes, oldPassword: 'secret', oldPasswordUntil: 'used' }, 'users.lamp.oldPassword: is not a password hash'],
  [{ ...hashes, oldPasswordUntil: '7d' }, 'users.lamp.oldPasswordUntil: must be "used", or a time'],
  [{ ...hashes, oldPasswordUntil: '2030-01-31T12:00:00' }, 'users.lamp.oldPasswordUntil: must be'],
  [{ ...hashes, oldPasswordUntil: '2030-13-01T12:00:00Z' }, 'users.lamp.oldPasswordUntil: must be'],
])('a users file with a wrong old password is refused: %#', (fields, message) => {
  const faults: LineError[] = []
  parseUsers(fileOf(fields), faults)
  expect(faults.map((fault) => fault.message)).toEqual([expect.stringContaining(message)])
})

test('a first use reaches all nodes, survives their crash, and does not end the next old password', () => {
  const cluster = new TestCluster(['a', 'b'])
  const on = (node: string): OldPasswords => {
    const { collections, store, clock } = cluster.machine(node).broker.parts
    return new OldPasswords(collections, store, clock)
  }
  const used = rotationOf({ ...hashes, oldPasswordUntil: 'used' })!
  const next = rotationOf({ ...hashes, password: hashOf('newer'), oldPasswordUntil: 'used' })!
  cluster.run(3000)
  on('a').loggedInWithNew({ user: 'lamp', source: 'users' }, used)
  cluster.run(6000)
  for (const node of ['a', 'b']) cluster.crash(node)
  cluster.restart('b')
  const b = on('b')
  expect([b.isValid('lamp', used), b.isValid('lamp', next), b.isValid('fan', used)]).toEqual([false, true, true])
})
