import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  utimesSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { clock, expiry, links, memory, openFiles, syncing } from '../../src/cli/commands/doctor/checks.ts'
import { temporaryFolder } from '../support/broker.ts'
import { makeCertificates } from '../support/certificates.ts'
import { listen } from './brokers.ts'
import { startGodwit } from '../support/program.ts'
import { Godwit, godwit } from './godwit.ts'

const env = { GODWIT_DURABILITY: '' }

interface Finding {
  readonly level: string
  readonly subject: string
  readonly message: string
  readonly advice?: string
}

async function findingsOf(args: readonly string[], variables = env) {
  const { code, out } = await godwit(['doctor', '--json', ...args], { env: variables })
  const findings = out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Finding)
  return { code, findings, problems: findings.filter(({ level }) => level !== 'ok') }
}

describe('checks of the machine', () => {
  test.each([
    ['few open files', openFiles(512), 'warning'],
    ['enough open files', openFiles(60_000), 'ok'],
    ['little memory', memory(undefined, 2 ** 27), 'warning'],
    ['a memory limit above the memory', memory(2 ** 31, 2 ** 30), 'warning'],
    ['a fitting memory limit', memory(2 ** 29, 2 ** 30), 'ok'],
    ['an expired certificate', expiry('tls://a:1', Date.now() - 1), 'error'],
    ['a certificate that expires soon', expiry('tls://a:1', Date.now() + 9e8), 'warning'],
    ['a slow disk', syncing(80), 'warning'],
    ['a fast disk', syncing(0.4), 'ok'],
  ])('%s', (_, { level, advice }, wanted) => {
    expect([level, advice === undefined]).toEqual([wanted, wanted === 'ok'])
  })

  test('a clock that was set back', () => {
    const data = temporaryFolder()
    writeFileSync(join(data, 'store.json'), '')
    utimesSync(join(data, 'store.json'), 2_000_000, 2_000_000)
    expect(clock(data, 2_000_000_000).level).toBe('ok')
    expect(clock(data, 1_000_000_000).message).toContain('1000000 s newer')
  })

  test('a lost node of the cluster', () => {
    const node = (name: string, state: 'self' | 'alive' | 'dead' | 'left', version: number) =>
      ({ node: name, address: '10.0.0.1:1', state, version }) as never
    const lost = links([node('a', 'self', 1), node('b', 'dead', 0), node('c', 'left', 0), node('d', 'alive', 0)])
    expect(lost.map(({ message }) => message)).toEqual([
      'no link to node b at 10.0.0.1:1 (dead)',
      'no link to node d at 10.0.0.1:1 (alive)',
    ])
    expect(links([node('a', 'self', 1), node('b', 'alive', 1)])).toMatchObject([{ level: 'ok' }])
  })
})

describe('without a running node', () => {
  test('finds mistakes, open permissions and a port in use', async () => {
    const folder = temporaryFolder()
    const data = join(folder, 'data')
    mkdirSync(data)
    chmodSync(data, 0o755)
    const server = createServer()
    const port = await listen(server)
    const file = join(folder, 'godwit.yaml')
    writeFileSync(file, `listeners: [{ url: 'tcp://127.0.0.1:${port}' }]\ndata: data\n`)
    const { code, problems } = await findingsOf(['-c', file])
    expect(code).toBe(1)
    expect(problems.filter(({ subject }) => subject !== 'disk' && subject !== 'open files')).toMatchObject([
      { level: 'warning', subject: 'permissions', advice: `chmod 700 ${data}` },
      { level: 'error', subject: 'port', message: `another process is using the port of tcp://127.0.0.1:${port}` },
    ])
    writeFileSync(file, 'logLevle: info\n')
    const broken = await findingsOf(['-c', file, '--data', data])
    expect([broken.code, broken.problems[0]?.message]).toEqual([1, expect.stringContaining('logLevle: unknown key')])
  })

  test('says nothing about the default directory if the file cannot be loaded', async () => {
    const { findings } = await findingsOf(['-c', join(temporaryFolder(), 'missing.yaml'), '--data', 'no-such-folder'])
    expect(findings.filter(({ subject }) => subject === 'disk' || subject === 'node')).toEqual([])
  })

  test('reports a data directory that cannot be read, and accepts a dangling link in one', async () => {
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'file'), '')
    symlinkSync('missing', join(folder, 'link'))
    const check = (data: string) => findingsOf(['--data', data, '--listen', 'tcp://127.0.0.1:0'])
    expect((await check(join(folder, 'file'))).problems).toContainEqual(
      expect.objectContaining({ level: 'error', subject: 'disk' }),
    )
    expect((await check(folder)).code).toBe(0)
  })

  test('has exit code 0 without errors, and a table for terminals', async () => {
    const args = ['doctor', '--data', join(temporaryFolder(), 'new'), '--listen', 'tcp://127.0.0.1:0']
    const { code, out } = await godwit(args, { env, terminal: true })
    expect(code).toBe(0)
    expect(out).toMatch(/^LEVEL +SUBJECT +FINDING +WHAT TO DO\n/)
    expect(out).toContain('the first start creates it')
    expect(out).toMatch(/warning +configuration +no configuration file was read/)
    expect(out).not.toContain('it is valid')
  })
})

