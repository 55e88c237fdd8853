import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { PasswordPool } from '../../src/base/platform/passwords/password-pool.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { as, logInAt, mayPublish, passwordLine } from '../node/kit.ts'
import { temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'
import { started } from './started.ts'

const hash = passwordLine('', 'x').slice(1, -1)

test.for(['file', 'store', 'missing'])(
  'users rm counts the delayed messages of a user (%s), which become dead letters',
  async (kind) => {
    const hashing = vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => blockingHasher.hash(work))
    onTestFinished(() => hashing.mockRestore())
    const list = join(temporaryFolder(), 'users.yaml')
    const writeUsers = (...names: string[]) => {
      const users = Object.fromEntries(names.map((name) => [name, { password: hash }]))
      writeFileSync(list, JSON.stringify({ users }), { mode: 0o600 })
    }
    writeUsers('door', ...(kind === 'store' ? [] : ['lamp']))
    const rule =
      "{ effect: allow, who: { users: [door, lamp] }, actions: [publish, subscribe, receive], topics: ['#'] }"
    const { run, file, port } = await started(`auth: { users: ${JSON.stringify(list)} }\npermissions: [${rule}]`)
    const data = join(file, '../data')
    if (kind === 'store') await godwit(['users', 'add', 'lamp', '--stored', '--data', data], { input: 'x\n' })
    for (const user of ['lamp', 'lamp', 'door']) {
      const [client, code] = await logInAt(Number(port), as(user, 'x'))
      expect(code).toBe(0)
      expect(await mayPublish(client, '$delayed/600/job')).toBe(true)
    }
    if (kind === 'missing') {
      writeUsers('door')
      await run('config', 'reload')
    }

    const { err } = await run('users', 'rm', 'lamp', '--yes', ...(kind === 'store' ? ['--stored'] : ['--config', file]))
    expect(err).toContain('2 delayed messages would become dead letters instead of being published')
    const alarms = async () => (await run('check', 'alarms')).out
    await expect.poll(alarms, { timeout: 5000 }).toContain('2 new dead letters for $delayed/lamp (withdrawn)')
    expect(await alarms()).not.toContain('rejected when due')

    const [watcher] = await logInAt(Number(port), as('door', 'x'))
    await watcher.subscribe('job')
    expect((await run('dlq', 'replay', '0')).err).toContain('message 0 was sent to job')
    expect(await watcher.expect('publish')).toMatchObject({ topic: 'job' })
    expect((await run('dlq', 'ls', '--reason', 'withdrawn')).out.match(/\$delayed\/lamp/g)).toHaveLength(1)
  },
)

test('users rm says how many dead letters would not fit', async () => {
  const hashing = vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => blockingHasher.hash(work))
  onTestFinished(() => hashing.mockRestore())
  const list = join(temporaryFolder(), 'users.yaml')
  const users = { door: { password: hash }, lamp: { password: hash } }
  writeFileSync(list, JSON.stringify({ users }), { mode: 0o600 })
  const letters = "deadLetters: { filters: ['#'], messages: 10 }"
  const { run, file, port } = await started(`auth: { users: ${JSON.stringify(list)} }\n${letters}`)
  const [client] = await logInAt(Number(port), as('lamp', 'x'))
  for (let count = 0; count < 12; count++) await mayPublish(client, '$delayed/600/job')
  // A user has 90 % of the limit.
  expect((await run('users', 'rm', 'lamp', '--yes', '--config', file)).err).toContain('about 3 would be lost')
  await expect.poll(async () => (await run('check', 'alarms')).out).toContain('12 new dead letters')
  expect((await run('dlq', 'ls')).out.match(/\$delayed\/lamp/g)).toHaveLength(9)
})
