// @run alone
import { appendFileSync, copyFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { expect, onTestFinished, test } from 'vitest'
import type { Io } from '../../src/cli/support/io.ts'
import { program } from '../../src/cli/program.ts'
import { temporaryFolder } from '../support/broker.ts'
import { main, Program } from '../support/program.ts'
import { godwit } from './godwit.ts'
import { started } from './started.ts'

const env = { GODWIT_DURABILITY: '' }
const using = 'using ./godwit.yaml\n'
const applied = 'applied to the running broker'

const run = (line: string, more = {}) => godwit(line.split(' '), { env: { ...env, ...more }, input: 'secret\n' })

function edit(file: string, from: string | RegExp, to: string): void {
  writeFileSync(file, readFileSync(file, 'utf8').replace(from, to))
}

function enter(folder: string): void {
  const before = process.cwd()
  process.chdir(folder)
  onTestFinished(() => process.chdir(before))
}

/** The files of `godwit init` in the working directory, with free ports. */
async function initialized(): Promise<string> {
  const folder = temporaryFolder()
  enter(folder)
  await run('init --user ann')
  edit('godwit.yaml', /127\.0\.0\.1:\d+/g, '127.0.0.1:0')
  edit('godwit.yaml', 'data: godwit-data', 'data: state')
  edit('godwit.yaml', 'admin:\n', 'admin:\n  listen: 127.0.0.1:0\n  tokenFile: token\n')
  return folder
}

/** A process, because the threads that check passwords need the build. */
async function start() {
  const broker = new Program(process.execPath, [main, 'start'], { cwd: process.cwd(), env: { GODWIT_DATA: '' } })
  await broker.out.until('Try it')
  const port = /tcp:\/\/127\.0\.0\.1:(\d+)/.exec(broker.out.text)![1]!
  const as = (user: string, line: string) => run(`${line} -p ${port} -u ${user} -P secret`)
  const pub = (user: string, topic: string) => as(user, `pub -q 1 -m x -t ${topic}`)
  return { broker, port, as, pub }
}

test(
  'a plain start uses the files of init, and its admin can use queues, streams and dead letters',
  { tags: ['full'] },
  async () => {
    const folder = await initialized()
    const { broker, port, as, pub } = await start()
    expect(broker.err.text).toContain(using)
    expect((await run(`pub -p ${port} -t a -m x`)).code).toBe(5)
    expect(await run('queues add jobs')).toMatchObject({ code: 0, err: expect.stringContaining(using) as string })
    expect((await run('streams add log')).code).toBe(0)
    for (const topic of ['$queue/jobs', '$stream/log', '$delayed/1/a', 'nobody/listens'])
      expect((await pub('ann', topic)).code, topic).toBe(0)
    expect((await as('ann', 'sub -t $queue/jobs -C 1')).out).toBe('x\n')
    for (const filter of ['$stream/log', '$share/g/$stream/log', '$share/$queue:jobs/+/#', '$queue/new/a/#', '$dlq/#'])
      expect(await as('ann', `sub -E -t ${filter}`), filter).toMatchObject({ code: 0, err: '' })
    expect(await pub('ann', '$queue/jbos')).toMatchObject({ code: 5, err: expect.stringContaining('0x90') as string })
    const ws = /ws:\S+/.exec(broker.out.text)![0]
    expect((await run(`pub -L ${ws} -u ann -P secret -q 1 -t a -m x`)).code).toBe(0)

    // A mistake in another section does not hide the node.
    appendFileSync('godwit.yaml', 'limits: [\n')
    expect((await run('status')).code).toBe(0)
    process.chdir(temporaryFolder())
    const config = join(folder, 'godwit.yaml')
    for (const line of ['status', 'sessions ls', 'backup create backups'])
      expect((await run(`${line} -c ${config}`)).code, line).toBe(0)
    expect((await run('status', { GODWIT_CONFIG: config })).code).toBe(0)
  },
)

test('commands find the mistakes of ./godwit.yaml, or warn that it is not used', async () => {
  await initialized()
  appendFileSync('godwit.yaml', 'limts: {}\n')
  for (const line of ['start', 'config check', 'config show', 'doctor', 'users ls', 'acl ls', 'replica verify']) {
    const { code, out, err } = await run(line)
    expect([code === 0, err.startsWith(using), (out + err).includes('limts')], line).toEqual([false, true, true])
  }
  for (const line of ['start', 'config check']) {
    expect((await run(`${line} --data elsewhere`)).err, line).toContain('limts')
    expect((await run(line, { GODWIT_DATA: 'elsewhere' })).err, line).toContain('limts')
  }
  writeFileSync('other.yaml', 'logLevel: warn\n')
  for (const [line, variables, cause] of [
    ['config check --log-level warn', { GODWIT_CONFIG: 'other.yaml' }, 'GODWIT_CONFIG'],
    ['config check -c other.yaml', {}, '--config'],
    ['users ls --file more.yaml', {}, '--file'],
  ] as const)
    expect((await run(line, variables)).err, line).toContain(`warning: ./godwit.yaml is not used, because ${cause} is`)
  for (const line of ['status', 'config reload', 'users ls --stored', 'acl ls --stored', 'defs export --stored']) {
    expect((await run(`${line} --data elsewhere`)).err, line).not.toContain('warning')
    const { err } = await run(line, { GODWIT_DATA: 'elsewhere' })
    expect(err, line).toContain('warning: GODWIT_DATA selects the broker, not ./godwit.yaml')
  }
  expect((await run('config check other.yaml')).err).toBe('other.yaml is valid\n')
  expect((await run('config check -c godwit.yaml')).err).not.toContain('warning')
})

test.for(['godwit.yml', 'Godwit.YAML'])('%s counts as godwit.yaml', async (name) => {
  await initialized()
  renameSync('godwit.yaml', name)
  expect((await run('users add lamp')).err).toContain(`using ./${name}\nlamp was added`)
  expect((await run('init')).err).toContain(`${name} already exists`)
  appendFileSync(name, 'limts: {}\n')
  for (const line of ['start', 'config check']) expect((await run(line)).err).toContain('limts')
  expect((await run('users ls --file more.yaml')).err).toContain(`to use it, add --config ${name}`)
})

test('of two local files, commands say which is used', async () => {
  await initialized()
  writeFileSync('godwit.yml', 'limts: {}\n')
  const err = `${using}warning: ./godwit.yml is not used, because ./godwit.yaml exists\n./godwit.yaml is valid\n`
  expect(await run('config check')).toMatchObject({ code: 0, err })
})

test('the check and the start warn about a comma in the topics of a rule', async () => {
  await initialized()
  const rule =
    '  - effect: allow\n    who: everybody\n    actions: [publish]\n    topics:\n      - secret/a, secret/b\n'
  edit('godwit.yaml', /^permissions:.*\n/m, `$&${rule}`)
  const warning = 'permissions.0.topics.0: this is one topic filter that contains a comma'
  expect(await run('config check')).toMatchObject({ code: 0, err: expect.stringContaining(warning) as string })
  const { broker } = await start()
  await broker.err.until(warning)
})

test('a change of a queue says if it keeps dropping messages', { tags: ['slow'] }, async () => {
  await initialized()
  await start()
  const notices: boolean[] = []
  for (const flags of ['--overflow drop-oldest', '--filter a', '--unset overflow max-bytes'])
    notices.push((await run(`queues add q ${flags}`)).err.includes('drops its oldest'))
  expect(notices).toEqual([false, true, false])
})

test('acl set and the check warn about a rule that probably matches nothing', async () => {
  await initialized()
  expect((await run('acl set deny publish a*b/# --user CN=a,O=b')).err).not.toContain('warning')
  expect(await run('acl set deny publish a/*/b --everybody')).toMatchObject({
    code: 2,
    err: expect.stringContaining('not an MQTT wildcard') as string,
  })
  expect((await run('acl set deny subscribe a/key --everybody')).err).toContain('also deny receive')
  for (const command of ['acl set allow publish a/*/b c,d --user e,f', 'config check'])
    expect((await run(command)).err).toMatch(
      /topics.0: \* is not an MQTT wildcard.*topics.1: .* comma.*who.users: .* comma/s,
    )
})

test('the check and the start warn about each filter that joins several', { tags: ['slow'] }, async () => {
  await initialized()
  const added = `
outputs: { o: { filter: [ok/+, 'a/+/x, b'], to: topic, topic: "'c,d'" } }
queues: { q: { filter: 'a;b' }, fine: { filter: 'a b/#' } }
streams: { s: { filter: 'a,b' } }
durabilityByTopic: [{ filter: 'a, b', durability: os }]
deadLetters: { filters: ['a, b'] }
`
  const keys = ['outputs.o.filter.1', 'queues.q.filter', 'streams.s.filter']
  keys.push('deadLetters.filters.0', 'durabilityByTopic.0.filter')
  const warned = (text: string) => [...text.matchAll(/([\w.]+): this is one topic filter/g)].map(([, key]) => key)
  edit('godwit.yaml', /\n$/, added)
  const { broker } = await start()
  await broker.err.until('durabilityByTopic.0.filter')
  expect(warned(broker.err.text)).toEqual(keys)
  expect((await run('streams add t --filter a,b')).err).toContain('contains a comma; for several, repeat the flag')
  // The start would dial a bridge, and the check does not.
  edit(
    'godwit.yaml',
    /\n$/,
    "\nbridges: { b: { url: 'mqtt://127.0.0.1:9', in: 'a, b', out: [c, { filter: 'd, e' }] } }\n",
  )
  expect(warned((await run('config check')).err).sort()).toEqual(
    [...keys, 'bridges.b.in', 'bridges.b.out.1.filter'].sort(),
  )
})

test('the documented setup for systemd gives the file the data directory of the unit', async () => {
  const read = (name: string): string => readFileSync(new URL(`../../${name}`, import.meta.url), 'utf8')
  const unit = read('deploy/systemd/godwit.service')
  expect(unit).not.toContain('--data')
  const data = `/var/lib/${/^StateDirectory=(.*)/m.exec(unit)![1]}`
  const script = /^sudo sed -i '(.*)' \/etc\/godwit\/godwit.yaml$/m.exec(read('docs/guides/deployment.md'))![1]!
  await initialized()
  const { err } = await run('status -c godwit.yaml')
  expect([err.includes('specify that directory with --data'), err.includes('--config')]).toEqual([true, false])
  expect((await new Program('sed', [script, 'godwit.yaml'], { cwd: process.cwd() }).ended()).out).toContain(
    `\ndata: ${data}\n`,
  )
})

test('each command that names a node or a configuration accepts -c', async () => {
  const all = (command: Command): Command[] => [command, ...command.commands.flatMap(all)]
  const has = ({ options }: Command, ...flags: string[]): boolean =>
    options.some(({ long = '', short = '' }) => flags.includes(long) || flags.includes(short))
  const lacking = all(await program([], { env: {} } as Io))
    .filter((command) => has(command, '--data', '--admin', '--config', '--cluster') && !has(command, '-c'))
    .map((command) => `${command.parent!.name()} ${command.name()}`)
  expect(lacking).toEqual(['context add'])
})

test('changes of users and rules take effect at once, and other edits do not', { tags: ['slow'] }, async () => {
  await initialized()
  expect((await run('users add early')).err).toContain('not applied yet: no broker')
  const { pub } = await start()
  edit('users.yaml', 'admins', 'unfinished')
  edit('godwit.yaml', /\n$/, '\nlimits: { packetBytes: 3000 }\ntracing: { endpoint: http://127.0.0.1:1 }\n')
  expect((await run('users add lamp')).err).toBe(`${using}lamp was added\n${applied}\n`)
  expect((await pub('lamp', 'devices/lamp/a')).code).toBe(0)
  expect(await pub('lamp', 'hall')).toMatchObject({ code: 5, err: expect.stringContaining('not authorized') as string })
  expect((await run('acl set allow publish hall --user lamp')).err).toContain(applied)
  expect([(await pub('lamp', 'hall')).code, (await pub('ann', 'hall')).code]).toEqual([0, 0])
  const { out } = await run('config reload --dry-run')
  expect([out.includes('packetBytes'), out.includes('permissions')]).toEqual([true, false])
  expect((await run('acl rm 4 --yes')).err).toContain(applied)
  expect((await pub('lamp', 'hall')).code).toBe(5)

  writeFileSync('new.json', JSON.stringify({ schemaVersion: 1, queues: { jobs: {} } }))
  expect((await run('defs import new.json')).err).toContain(applied)
  expect((await pub('ann', '$queue/jobs')).code).toBe(0)
  expect((await run('users rm lamp --yes --file users.yaml')).err).toContain(applied)
  expect((await pub('lamp', 'devices/lamp/a')).code).toBe(5)

  edit('godwit.yaml', 'devices/%u/#', '#')
  expect((await run('acl set allow publish door --user early')).err).toContain('other changes that are not applied')
  expect((await pub('early', 'door')).code).toBe(5)
})

test('a broker that uses other files is not changed', { tags: ['slow'] }, async () => {
  await initialized()
  const { broker } = await start()
  copyFileSync('godwit.yaml', 'copy.yaml')
  for (const line of ['users add bob --file more.yaml', 'acl set deny publish # --everybody -c copy.yaml'])
    expect(await run(line), line).toMatchObject({
      code: 0,
      err: expect.stringContaining('does not use this') as string,
    })
  expect(broker.err.text).not.toContain('applied a change')
})

test('the command that cluster init prints keeps the configuration', async () => {
  await initialized()
  expect((await run('cluster init one')).err).toContain('--data ./a --config ./godwit.yaml\n')
  expect((await run('cluster init two', { GODWIT_CONFIG: 'other.yaml' })).err).toContain('--config other.yaml\n')
})

test.each([
  [undefined, '', 'no configuration file was read'],
  ['queues: { jobs@nort: { filter: a } }', '', 'queues.jobs@nort: tenant "nort" is not'],
  ['streams: { jobs@nort: { filter: a } }', '', 'streams.jobs@nort: tenant "nort" is not'],
  ['tenants:\n  *: { connections: 5 }', '', 'put it in quotes'],
  ['auth: { mosquitto: { acl_file: log } }', 'topic deny\u00a0a\n', 'log:1:1: there is a no-break space'],
  ['auth: { mosquitto: { acl_file: log } }', 'topic deny\ta\n', 'log:1:1: a tab'],
  ['data: .\nmosquittoDb: log', '', 'mosquitto.db was not imported'],
])('the check explains %j', async (yaml, other, message) => {
  enter(temporaryFolder())
  if (yaml) writeFileSync('godwit.yaml', yaml)
  // With this name, the folder also counts as a store.
  writeFileSync('log', other)
  expect((await run('config check')).err).toContain(message)
})

test('retained ls and export do not hide tenants', async () => {
  const node = await started('tenants: { north: {} }')
  await node.run('retained', 'set', 'weather', 'cold', '--tenant', 'north')
  for (const name of ['ls', 'export'])
    expect((await node.run('retained', name)).err).toContain('1 message belonging to tenants')
  expect((await node.run('retained', 'ls', '$tenant/#')).out).toContain('\n$tenant/north/weather\t')
  expect((await node.run('retained', 'ls', '--tenant', 'north')).out).toContain('\nweather\t')
})
