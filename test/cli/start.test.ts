import { once } from 'node:events'
import { createServer } from 'node:net'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { Authority } from '../support/authority.ts'
import { listen } from './brokers.ts'
import { makeCertificate, type CertificateFiles } from './certificates.ts'
import { Godwit, godwit, type Given } from './godwit.ts'

let folder: string
let certificate: CertificateFiles
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-start-'))
  certificate = await makeCertificate(folder)
})
afterAll(() => rmSync(folder, { recursive: true }))

const running: Godwit[] = []
afterEach(async () => {
  for (const command of running) command.signal('SIGTERM')
  await Promise.all(running.splice(0).map(({ code }) => code))
})

/** Starts a broker, and waits for its start message. */
async function started(args: readonly string[], given: Given = {}): Promise<Godwit> {
  const command = new Godwit(['start', ...args], given)
  running.push(command)
  await Promise.race([command.out.until(' -m hi\n'), command.code])
  return command
}

/** The options in the printed example commands `godwit sub` and `godwit pub`. */
function pair(command: Godwit): { sub: string[]; pub: string[] } {
  const words = (verb: string): string[] =>
    new RegExp(`^  godwit (${verb} .*)$`, 'm').exec(command.out.text)![1]!.replaceAll("'", '').split(' ')
  return { sub: words('sub'), pub: words('pub') }
}

const anyPort = ['--listen', 'tcp://127.0.0.1:0']

