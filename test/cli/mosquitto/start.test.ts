import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { connectAsync } from 'mqtt'
import { afterEach, beforeAll, beforeEach, expect, test, vi } from 'vitest'
import { PasswordPool } from '../../../src/base/platform/passwords/password-pool.ts'
import { hashNow } from '../../../src/base/platform/passwords/password-work.ts'
import { freePort, temporary } from '../../support/program.ts'
import { makeCertificate } from '../certificates.ts'
import { Godwit, godwit } from '../godwit.ts'
import { type Example, examples } from './examples.ts'

const salt = Buffer.alloc(12, 1)
const hash = createHash('sha512').update('pw').update(salt).digest('base64')
const userLine = (name: string): string => `${name}:$6$${salt.toString('base64')}$${hash}\n`
const files: Record<string, string> = {
  'etc/mosquitto/passwd': userLine('ann'),
  'mosquitto/config/passwd': userLine('ann'),
  'etc/mosquitto/psk': 'phone:00112233aabbccdd\n',
  'etc/mosquitto/acl': 'pattern readwrite test/#\n',
}
const folders = ['etc/mosquitto/conf.d', 'var/lib/mosquitto', 'var/log/mosquitto', 'run/mosquitto', 'mosquitto/log']
const given = { env: { GODWIT_DURABILITY: '', GODWIT_THREADS: '0' } }

let root: string
let conf: string
const running: Godwit[] = []

beforeAll(async () => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-'))
  const { cert, key, clientCert, clientKey } = await makeCertificate(folder)
  const names = { 'server.crt': cert, 'ca.crt': cert, 'trusted/0a1b2c3d.0': cert, 'server.key': key }
  for (const [name, from] of Object.entries({ ...names, 'device.crt': clientCert, 'device.key': clientKey }))
    files[`etc/certs/${name}`] = readFileSync(from, 'utf8')
  rmSync(folder, { recursive: true })
})
beforeEach(() => {
  // The threads for passwords exist only in the built program.
  vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => Promise.resolve(hashNow(work)))
  // Without spaces, which the path of a Unix socket cannot have in a mosquitto.conf.
  root = mkdtempSync(join(tmpdir(), 'godwit-'))
  conf = join(root, 'etc/mosquitto/mosquitto.conf')
  for (const folder of folders) mkdirSync(join(root, folder), { recursive: true })
  for (const [name, text] of Object.entries(files)) write(name, text)
})
afterEach(async () => {
  for (const command of running) command.signal('SIGTERM')
  await Promise.all(running.splice(0).map(({ code }) => code))
  vi.restoreAllMocks()
  rmSync(root, { recursive: true })
})

function write(name: string, text: string): void {
  mkdirSync(dirname(join(root, name)), { recursive: true })
  writeFileSync(join(root, name), text, { mode: 0o600 })
}

/** Moves paths into the folder, listeners to free loopback ports, and remote brokers to a closed one. */
async function moved(text: string): Promise<string> {
  const lines: string[] = []
  for (const line of text.split('\n')) {
    const [option, value] = line.trim().split(' ')
    if (option === 'listener' && value !== '0') lines.push(`listener ${await freePort()} 127.0.0.1`)
    else if (option === 'port') lines.push(`port ${await freePort()}\nbind_address 127.0.0.1`)
    else if (option === 'address') lines.push('address 127.0.0.1:1')
    else lines.push(line.trim().replace(' /', ` ${root}/`))
  }
  return lines.join('\n')
}

async function start(example: Pick<Example, 'conf' | 'included'>): Promise<Godwit> {
  const [main, included] = [await moved(example.conf), await moved(example.included ?? '')]
  // A test that runs as root must not change its user.
  write('etc/mosquitto/mosquitto.conf', `${main}\nuser root\n`)
  write('etc/mosquitto/conf.d/local.conf', included)
  const flags = [
    ...(/^(listener|port) /m.test(`${main}\n${included}`) ? [] : ['--listen', 'tcp://127.0.0.1:0']),
    ...(/persistence true/.test(main) ? ['--admin', '127.0.0.1:0'] : []),
  ]
  const command = new Godwit(['start', '-c', conf, ...flags], given)
  running.push(command)
  await Promise.race([command.out.until('godwit sub'), command.code])
  return command
}

/** Whether a client can publish on the first listener. */
async function publishes(broker: Godwit, ...flags: string[]): Promise<boolean> {
  const [, scheme, port] = /(tcp|tls):\/\/127\.0\.0\.1:(\d+)/.exec(broker.out.text)!
  const trust = scheme === 'tls' ? ['--cafile', join(root, 'etc/certs/ca.crt')] : []
  const message = ['-t', 'test/a', '-m', 'x', '-q', '1', '-V', '5']
  return (await godwit(['pub', '-h', '127.0.0.1', '-p', port!, ...trust, ...message, ...flags])).code === 0
}

const asUser = (name: string): string[] => ['-u', name, '-P', 'pw']

