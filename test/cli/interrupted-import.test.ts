import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Exit } from '../../src/cli/support/io.ts'
import { storingBroker } from '../support/stored-access.ts'
import { failingProxy } from './failing-proxy.ts'

const names = Array.from({ length: 1003 }, (_, at) => `d${at}`)
const samples = ['d0', 'd1002']

async function fleet() {
  const broker = await storingBroker()
  const { run, files } = broker
  const sheet = (...rows: string[]): string => files.write('sheet.csv', ['name', ...rows].join('\n'))
  const path = (name: string): string => join(files.folder, name)
  const importing = (out: string, ...flags: string[]) =>
    run(['users', 'import', path('sheet.csv'), '--stored', '--yes', '--generate', path(out), ...flags])
  const passwords = (out: string): Map<string, string> =>
    new Map(
      readFileSync(path(out), 'utf8')
        .trim()
        .split(/\r?\n/)
        .slice(1)
        .map((line) => line.split(',') as [string, string]),
    )
  /** The users are stored in two requests, and the second one fails. */
  const interrupted = async (out: string, ...flags: string[]): Promise<void> => {
    let batches = 0
    const admin = await failingProxy(broker, (url, body) => url === '/v1/access/apply' && !body.dryRun && ++batches > 1)
    const { code, err } = await importing(out, ...flags, '--admin', admin)
    expect([code, err]).toEqual([Exit.failure, expect.stringContaining('repeat this command')])
  }
  const expectWorking = async (out: string, users = samples): Promise<void> => {
    for (const name of users) await (await broker.connect(name, passwords(out).get(name)!)).disconnect()
  }
  sheet(...names)
  return { ...broker, sheet, path, importing, passwords, interrupted, expectWorking }
}

test('repeating an interrupted import finishes it with the same passwords, also with a further row', async () => {
  const { sheet, path, importing, passwords, interrupted, expectWorking } = await fleet()
  await interrupted('out.csv')
  const first = passwords('out.csv')
  sheet(...names, 'late')
  const { code, err } = await importing('out.csv')
  expect([code, err]).toEqual([0, expect.stringContaining('4 users imported')])
  expect(err).not.toContain('warning')
  expect([...passwords('out.csv')].slice(0, -1)).toEqual([...first])
  await expectWorking('out.csv', [...samples, 'late'])
  expect(existsSync(path('out.csv.unfinished'))).toBe(false)
})

test.for([['--keep-old', '7d'], ['--rotate']])(
  'repeating an interrupted rotation with %s finishes it',
  async (flags) => {
    const { importing, interrupted, expectWorking } = await fleet()
    await importing('old.csv')
    await interrupted('new.csv', '--replace', ...flags)
    const { code, err } = await importing('new.csv', '--replace', ...flags)
    expect([code, err]).toEqual([0, expect.stringContaining('3 users imported')])
    if (flags[0] === '--keep-old') await expectWorking('old.csv')
    await expectWorking('new.csv')
  },
)

test('the passwords of a finished import are never used again', async () => {
  const { sheet, importing, expectWorking } = await fleet()
  sheet('lamp')
  await importing('old.csv')
  await importing('new.csv', '--replace', '--rotate')
  expect((await importing('old.csv', '--replace', '--rotate')).code).toBe(Exit.config)
  await expectWorking('new.csv', ['lamp'])
})

test('users who have got another password since the interruption keep it, and are named', async () => {
  const { importing, interrupted, expectWorking } = await fleet()
  await interrupted('first.csv')
  await importing('second.csv')
  expect((await importing('first.csv', '--replace')).err).toContain('does not set the passwords of 3 users')
  await expectWorking('second.csv', ['d1002'])
})

test('repeating the rotation of one user keeps the old password', async () => {
  const { run, files, connect } = await storingBroker()
  await run(['users', 'add', 'lamp', '--stored'], { input: 'secret' })
  const file = join(files.folder, 'users.yaml')
  for (const where of [
    ['lamp', '--stored'],
    ['ann', '--file', file],
  ]) {
    const rotate = () => run(['users', 'passwd', ...where, '--keep-old', '7d'], { input: 'new' })
    await rotate()
    const saved = readFileSync(file, 'utf8')
    const { code, err } = await rotate()
    expect([code, err]).toEqual([0, expect.stringContaining('already has this password')])
    expect(readFileSync(file, 'utf8')).toBe(saved)
  }
  await connect('lamp', 'secret')
})

test.for(['request', 'answer'] as const)(
  'a rotation of one user whose %s is lost is finished with the password that it has printed',
  async (lost) => {
    const broker = await storingBroker()
    const { run, connect } = broker
    await run(['users', 'add', 'lamp', '--stored'], { input: 'secret' })
    const admin = await failingProxy(broker, (_, body) => 'keepOld' in body && !body.dryRun, lost)
    const command = ['users', 'passwd', 'lamp', '--stored', '--keep-old', '7d']
    const { code, out, err } = await run([...command, '--generate', '--admin', admin])
    expect([code, err]).toEqual([Exit.failure, expect.stringContaining('repeat it without --generate')])
    if (lost === 'answer') expect(await run([...command, '--generate'])).toMatchObject({ code: Exit.refused, out: '' })
    expect((await run(command, { input: out })).code).toBe(0)
    for (const password of ['secret', out.trim()]) await (await connect('lamp', password)).disconnect()
  },
)

test('bans rm removes nothing when it cannot count the bans', async () => {
  const broker = await storingBroker()
  for (const client of ['a', 'b']) await broker.run(['bans', 'add', '--user', 'ann', '--client', client])
  const admin = await failingProxy(broker, (_, body) => body.dryRun === true)
  const { code } = await broker.run(['bans', 'rm', '--user', 'ann', '--admin', admin], { terminal: true })
  expect(code).toBe(Exit.failure)
  expect((await broker.run(['bans', 'ls', '--no-headers'])).out.trim().split('\n')).toHaveLength(2)
})
