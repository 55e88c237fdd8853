import { expect, test } from 'vitest'
import { storingBroker } from '../support/stored-access.ts'

test('commands for the users file point to stored users', async () => {
  const { run, files } = await storingBroker()
  const config = files.write('godwit.yaml', 'auth: { users: users.yaml }')
  const users = (...args: string[]) => run(['users', ...args, '--config', config])
  expect((await users('ls')).err).toBe('')
  await users('add', 'lamp', '--stored', '--generate')
  for (const args of [['ls'], ['rm', 'lamp'], ['passwd', 'lamp']])
    expect((await users(...args)).err).toContain('--stored')
  expect((await users('rm', 'lam')).err).not.toContain('--stored')
})
