import { mkdirSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { ReloadReport } from '../../../src/admin/api/configuration.ts'
import { passwordLine } from '../../node/kit.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { freePort } from '../../support/program.ts'
import { Godwit, godwit } from '../godwit.ts'
import { started } from '../started.ts'

describe('config reload', () => {
  test('applies the file, and reports changes and what needs a restart', async () => {
    const { write, run, command, file } = await started('logLevel: info')
    expect(await run('config', 'reload')).toEqual({
      code: 0,
      out: '',
      err: `read ${file}\nno setting has changed\nthe reload disconnected 0 clients\n0 subscriptions are no longer allowed\n`,
    })
    write('limits: { hookSeconds: 8 }\nstore: { cacheBytes: 2097152 }')
    const { code, out, err } = await run('config', 'reload')
    expect([code, err]).toEqual([0, expect.stringContaining('require a node restart:\n  store.cacheBytes\n')])
    expect(err).toContain('1 changed setting is now in effect\n')
    expect(out.split('\n')).toEqual([
      'SETTING\tBEFORE\tAFTER\tTAKES EFFECT',
      'limits.hookSeconds\t5\t8\tat a reload',
      'store.cacheBytes\t16777216\t2097152\tat the next start',
      '',
    ])
    expect(command.err.text).toContain('the configuration was reloaded')
    // Changes of the store take effect only after a restart.
    expect((await run('config', 'reload')).out).toContain('store.cacheBytes')
  })

  test.each([
    ['durability: os', 'durability'],
    ['store: { cacheBytes: 2097152 }', 'store.cacheBytes'],
    ['audit: { file: audit.log }', 'audit.file'],
    ['tracing: { endpoint: "http://127.0.0.1:1" }', 'tracing.endpoint'],
  ])('after "%s", the log and config diff show that %s needs a restart', { tags: ['full'] }, async (line, key) => {
    const { write, run, command, file } = await started('logLevel: info', { GODWIT_DURABILITY: '' })
    write(`logLevel: info\n${line}`)
    await run('config', 'reload')
    const warnings = command.err.text.split('\n').filter((text) => text.includes('only after a restart'))
    expect(warnings).toEqual([expect.stringContaining(`"${key}"`)])
    expect((await run('config', 'diff', file)).out).toContain(`\n${key}\t`)
  })

  test('refuses an invalid file with exit code 3, and keeps the old configuration', async () => {
    const { write, run } = await started('logLevel: info')
    write('logLevle: warn')
    for (const args of [[], ['--dry-run']]) {
      const { code, out, err } = await run('config', 'reload', ...args)
      expect([code, out]).toEqual([3, ''])
      expect(err).toContain('godwit.yaml:3:1: logLevle: unknown key, did you mean "logLevel"?')
    }
  })

  test('--dry-run tells what would happen to clients, and changes nothing', async () => {
    const { write, run, subscriber, file } = await started('logLevel: info')
    const lamp = await subscriber('lamp', 'lamps/#')
    await subscriber('door', 'doors/#')
    write("permissions: [{ effect: allow, who: everybody, actions: [subscribe, receive], topics: ['doors/#'] }]")
    const { code, out, err } = await run('config', 'reload', '--dry-run')
    expect([code, err]).toEqual([
      0,
      `read ${file}\nthe reload would disconnect 0 clients\n1 subscription would no longer be allowed\n`,
    ])
    expect(out).toContain('permissions.0.effect\t-\tallow\tat a reload')

    writeFileSync(join(file, '../users.yaml'), 'users: {}\n', { mode: 0o600 })
    write('auth: { users: users.yaml }')
    const { out: json } = await run('config', 'reload', '--dry-run', '--json')
    expect(JSON.parse(json)).toMatchObject({ disconnected: 2, clients: ['lamp', 'door'], subscriptions: 0 })
    expect(lamp.err.text).not.toContain('DISCONNECT')
    const done = await run('config', 'reload', '--json')
    expect((JSON.parse(done.out) as ReloadReport).disconnected).toBe(2)
    await lamp.err.until('lost the connection')
  })
})

test.for([
  [
    'godwit.yaml',
    "listeners: [{ url: 'tls://127.0.0.1:0', tls: { cert: cert, key: key } }]\n" +
      'auth: { users: users.yaml, mosquitto: { password_file: passwd, acl_file: acl } }',
    ['users.yaml'],
  ],
  ['mosquitto.conf', 'user root\ninclude_dir DIR/more\npassword_file DIR/passwd\nacl_file DIR/acl', ['more/tls.conf']],
] as const)('config reload names all files of %s', { tags: ['full'] }, async ([name, text, more]) => {
  const folder = temporaryFolder()
  const { cert, key } = await makeCertificates()
  const common = { [name]: text, cert, key, passwd: passwordLine('dev', 'x'), acl: 'topic a\n' }
  const listener = `listener ${await freePort()} 127.0.0.1\ncertfile DIR/cert\nkeyfile DIR/key`
  mkdirSync(join(folder, 'more'))
  for (const [file, content] of Object.entries({ ...common, 'users.yaml': 'users: {}', 'more/tls.conf': listener }))
    writeFileSync(join(folder, file), content.replaceAll('DIR/', `${folder}/`), { mode: 0o600 })
  const data = ['--data', join(folder, 'data')]
  const start = ['start', '-c', relative('.', join(folder, name)), '--admin', '127.0.0.1:0', ...data]
  const command = new Godwit(start, { env: { GODWIT_DURABILITY: 'fsync' } })
  onTestFinished(async () => {
    command.signal('SIGTERM')
    await command.code
  })
  await Promise.race([command.out.until('Try it'), command.code])
  const paths = [...Object.keys(common), ...more].map((file) => join(folder, file))
  const { files = [] } = JSON.parse((await godwit(['config', 'reload', '--json', ...data])).out) as ReloadReport
  expect(files.toSorted()).toEqual(paths.toSorted())
  expect((await godwit(['config', 'reload', ...data])).err).toContain(files.map((file) => `read ${file}\n`).join(''))
})

test('config diff compares a file with the running node', async () => {
  const { run, write, file } = await started('logLevel: info')
  write('logLevel: info\noverflow: reject')
  const { code, out } = await run('config', 'diff', file)
  expect(code).toBe(1)
  expect(out).toContain('overflow\treject\tdrop-newest\tat a reload')
})

test('config reload reports a tenant without settings, and removed users', async () => {
  const { run, write, file } = await started('logLevel: info')
  writeFileSync(join(file, '../passwd'), passwordLine('dev', 'x'))
  write('tenants: { north: {} }\nauth: { mosquitto: { password_file: passwd } }')
  expect((await run('config', 'reload')).out).toContain('tenants.north\t-\t{}')
  writeFileSync(join(file, '../passwd'), passwordLine('deb', 'x'))
  expect((await run('config', 'reload')).err).toContain(
    'reload removed 1 user, with 0 sessions on this node\n  dev\ndisabled, and deleted after a week',
  )
})

test('config reload names the stored outputs that it stops, and partitions that stay', async () => {
  const hook = "connectors: { c: { to: 'http://127.0.0.1:1/' } }"
  const { run, write, file } = await started(`${hook}\nstreams: { s: { partitions: 4 } }`)
  const definition = join(file, '../o.yaml')
  writeFileSync(definition, '{ connector: c, filter: a }')
  expect((await run('outputs', 'add', 'o', definition)).code).toBe(0)
  expect((await run('config', 'reload')).err).not.toContain('warning')
  for (const [text, warning] of [
    [
      hook.replace(' c:', ' d:'),
      /stored output o is blocked: .*c is not defined in the connectors section, which defines d/,
    ],
    [hook.replace('http', 'mqtt'), /stored output o is blocked: .*of kind bridge/],
    [`${hook}\noutputs: { o: { filter: b, to: topic, topic: "'c'" } }`, /output o: .*the stored one is ignored/],
    [`${hook}\nstreams: { s: { partitions: 2 } }`, /streams.s.partitions: .*cannot be reduced, and remains 4/],
    [`${hook}\nqueues: { q: { filter: 'a, b' } }`, /queues.q.filter: .*comma/],
  ] as const) {
    write(text)
    expect.soft((await run('config', 'reload', '--dry-run')).err).toMatch(warning)
  }
})

test('config reload and the log say that a removed queue or stream still collects', async () => {
  const { run, write, command } = await started('queues: { q: {}, kept: {} }\nstreams: { s: { partitions: 2 } }')
  write('queues: { kept: {} }')
  expect((await run('config', 'reload')).err.match(/^warning.*/gm)).toEqual([
    expect.stringMatching(/streams.s: .*keeps collecting.*godwit streams rm/),
    expect.stringMatching(/queues.q: .*keeps collecting.*godwit queues rm/),
  ])
  expect(command.err.text.match(/keeps collecting/g)).toHaveLength(2)
})