describe.runIf(process.geteuid?.() === 0)('as root, for a broker with its own user', () => {
  const user = 54_321
  const cases: Record<string, [advice: string | undefined, change: (at: (name: string) => string) => void]> = {
    'a secret of root': [`chown ${user} `, () => {}],
    'a secret of that user': [undefined, (at) => chownSync(at('secrets/password'), user, 0)],
    'a secret in a closed directory': ['enter the directories', (at) => chmodSync(at('secrets'), 0o700)],
    'a data directory of root': [undefined, (at) => chownSync(at('data'), 0, 0)],
    'no data directory': [undefined, (at) => rmSync(at('data'), { recursive: true })],
    'the directory of a container, seen from the host': [undefined, (at) => chmodSync(at('.'), 0o700)],
  }

  test.for(Object.entries(cases))('%s', async ([, [advice, change]]) => {
    const folder = mkdtempSync('/tmp/godwit-owner-')
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const at = (name: string): string => join(folder, name)
    const [file, secret] = [at('godwit.yaml'), at('secrets/password')]
    for (const name of ['data', 'secrets']) mkdirSync(at(name), 0o700)
    chownSync(at('data'), user, user)
    writeFileSync(secret, 'secret-one', { mode: 0o600 })
    writeFileSync(
      file,
      `data: data
listeners: [{ url: 'tcp://127.0.0.1:0' }]
connectors: { db: { to: 'postgres://127.0.0.1/db', passwordFile: secrets/password } }`,
    )
    for (const path of [folder, at('secrets'), file]) chmodSync(path, 0o755)
    change(at)
    const identity = () => [process.geteuid?.(), process.getegid?.(), process.getgroups?.()]
    const before = identity()

    const checked = await godwit(['config', 'check', '--json', file], { env })
    const { code, problems } = await findingsOf(['-c', file])
    const warnings = advice ? [{ source: secret, message: expect.stringContaining(advice) as unknown }] : []
    expect(JSON.parse(checked.out)).toMatchObject({ valid: true, problems: [], warnings })
    expect(problems.filter(({ message }) => message.includes(secret))).toMatchObject(
      advice ? [{ level: 'warning', advice: expect.stringContaining(advice) as unknown }] : [],
    )
    expect([checked.code, code, identity()]).toEqual([0, 0, before])
  })
})

