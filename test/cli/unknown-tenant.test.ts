import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { AuthFiles } from '../support/auth.ts'
import { hash } from '../support/stored-access.ts'
import { startAdministered } from './administered.ts'
import { Godwit, godwit } from './godwit.ts'

const fault = 'tenant "north" is not in the configuration'

async function site() {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret' } })
  const configure = (more = ''): string =>
    files.write('godwit.yaml', `auth: { users: users.yaml }\nadmin: { listen: '127.0.0.1:0' }\n${more}`)
  const config = configure()
  const csv = files.write('devices.csv', `name,password,tenant\nlamp,${hash},north`)
  const env = { GODWIT_DURABILITY: 'os', GODWIT_CONFIG: config, GODWIT_DATA: join(files.folder, 'data') }
  const run = (...args: string[]) => godwit(args, { env })
  return { configure, csv, env, run, users: join(files.folder, 'users.yaml') }
}

test('an import is refused until the configuration has its tenants', async () => {
  const { configure, csv, run, users } = await site()
  for (const flags of [[], ['--dry-run'], ['--file', users]]) {
    const { code, err } = await run('users', 'import', csv, ...flags)
    expect([code, err]).toEqual([3, expect.stringContaining(fault)])
  }
  expect(readFileSync(users, 'utf8')).not.toContain('lamp')
  configure(`tenants: { '*': {} }`)
  expect((await run('users', 'import', csv)).code).toBe(0)
  expect((await run('config', 'check')).err).not.toContain(fault)
})

test('commands and the broker name a user whose tenant is not configured', async () => {
  const { configure, csv, env, run } = await site()
  expect((await run('users', 'add', 'fan', '--tenant', 'north', '--generate')).err).toContain(fault)
  expect((await run('config', 'check')).err).toContain(`"fan" cannot authenticate: ${fault}`)
  const broker = new Godwit(['start', '--listen', 'tcp://127.0.0.1:0'], { env })
  onTestFinished(async () => {
    broker.signal('SIGTERM')
    await broker.code
  })
  await broker.out.until('Try it')
  expect(broker.err.text).toContain('cannot authenticate')
  for (const flags of [[], ['--stored']])
    expect((await run('acl', 'test', 'fan', 'pub', 'a', ...flags)).out).toMatch(/^denied.*\n.*tenant "north"/)
  // The broker has not read this yet.
  configure('tenants: { north: {} }')
  expect((await run('users', 'import', csv)).err).toContain(`"fan" and 1 more cannot authenticate: ${fault}`)
})

test.each([
  ['amqp', '', false],
  ['amqp', 'auth: { stored: true }', true],
  ['tcp', '', true],
  ['tcp', 'tenants: { north: {} }', false],
])(
  'with a listener for %s and "%s", config check warns of a queue and an output of north: %s',
  async (scheme, more, warns) => {
    const files = new AuthFiles()
    const lines = [
      `listeners: [{ url: '${scheme}://127.0.0.1:0' }]`,
      'queues: { jobs@north: {} }',
      `outputs: { copy: { tenant: north, filter: a, to: topic, topic: "'b'" } }`,
      more,
    ]
    const env = { GODWIT_CONFIG: files.write('godwit.yaml', lines.join('\n')), GODWIT_DATA: join(files.folder, 'data') }
    const { code, err } = await godwit(['config', 'check'], { env })
    expect([code, err.includes(fault), err.includes('not defined in the tenants section')], err).toEqual([
      0,
      warns,
      warns,
    ])
  },
)

test.each([
  ['{ south: {} }', true],
  ['{ north: {} }', false],
  ["{ '*': {} }", false],
])('with the tenants %s, commands that store something for north warn: %s', async (named, warns) => {
  const { auth, tenants } = new AuthFiles().config(`auth: { stored: true }\ntenants: ${named}`)
  const { run } = await startAdministered({ config: { auth, tenants } })
  const messages = join(temporaryFolder(), 'messages.jsonl')
  writeFileSync(messages, '{"topic":"a","payload":"1"}\n')
  for (const line of [
    'queues add jobs@north',
    'streams add log@north',
    'bans add --client lamp --tenant north',
    'retained set a 1 --tenant north',
    `retained import ${messages} --tenant north`,
  ]) {
    const { code, err } = await run(line.split(' '))
    expect([code, err.includes(`warning: ${fault}`)], `${line}: ${err}`).toEqual([0, warns])
  }
  expect((await run(['queues', 'add', 'jobs'])).err).not.toContain('warning')
})
