import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { invocation } from '../../src/cli/process.ts'
import { program } from '../../src/cli/program.ts'
import { version } from '../../src/base/version.ts'
import { commandsOf } from '../support/examples.ts'
import { godwit } from './godwit.ts'

test('version', async () => {
  const platform = `${process.platform} ${process.arch}`
  const line = `godwit ${version} (Node.js ${process.version}, ${platform})\n`
  expect(await godwit(['version'])).toEqual({ code: 0, out: line, err: '' })
  const { out } = await godwit(['version', '--json'])
  const { platform: name, arch } = process
  const wanted = { schemaVersion: 1, name: 'godwit', version, node: process.versions.node, platform: name, arch }
  expect(JSON.parse(out)).toEqual(wanted)
  const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string }
  expect(version).toBe(manifest.version)
})

describe('help', () => {
  for (const args of [
    ['--help'],
    ['help'],
    ['pub', '--help'],
    ['help', 'sub'],
    ['help', 'rr'],
    ['start', '--help'],
    ['bench', '--help'],
    ['acl', 'test', '--help'],
  ])
    test(args.join(' '), async () => {
      const { code, out, err } = await godwit(args)
      expect([code, err]).toEqual([0, ''])
      expect(out).toMatch(/^Usage: godwit /m)
      for (const line of out.split('\n')) expect(line.length).toBeLessThanOrEqual(120)
    })
})

describe('short options', () => {
  for (const [args, wanted] of [
    [['-h'], /^Usage: godwit \[/m],
    [['start', '-h'], /^Usage: godwit start /],
    [['cluster', '-h'], /^Usage: godwit cluster /],
    [['users', 'add', '-h'], /^Usage: godwit users add /],
    [['-v'], new RegExp(`^${version}\n$`)],
  ] as const)
    test(args.join(' '), async () => {
      const { code, out, err } = await godwit(args)
      expect([code, err]).toEqual([0, ''])
      expect(out).toMatch(wanted)
    })

  test('start -c names the configuration file', async () => {
    const { code, err } = await godwit(['start', '-c', 'missing.yaml'])
    expect([code, err.split('\n')[0]]).toEqual([3, '--config: cannot read missing.yaml: no such file'])
  })
})

test('the help of each command has examples, which the command accepts', async () => {
  const root = await program([], { stdout: { write() {} }, stderr: { write() {} } } as never)
  const leaves = (command: typeof root): (typeof root)[] =>
    command.commands.length === 0 ? [command] : command.commands.flatMap(leaves)
  const idle = leaves(root)
  expect(idle.length).toBeGreaterThan(20)
  for (const command of idle) command.action(() => {})
  for (const command of idle) {
    let help = ''
    command.configureOutput({ writeOut: (part) => void (help += part) }).outputHelp()
    const text = help.split(/^Examples?:/m)[1] ?? ''
    const examples = commandsOf({ examples: [{ language: 'sh', text }] } as never)
    expect([command.name(), examples.length]).not.toEqual([command.name(), 0])
    for (const args of examples) {
      const fresh = await program(args, { stdout: { write() {} }, stderr: { write() {} } } as never)
      leaves(fresh).forEach((one) => one.action(() => {}))
      await expect(fresh.parseAsync(args, { from: 'user' }), args.join(' ')).resolves.toBe(fresh)
    }
  }
})

describe('exits with 2 for misspelled commands and options', () => {
  for (const [args, wanted] of [
    [['strat'], `error: unknown command 'strat'\n(Did you mean start?)\n`],
    [['sbu'], `error: unknown command 'sbu'\n(Did you mean sub?)\n`],
    [['--port'], `error: unknown option '--port'\n`],
    [['sub', '--topci', 'a'], `error: unknown option '--topci'\n(Did you mean --topic?)\n`],
    [
      ['users', 'add', 'alice', 'pass. but got 9: word'],
      `error: too many arguments for 'add'. Expected 1 argument but got 2.\n`,
    ],
    [['version', 'x'], `error: too many arguments for 'version'. Expected 0 arguments but got 1.\n`],
  ] as const)
    test(args.join(' '), async () => expect(await godwit(args)).toEqual({ code: 2, out: '', err: wanted }))

  test('without arguments prints the help', async () => {
    const { code, out, err } = await godwit([])
    expect([code, out]).toEqual([2, ''])
    expect(err).toMatch(/^Usage: godwit /m)
  })
})

test.for([
  ['reload', 'config reload'],
  ['reload --data state', 'config reload'],
  ['help reload', 'config reload'],
  ['passwd ann', 'users passwd'],
  ['publish -h localhost -t a -m x', 'pub'],
  ['subscribe --help', 'sub'],
  ['acl add allow publish a --user ann', 'acl set'],
  ['users create ann', 'users add'],
  ['users password ann', 'users passwd'],
  ['users groups delete lamps', 'users groups rm'],
  ['clients disconnect lamp', 'clients kick'],
  ['config validate', 'config check'],
] as const)('godwit %s names godwit %s', async ([line, meant]) => {
  const { code, out, err } = await godwit(line.split(' '))
  expect([code, out, err.split('\n')[1]]).toEqual([2, '', `(Did you mean godwit ${meant}?)`])
})

test('an argument is not taken for a synonym', async () => {
  expect((await godwit(['config', 'check', 'reload'])).err).toContain('cannot read reload')
})

describe('the command names in hints match the way that it was started', () => {
  for (const [script, env, wanted] of [
    ['/home/me/godwit/dist/main.js', {}, 'node dist/main.js'],
    ['/home/me/my godwit/dist/main.js', {}, `node '/home/me/my godwit/dist/main.js'`],
    ['/opt/godwit/dist/main.js', {}, 'node /opt/godwit/dist/main.js'],
    ['/usr/local/bin/godwit', {}, 'godwit'],
    ['/home/me/godwit/node_modules/.bin/godwit', {}, 'npx godwit'],
    ['/home/me/.npm/_npx/1/node_modules/godwit/dist/main.js', { npm_command: 'exec' }, 'npx godwit'],
  ] as const)
    test(wanted, () => expect(invocation(script, '/home/me/godwit', env)).toBe(wanted))
})