describe('the startup output', () => {
  test.each([
    [{ terminal: true }, /dashboard: http:\S+\/#login=\S+\n/],
    [{ terminal: true, env: { GODWIT_DEFAULT_DATA: '/data' } }, /dashboard: http:[^#]+\/ \(for a login link: /],
    [{ env: { npm_lifecycle_event: 'start' } }, /dashboard: http:[^#]+\/ \(for a login link: /],
    [{}, /dashboard: http:[^#]+\/ \(for a login link: godwit dashboard --data \S+linked\)\n/],
  ])('has a log-in link only on a terminal: %j', async (given, line) => {
    const flags = ['--admin', '127.0.0.1:0', '--durability', 'os', '--data', join(folder, 'linked')]
    expect((await started([...anyPort, ...flags], given)).out.text).toMatch(line)
  })

  test('has the listeners and an example', async () => {
    const command = await started([...anyPort, '--listen', 'ws://127.0.0.1:0'])
    expect(command.out.text.replace(/:\d{2,}/g, ':PORT').replace(/-p \d+/g, '-p PORT')).toBe(`godwit 0.10.0

  tcp://127.0.0.1:PORT
  ws://127.0.0.1:PORT/mqtt
  data: in memory, nothing survives a restart

Try it, in two other terminals:
  godwit sub -p PORT -t 'demo/#' -v
  godwit pub -p PORT -t demo/hello -m hi

Only this machine can connect. To accept clients from other machines without authentication:
  listen on an address that they can reach, and add --allow-public

`)
    expect(command.out.text).not.toContain(':0')
  })

  test('has the command that opens a single listener', async () => {
    expect((await started(anyPort)).out.text).toMatch(/godwit start --listen tcp:\/\/0.0.0.0:\d+ --allow-public/)
  })

  test('has no example at a public address', async () => {
    const command = await started(['--listen', 'tcp://0.0.0.0:0', '--allow-public'])
    expect(command.out.text).not.toContain('everybody')
    expect(pair(command).sub.join(' ')).toMatch(/^sub -p \d+ -t demo\/# -v$/)
  })

  test('has a placeholder for credentials in the example if clients must authenticate', async () => {
    const file = join(folder, 'log-ins.yaml')
    const passwords = fileURLToPath(new URL('../clients/access/mosquitto-pbkdf2.txt', import.meta.url))
    writeFileSync(
      file,
      `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { mosquitto: { password_file: ${passwords} } }\n`,
    )
    const command = await started(['--config', file])
    expect(pair(command).pub.join(' ')).toMatch(/^pub -p \d+ -u USER -P PASSWORD -t demo\/hello -m hi$/)
    expect(command.out.text).not.toContain('everybody')
    expect(command.out.text).toContain('add a tls:// listener')
    const withFirstUser = await started(['--config', file], { env: { GODWIT_FIRST_USER: 'u1' } })
    expect(withFirstUser.out.text, withFirstUser.err.text).toContain(' -u u1 -P PASSWORD ')
  })

  const secure = (url: string): string => {
    const file = join(folder, 'secure.yaml')
    const { cert, key } = certificate
    writeFileSync(file, `listeners:\n  - url: ${url}\n    tls: { cert: ${cert}, key: ${key} }\n`)
    return file
  }
  for (const [name, args] of [
    ['tcp', () => anyPort],
    ['ws', () => ['--listen', 'ws://127.0.0.1:0/other']],
    ['tls', () => ['--config', secure('tls://127.0.0.1:0')]],
    ['wss', () => ['--config', secure('wss://127.0.0.1:0')]],
  ] as const)
    test(`has an example that works in a shell: ${name}`, { tags: ['full'] }, async () => {
      const { sub, pub } = pair(await started(args()))
      const subscriber = new Godwit([...sub, '-C', '1', '-d'])
      await subscriber.err.until('received SUBACK')
      expect(await godwit([...pub, '-q', '1'])).toEqual({ code: 0, out: '', err: '' })
      expect([await subscriber.code, subscriber.out.text]).toEqual([0, 'demo/hello hi\n'])
    })
})

describe('the end', () => {
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    test(`${signal} disconnects the clients, and exits with 0`, async () => {
      const command = await started(anyPort)
      const { sub } = pair(command)
      const subscriber = new Godwit([...sub, '-V', '5', '-d'])
      await subscriber.err.until('received SUBACK')
      command.signal(signal)
      expect([await command.code, command.exited, command.listening]).toEqual([0, undefined, 0])
      await subscriber.err.until('server shutting down (0x8b); retrying')
      subscriber.signal('SIGINT')
      await subscriber.code
    })

  for (const [signal, code] of [
    ['SIGINT', 130],
    ['SIGTERM', 1],
  ] as const)
    test(`a second signal, ${signal}, ends the process immediately`, async () => {
      const command = await started(anyPort)
      command.signal('SIGTERM')
      command.signal(signal)
      expect(command.exited).toBe(code)
      await command.code
    })

  test('npm forwards Ctrl-C twice, which counts once', async () => {
    const command = await started(anyPort)
    command.signal('SIGINT')
    command.signal('SIGINT')
    expect([await command.code, command.exited]).toEqual([0, undefined])
  })
})

describe('SIGHUP', () => {
  test('reloads the configuration; an invalid one changes nothing', async () => {
    const file = join(folder, 'reload.yaml')
    const write = (text: string): void => writeFileSync(file, `listeners: [{ url: 'tcp://127.0.0.1:0' }]\n${text}\n`)
    write('logLevel: info')
    const command = await started(['--config', file])
    write('logLevle: warn')
    command.signal('SIGHUP')
    await command.err.until('the previous one remains in use')
    expect(command.err.text).toContain(`reload.yaml:2:1: logLevle: unknown key, did you mean \\"logLevel\\"?`)
    write('logLevel: debug')
    command.signal('SIGHUP')
    await command.err.until('was reloaded')
    expect(pair(command).pub[0]).toBe('pub')
    expect((await godwit(pair(command).pub)).code).toBe(0)
  })

  test('twice in a row applies the later configuration, even if the first one takes longer to load', async () => {
    const authority = await Authority.make('ours')
    const files = { 'ca.pem': authority.cert, 'list.pem': await authority.revoke([]) }
    for (const [name, { pem }] of Object.entries(files)) writeFileSync(join(folder, name), pem)
    for (const name of ['first', 'second', 'third']) {
      const { cert, key } = await authority.issue(`CN=${name}`)
      writeFileSync(join(folder, `${name}.pem`), cert.pem)
      writeFileSync(join(folder, `${name}.key`), key.pem)
    }
    const file = join(folder, 'twice.yaml')
    const write = (name: string, logLevel: string, more = ''): void => {
      const tls = `{ cert: ${name}.pem, key: ${name}.key, ca: ca.pem, requestCert: true${more} }`
      writeFileSync(file, `listeners: [{ url: 'tls://127.0.0.1:0', tls: ${tls} }]\nlogLevel: ${logLevel}\n`)
    }
    write('first', 'info')
    const command = await started(['--config', file])
    const port = Number(/tls:\/\/127\.0\.0\.1:(\d+)/.exec(command.out.text)![1])
    // At this log level, the broker does not log the reload.
    write('second', 'warn', ', crl: [list.pem]')
    command.signal('SIGHUP')
    write('third', 'info')
    command.signal('SIGHUP')
    await command.err.until('was reloaded')
    const device = await authority.issue('CN=device')
    const mine = { ca: authority.cert.pem, cert: device.cert.pem, key: device.key.pem }
    const socket = connect({ port, host: '127.0.0.1', ...mine })
    await once(socket, 'secureConnect')
    expect(socket.getPeerCertificate().subject.CN).toBe('third')
    socket.destroy()
  })
})

describe('startup errors', () => {
  test('a port in use', async () => {
    const port = await listen(createServer())
    const url = `tcp://127.0.0.1:${port}`
    const { code, out, err } = await godwit(['start', '--listen', url, '--data', 'my data', '--admin', 'off'])
    expect([code, out]).toEqual([1, ''])
    expect(err).toBe(
      `error: cannot listen on ${url}: another process is using this port. Stop it, or choose another port: ` +
        `godwit start --listen tcp://127.0.0.1:${port + 1} --data 'my data' --admin off\n`,
    )
  })

  test('the suggested port is not that of the REST API', async () => {
    const port = await listen(createServer())
    const flags = ['--listen', `tcp://127.0.0.1:${port}`, '--data', 'my data', '--admin', `127.0.0.1:${port + 1}`]
    const env = { GODWIT_ADMIN_TOKEN_FILE: join(folder, 'token') }
    writeFileSync(env.GODWIT_ADMIN_TOKEN_FILE, 'a'.repeat(43), { mode: 0o600 })
    expect((await godwit(['start', ...flags], { env })).err).toContain(
      `godwit start --listen tcp://127.0.0.1:${port + 2} `,
    )
  })

  test('an address of another machine', async () => {
    const { code, err } = await godwit(['start', '--listen', 'tcp://192.0.2.1:1883', '--allow-public'])
    expect([code, err]).toEqual([1, 'error: cannot listen on tcp://192.0.2.1:1883: this machine has no such address\n'])
  })

  test('an invalid certificate', async () => {
    const file = join(folder, 'bad.yaml')
    const cert = join(folder, 'bad.pem')
    writeFileSync(cert, '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n')
    writeFileSync(file, `listeners:\n  - url: tls://127.0.0.1:0\n    tls: { cert: ${cert}, key: ${certificate.key} }\n`)
    const { code, err } = await godwit(['start', '--config', file])
    expect(code).toBe(3)
    expect(err).toMatch(/^error: cannot listen on tls:\/\/127\.0\.0\.1:0: .+\n$/)
  })

  test('a public address without --allow-public', async () => {
    expect(await godwit(['start', '--listen', 'tcp://0.0.0.0:0'])).toEqual({
      code: 3,
      out: '',
      err:
        '--listen: tcp://0.0.0.0:0 is open to other machines, and clients do not have to authenticate (auth, or GODWIT_FIRST_USER). ' +
        'To open it anyway, add: --allow-public\nerror: a problem in the configuration\n',
    })
  })

  test('an invalid configuration', async () => {
    const given = { env: { GODWIT_LOG_LEVEL: 'loud', GODWIT_LISTN: 'x' } }
    expect(await godwit(['start', '--data', ''], given)).toEqual({
      code: 3,
      out: '',
      err: [
        '--data: must be a directory name, not ""',
        'GODWIT_LISTN: unknown variable, did you mean "GODWIT_LISTEN"?',
        'GODWIT_LOG_LEVEL: must be debug, info, warn, error, silent, not "loud"',
        'error: 3 problems in the configuration\n',
      ].join('\n'),
    })
  })
})

describe('the log', () => {
  test('is JSON in a pipe', async () => {
    const command = await started(anyPort)
    command.signal('SIGTERM')
    await command.code
    const lines = command.err.text.trimEnd().split('\n')
    const records = lines.map((line) => JSON.parse(line) as Record<string, unknown>)
    expect(records).toContainEqual({ level: 'info', time: expect.any(String) as string, msg: 'stopped' })
    for (const { time } of records) expect(new Date(time as string).toISOString()).toBe(time)
  })

  test('is short on a terminal', async () => {
    const command = await started(anyPort, { terminal: true })
    command.signal('SIGTERM')
    await command.code
    const lines = command.err.text.trimEnd().split('\n')
    for (const line of lines) expect(line).toMatch(/^\d\d:\d\d:\d\d (info |warn ) /)
    const wanted = 'info  disconnecting the clients; a second signal stops the broker immediately signal=SIGTERM'
    expect(lines.map((line) => line.slice(9))).toEqual(expect.arrayContaining([wanted, 'info  stopped']))
  })

  test('can be disabled', async () => {
    const command = await started([...anyPort, '--log-level', 'silent'])
    command.signal('SIGTERM')
    await command.code
    expect(command.err.text).toBe('')
  })
})
