import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parseMosquittoPasswords } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { PasswordAuthenticator, PasswordTable } from '../../../src/clients/access/login/passwords.ts'
import { type NewHash, Rehashing } from '../../../src/clients/access/login/rehashing.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { parseUsers, withHashes } from '../../../src/clients/access/login/users-file.ts'
import type { Log } from '../../../src/base/host.ts'
import { SeededRandom } from '../../support/random.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

class RehashingSetup {
  readonly hasher = new CountingHasher()
  readonly warnings: object[] = []
  readonly saves: number[] = []
  readonly table = new PasswordTable(
    parseMosquittoPasswords(readFileSync('test/clients/access/mosquitto-sha512.txt', 'utf8'), []),
  )
  readonly check = checkOf(this.hasher)
  fault: Error | undefined
  text = `# ours\nusers:\n${[1, 2, 3].map((at) => `  u${at}: { password: "${this.table.get(`u${at}`)!.password.text}", groups: [g] } # ${at}\n`).join('')}`
  readonly #log: Log = { debug() {}, info() {}, error() {}, warn: (fields) => this.warnings.push(fields) }
  readonly rehashing = new Rehashing(
    { hasher: this.hasher, random: new SeededRandom(2), log: this.#log },
    this.table,
    (hashes) => this.#save(hashes),
  )

  async #save(hashes: ReadonlyMap<string, NewHash>): Promise<void> {
    await new Promise(setImmediate)
    if (this.fault) throw this.fault
    this.saves.push(hashes.size)
    this.text = finish(withHashes(this.text, hashes)) ?? this.text
  }

  verified(user: string, password: string): Promise<void> {
    return this.rehashing.verified(user, this.table.get(user)!.password, Buffer.from(password))
  }
}

test('replaces a weak hash with argon2id in the file and in memory, and changes nothing else', async () => {
  const setup = new RehashingSetup()
  await setup.verified('u1', 'secret')
  const password = parseUsers(setup.text, []).get('u1')!.password!
  expect(password.weak).toBe(false)
  expect(await setup.check.matches(password, Buffer.from('secret'))).toBe(true)
  expect(setup.table.get('u1')!.password.text).toBe(password.text)
  expect(setup.text).toContain('groups: [ g ] } # 1\n')
  expect(setup.text.startsWith('# ours\nusers:\n')).toBe(true)
  // Once.
  setup.hasher.take()
  await setup.verified('u1', 'secret')
  expect(setup.hasher.take()).toEqual([])
})

test('computes one hash per user and combines the writes', async () => {
  const setup = new RehashingSetup()
  const passwords = ['secret', 'a', 'pä$$wörd 日本']
  await Promise.all([1, 2, 3, 1, 2, 3].map((at) => setup.verified(`u${at}`, passwords[at - 1]!)))
  expect(setup.hasher.take().length).toBe(3)
  expect(setup.saves.length).toBeLessThan(3)
  expect([...parseUsers(setup.text, []).values()].map(({ password }) => password!.weak)).toEqual([false, false, false])
})

test('computes one hash at a time, and lets 256 users wait', async () => {
  const setup = new RehashingSetup()
  const weak = setup.table.get('u1')!.password
  let [running, most, hashes] = [0, 0, 0]
  setup.hasher.hash = async () => {
    most = Math.max(most, ++running)
    await new Promise(setImmediate)
    running--
    return new Uint8Array(32).fill(hashes++)
  }
  await Promise.all(Array.from({ length: 300 }, (_, at) => setup.rehashing.verified(`x${at}`, weak, Buffer.from('a'))))
  expect([most, hashes]).toEqual([1, 256])
})

test('keeps a hash that was changed meanwhile', async () => {
  const setup = new RehashingSetup()
  const other = setup.table.get('u2')!.password.text
  setup.text = setup.text.replace(setup.table.get('u1')!.password.text, other)
  const before = setup.text
  await setup.verified('u1', 'secret')
  expect(setup.text).toBe(before)
})

test('logs a failed write without the password, and tries again', async () => {
  const setup = new RehashingSetup()
  setup.fault = new Error('read-only file system')
  await setup.verified('u1', 'secret')
  expect(setup.warnings).toEqual([{ user: 'u1', fault: 'read-only file system' }])
  expect(setup.table.get('u1')!.password.weak).toBe(true)
  setup.fault = undefined
  await setup.verified('u1', 'secret')
  expect(setup.table.get('u1')!.password.weak).toBe(false)
})

test('skips the update when too many are pending, without a log line', async () => {
  const setup = new RehashingSetup()
  setup.hasher.busy = true
  await setup.verified('u1', 'secret')
  expect([setup.warnings, setup.saves]).toEqual([[], []])
})

test('updates the hash after an authentication', async () => {
  const setup = new RehashingSetup()
  let rehashed: Promise<void> | undefined
  const authenticator = new PasswordAuthenticator('users', setup.table, setup.check, (...proof) => {
    rehashed = setup.rehashing.verified(...proof)
  })
  await authenticator.authenticate(credentialsOf('u1', 'secret'))
  await rehashed
  expect(await authenticator.authenticate(credentialsOf('u1', 'secret'))).toHaveProperty('identity')
  expect(await authenticator.authenticate(credentialsOf('u1', 'Secret'))).toEqual({ denied: 'wrong password' })
})

test('does not write to a file that is no longer readable', () => {
  expect(finish(withHashes('users: [', new Map([['u1', { old: 'a', new: 'b' }]])))).toBeUndefined()
})
