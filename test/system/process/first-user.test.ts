import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { godwit, startGodwit, temporary } from '../../support/program.ts'

const addresses = ['--listen', 'tcp://127.0.0.1:0', '--admin', '127.0.0.1:0']
const [first, second] = ['the first secret', 'the second secret']

function logsIn(port: number, password?: string): Promise<boolean> {
  const user = password === undefined ? {} : { username: 'ann', password }
  return connectAsync({ host: '127.0.0.1', port, reconnectPeriod: 0, ...user }).then(
    (client) => client.endAsync().then(() => true),
    () => false,
  )
}

test('a start adds the first user once, and undoes neither a new password nor its removal', async () => {
  const withoutPassword = { GODWIT_DATA: join(temporary(), 'data'), GODWIT_FIRST_USER: 'ann' }
  const env = { ...withoutPassword, GODWIT_FIRST_PASSWORD: first, GODWIT_LOG_LEVEL: 'debug' }
  let shown = ''
  const command = async (args: string[], input = ''): Promise<void> => {
    const { code, out, err } = await godwit(args, { env, input }).ended()
    expect(code, err).toBe(0)
    shown += out + err
  }
  const whileRunning = async (work: (port: number) => Promise<void>): Promise<void> => {
    const { program, port } = await startGodwit(addresses, { env })
    await work(port)
    program.signal('SIGTERM')
    const { out, err } = await program.ended()
    shown += out + err
  }

  const adminStatus = async (password: string): Promise<number> => {
    const url = readFileSync(join(env.GODWIT_DATA, 'admin'), 'utf8').trim()
    return (await fetch(`${url}/v1/users`, { headers: { authorization: `Basic ${btoa(`ann:${password}`)}` } })).status
  }

  const refused = await godwit(['start', ...addresses], { env: withoutPassword }).ended()
  expect(refused.err).toContain('GODWIT_FIRST_USER: a new user needs GODWIT_FIRST_PASSWORD_FILE')
  await whileRunning(async (port) => {
    await command(['config', 'reload'])
    expect([await logsIn(port, first), await logsIn(port)]).toEqual([true, false])
    expect(await adminStatus(first)).toBe(200)
    await command(['config', 'show'])
    await command(['users', 'passwd', 'ann', '--yes'], second)
  })
  await whileRunning(async (port) => {
    expect([await logsIn(port, second), await logsIn(port, first)]).toEqual([true, false])
    expect(await adminStatus(second)).toBe(200)
    await command(['users', 'edit', 'ann', '--no-group', '--yes'])
    expect(await adminStatus(second)).toBe(401)
    await command(['users', 'rm', 'ann', '--yes'])
  })
  await whileRunning(async (port) => expect(await logsIn(port, first)).toBe(false))
  expect(shown).toContain('the first user was added')
  expect(shown).not.toContain(first)
  await startGodwit(addresses, { env: withoutPassword })
})