test.each(Object.entries(examples))('%s', { tags: ['full'] }, async (_, example) => {
  const { access, says = [] } = example
  const broker = await start(example)
  const output = broker.out.text + broker.err.text
  for (const text of says) expect(output).toContain(text)
  expect(output).not.toContain('bridge secret')
  if (access === 'refused')
    return expect([await broker.code, output]).toEqual([3, expect.stringContaining('a problem in')])
  expect(output).toContain('godwit sub')
  const allowed = [
    await publishes(broker),
    await publishes(broker, ...asUser('ann')),
    await publishes(broker, ...asUser('eve')),
  ]
  expect(allowed).toEqual([
    access === 'everybody',
    access === 'everybody' || access === 'users',
    access === 'everybody',
  ])
  const certificate = ['--cert', join(root, 'etc/certs/device.crt'), '--key', join(root, 'etc/certs/device.key')]
  if (access === 'certificates') expect(await publishes(broker, ...certificate)).toBe(true)
})

test('commands and SIGHUP work with a mosquitto.conf', async () => {
  const main =
    'persistence true\npersistence_location /var/lib/mosquitto\npid_file /run/m\ninclude_dir /etc/mosquitto/conf.d'
  const bridge = 'connection up\naddress a\ntopic up/# out\nremote_username u\nremote_password bridge secret'
  const broker = await start({ conf: main, included: `listener 1883\npassword_file /etc/mosquitto/passwd\n${bridge}` })
  const run = async (...args: string[]): Promise<string> => {
    const { out, err } = await godwit([...args, '-c', conf], given)
    expect(out + err).not.toContain('bridge secret')
    return out + err
  }
  expect(existsSync(join(root, 'var/lib/mosquitto/godwit/store.json')), broker.out.text + broker.err.text).toBe(true)
  expect(await run('config', 'check')).toMatch(/mosquitto.conf:3:1: pid_file: ignored[^]*is valid/)
  expect(await run('config', 'show')).toMatch(/password_file\s.*local\.conf:2\n/)
  expect(await run('doctor')).toMatch(/pid_file: ignored[^]*it runs and accepts clients/)
  expect(await run('outputs', 'ls')).toMatch(/^up\s/m)
  const before = readFileSync(conf, 'utf8')
  expect(await run('acl', 'set', 'allow', 'publish', 'a', '--everybody')).toContain('config convert')
  expect(readFileSync(conf, 'utf8')).toBe(before)

  write('etc/mosquitto/passwd', userLine('eve'))
  write('etc/mosquitto/conf.d/more.conf', 'allow_duplicate_messages true')
  broker.signal('SIGHUP')
  await broker.err.until('the configuration was reloaded')
  expect(broker.err.text).toContain('more.conf:1:1: allow_duplicate_messages: unsupported')
  expect([await publishes(broker, ...asUser('ann')), await publishes(broker, ...asUser('eve'))]).toEqual([false, true])

  write('etc/mosquitto/conf.d/more.conf', '\nmax_packet_size 5')
  expect(await run('config', 'reload')).toContain('more.conf:2:1: max_packet_size: must be')
})

test('without persistence, admin commands need a token file', async () => {
  write('etc/mosquitto/mosquitto.conf', await moved('listener 1883\nuser root'))
  const env = { ...given.env, GODWIT_ADMIN_TOKEN_FILE: join(root, 'token') }
  const admin = ['--admin', `127.0.0.1:${await freePort()}`]
  const broker = new Godwit(['start', '-c', conf, ...admin], { env })
  running.push(broker)
  await broker.out.until('godwit sub')
  expect((await godwit(['status', '-c', conf, ...admin], { env })).code).toBe(0)
})

test('a reload does not leave out an open listener', async () => {
  const broker = await start({ conf: 'password_file /etc/mosquitto/passwd\nlistener 1883\nlistener 1884' })
  const text = readFileSync(conf, 'utf8').replace(/^password_file.*/, 'allow_anonymous true')
  writeFileSync(conf, `${text}mount_point a/`)
  broker.signal('SIGHUP')
  await broker.err.until('has been removed or omitted')
  expect(await publishes(broker)).toBe(false)
})

test('allow_zero_length_clientid false refuses an empty client id', async () => {
  const broker = await start({ conf: 'allow_zero_length_clientid false\nallow_anonymous true\nlistener 1883' })
  const url = `mqtt://${/127\.0\.0\.1:\d+/.exec(broker.out.text)![0]}`
  await expect(connectAsync(url, { clientId: '', reconnectPeriod: 0 })).rejects.toThrow('Identifier rejected')
  expect(await publishes(broker, '-i', 'a')).toBe(true)
})

test('a second broker names Mosquitto as the likely owner of the port', async () => {
  await start({ conf: 'listener 1883' })
  expect((await godwit(['start', '-c', conf], given)).err).toContain('If it is Mosquitto, stop it first')
})

test.each([
  ['broker.conf', 'listeners: [{ url: "tcp://127.0.0.1:7" }]'],
  ['config', '# Mosquitto\nlistener 7 127.0.0.1'],
])('recognises the format of %s', async (name, text) => {
  const file = join(temporary(), name)
  writeFileSync(file, text)
  expect((await godwit(['config', 'show', file])).out).toContain('tcp://127.0.0.1:7')
})