test('the support bundle contains no secret, wherever it is', async () => {
  const folder = temporaryFolder()
  const data = join(folder, 'data')
  const places: string[] = []
  /** A secret that contains its location, so that a failure shows where it was found. */
  const secret = (place: string): string => {
    places.push(`sesame-${place}`)
    return `sesame-${place}`
  }
  const write = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text, { mode: 0o600 })
    return name
  }
  const { cert, key } = await makeCertificates()
  places.push(key.split('\n')[1]!)
  const user = secret('user')
  const password = secret('password')
  write('password', `${password}\n`)
  write('users.yaml', '')
  const added = await godwit([
    'users',
    'add',
    user,
    '--file',
    join(folder, 'users.yaml'),
    '--password-file',
    join(folder, 'password'),
  ])
  expect(added.code, added.err).toBe(0)
  places.push(/\$argon2id\$[^\s"']+/.exec(readFileSync(join(folder, 'users.yaml'), 'utf8'))![0])
  const token = `${secret('monitor-token')}-0123456789012345678901234567890123456789`
  const file = write(
    'godwit.yaml',
    `
listeners:
  - { url: 'tcp://127.0.0.1:0' }
  - { url: 'tls://127.0.0.1:0', tls: { cert: ${write('cert.pem', cert)}, key: ${write('key.pem', key)} } }
admin: { listen: '127.0.0.1:0', tokens: [{ file: ${write('monitor', token)}, scope: read }] }
auth:
  users: users.yaml
  jwt: { secretFile: ${write('jwt', `${secret('jwt')}-01234567890123456789012345678901`)}, issuer: ${secret('issuer')}, audience: a, claims: { tenant: org } }
  http: { url: 'http://127.0.0.1:9/?key=${secret('query')}', tokenFile: ${write('http', secret('http-token'))} }
permissions:
  - { effect: allow, who: everybody, actions: [publish, retain, will, subscribe, receive], topics: ['#'] }
  - { effect: deny, who: { users: [${secret('rule-user')}] }, actions: [publish], topics: [${secret('rule-topic')}] }
tenants: { ${secret('tenant')}: {} }
`,
  )
  const variables = { GODWIT_DURABILITY: 'fsync', GODWIT_CLUSTER_JOIN_TOKEN: '' }
  const args = ['-c', join(folder, file), '--data', data]
  // A child process, because password hashing needs a worker of the built package.
  const { port } = await startGodwit(args, { env: variables })
  const login = ['-p', String(port), '-u', user, '-P', password, '-V', '5']
  const [client, topic] = [secret('client'), secret('topic')]
  const subscriber = new Godwit([
    'sub',
    ...login,
    '-i',
    client,
    '-c',
    '-t',
    topic,
    '-q',
    '1',
    '-d',
    '--will-topic',
    topic,
    '--will-payload',
    secret('will'),
  ])
  await Promise.race([subscriber.err.until('received SUBACK'), subscriber.code])
  expect(subscriber.err.text).toContain('received SUBACK')
  subscriber.signal('SIGTERM')
  await subscriber.code
  for (const more of [[], ['-r']]) {
    const sent = await godwit(['pub', ...login, '-t', topic, '-m', secret('payload'), '-q', '1', ...more])
    expect(sent.code, sent.err).toBe(0)
  }
  places.push(readFileSync(join(data, 'admin-token'), 'utf8').trim())

  const bundle = join(folder, 'support.json')
  const { code, out, err } = await godwit(['doctor', ...args, '--bundle', bundle], { env: variables })
  expect(out).toContain('it runs and accepts clients')
  expect([code, err]).toEqual([0, expect.stringMatching(/Its hash key is [0-9a-f]{32};/)])
  const text = readFileSync(bundle, 'utf8')
  expect(places.length).toBeGreaterThan(15)
  expect(places.filter((one) => text.includes(one))).toEqual([])
  expect(text).not.toContain('sesame')
  const { sessions } = JSON.parse(text) as { sessions: { client: string; queued: number }[] }
  expect(sessions.map(({ queued }) => queued)).toEqual([2])
  expect(sessions[0]!.client).toMatch(/^[0-9a-f]{16}$/)

  // A misplaced secret makes the configuration invalid, and error messages quote invalid values.
  write('godwit.yaml', `logLevel: ${secret('misplaced')}\n${secret('key')}: 1\n`)
  const again = await godwit(['doctor', ...args, '--bundle', bundle], { env: variables })
  expect([again.code, again.out]).toEqual([1, expect.stringContaining('sesame-misplaced')])
  expect(readFileSync(bundle, 'utf8')).not.toContain('sesame')
})
