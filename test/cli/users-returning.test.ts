import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { as, logInAt, passwordLine } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { Godwit, godwit } from './godwit.ts'

const line = passwordLine('lamp', 'pw')
const hash = line.trim().slice('lamp:'.length)
const lists = {
  'list.passwd': line,
  'list.csv': `name,password\nlamp,${hash}\n`,
  'defs.json': JSON.stringify({ schemaVersion: 1, users: { lamp: { password: hash } } }),
}

test.for<
  [list: keyof typeof lists, from: string, to: string, stops: 'never' | 'before rm' | 'after rm', restarts?: true]
>([
  ['list.passwd', 'file', 'file', 'never'],
  ['list.csv', 'file', 'file', 'never'],
  ['defs.json', 'file', 'file', 'never'],
  ['list.passwd', 'store', 'file', 'never'],
  ['list.passwd', 'file', 'store', 'never'],
  ['list.passwd', 'file', 'file', 'after rm'],
  ['list.passwd', 'store', 'file', 'after rm'],
  ['list.passwd', 'file', 'file', 'before rm'],
  ['list.passwd', 'file', 'file', 'before rm', true],
])(
  'an import of %s asks before a user that was removed from the %s returns to the %s (the broker stops %s)',
  async ([list, from, to, stops, restarts]) => {
    const files = new AuthFiles()
    files.write('users.yaml', `users:\n  other: { password: '${hash}' }\n`)
    for (const [name, text] of Object.entries(lists)) files.write(name, text)
    const config = files.write(
      'godwit.yaml',
      `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { users: users.yaml }\ndata: data\nadmin: { listen: '127.0.0.1:0' }`,
    )
    const start = async () => {
      const command = new Godwit(['start', '-c', config], { env: { GODWIT_DURABILITY: 'os' } })
      const stop = async (): Promise<void> => {
        command.signal('SIGTERM')
        await command.code
      }
      onTestFinished(stop)
      await command.out.until('dashboard')
      return { stop, port: Number(/tcp:\S+:(\d+)/.exec(command.out.text)![1]) }
    }
    const run = (place: string, ...args: string[]) =>
      godwit([...args, '--config', config, ...(place === 'store' ? ['--stored'] : [])])
    const importTo = (place: string, ...flags: string[]) =>
      run(place, list === 'defs.json' ? 'defs' : 'users', 'import', join(files.folder, list), ...flags)
    const isListed = async (): Promise<boolean> => (await run(to, 'users', 'ls')).out.includes('lamp')

    const { stop, port } = await start()
    expect((await importTo(from)).code).toBe(0)
    expect((await logInAt(port, as('lamp', 'pw')))[1]).toBe(0)
    if (stops === 'before rm') await stop()
    expect((await run(from, 'users', 'rm', 'lamp', '--yes')).code).toBe(0)
    if (stops === 'after rm') await stop()
    if (restarts) await start()

    const warning: unknown = expect.stringContaining('1 removed user would be able to connect again, such as lamp')
    expect(await importTo(to, '--dry-run')).toMatchObject({ code: 0, err: warning })
    expect(await importTo(to)).toMatchObject({ code: 2, err: warning })
    expect(await isListed()).toBe(false)
    expect((await importTo(to, '--yes')).code).toBe(0)
    expect(await isListed()).toBe(true)
  },
)
