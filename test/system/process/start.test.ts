import { execFileSync, spawnSync } from 'node:child_process'
import { closeSync, constants, cpSync, openSync, readFileSync, symlinkSync, writeFileSync, writeSync } from 'node:fs'
import { createConnection, createServer, type AddressInfo, type Socket } from 'node:net'
import { once } from 'node:events'
import { connect as connectTls } from 'node:tls'
import { join } from 'node:path'
import { connect, type MqttClient } from 'mqtt'
import { afterEach, describe, expect, test } from 'vitest'
import { makeToken } from '../../../src/base/platform/identity/join-token.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { godwit, main, Program, root, run, readListeners, startGodwit, temporary } from '../../support/program.ts'

// `godwit start` as a process: signals, pipes and exit codes.

/** Arguments of `unshare` that make a program process 1, as in a container. */
const namespace = ['--pid', '--fork', '--kill-child']
const canMakeNamespaces = spawnSync('unshare', [...namespace, 'true']).status === 0

const clients = new Set<MqttClient>()
afterEach(async () => {
  await Promise.all([...clients].map((client) => client.endAsync(true)))
  clients.clear()
})

function client(port: number, protocolVersion: 3 | 4 | 5 = 5): MqttClient {
  const protocolId = protocolVersion === 3 ? 'MQIsdp' : 'MQTT'
  const mqtt = connect(`mqtt://127.0.0.1:${port}`, { protocolVersion, protocolId, reconnectPeriod: 0 })
  clients.add(mqtt)
  return mqtt
}

function eventOf(mqtt: MqttClient, event: 'connect' | 'close'): Promise<void> {
  return new Promise((resolve) => mqtt.once(event, () => resolve()))
}

/** A client that never closes its side of the connection, so that the broker must wait for it when it stops. */
async function connectHalfOpen(port: number): Promise<void> {
  const socket = createConnection({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {})
  socket.write(Buffer.from('101000044d51545405020000000003737475', 'hex'))
  await once(socket, 'data')
  socket.resume()
}

describe('the printed example commands work in a shell', () => {
  /** Runs the `sub` command, and repeats the `pub` command until `sub` prints the message. */
  async function pasted(program: Program, cwd: string): Promise<string> {
    const line = (verb: string): string => new RegExp(`^  (\\S.* ${verb} .*)$`, 'm').exec(program.out.text)![1]!
    const subscriber = new Program('sh', ['-c', line('sub')], { cwd, group: true })
    const shown = subscriber.out.until('demo/hello hi\n')
    let waiting = true
    shown.finally(() => (waiting = false)).catch(() => {})
    // `sub` does not print when it has subscribed.
    while (waiting)
      expect(await run('sh', ['-c', line('pub')], { cwd, group: true })).toMatchObject({ code: 0, err: '' })
    return shown
  }

  test('in the repository', { tags: ['full'] }, async () => {
    const { program, port } = await startGodwit()
    expect(program.out.text).toContain(`  node dist/main.js sub -p ${port} -t 'demo/#' -v\n`)
    expect(await pasted(program, root)).toMatch(/^demo\/hello hi\n/)
  })

  test('from another folder, with a space and a quote in the path', { tags: ['full'] }, async () => {
    const folder = temporary()
    const home = join(folder, `it's here`)
    cpSync(join(root, 'dist'), join(home, 'dist'), { recursive: true })
    symlinkSync(join(root, 'node_modules'), join(home, 'node_modules'))
    cpSync(join(root, 'package.json'), join(home, 'package.json'))
    const program = new Program(
      process.execPath,
      ['--preserve-symlinks', join(home, 'dist/main.js'), 'start', '--listen', 'tcp://127.0.0.1:0'],
      { cwd: folder },
    )
    await readListeners(program)
    expect(await pasted(program, folder)).toMatch(/^demo\/hello hi\n/)
  })

  test('over TLS', { tags: ['full'] }, async () => {
    const folder = temporary()
    const { cert, key } = await makeCertificates()
    writeFileSync(join(folder, 'cert.pem'), cert)
    writeFileSync(join(folder, 'key.pem'), key)
    const file = join(folder, 'godwit.yaml')
    writeFileSync(file, 'listeners: [{ url: "tls://127.0.0.1:0", tls: { cert: cert.pem, key: key.pem } }]\n')
    const { program } = await startGodwit(['--config', file])
    expect(await pasted(program, root)).toMatch(/^demo\/hello hi\n/)
  })
})

test('with port 0, start prints the port that the system chose', async () => {
  const { urls } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', 'ws://127.0.0.1:0'])
  expect(urls.map((url) => url.replace(/:[1-9]\d+/, ':PORT'))).toEqual([
    'tcp://127.0.0.1:PORT',
    'ws://127.0.0.1:PORT/mqtt',
  ])
  for (const url of urls) {
    const mqtt = connect(url, { reconnectPeriod: 0 })
    clients.add(mqtt)
    await eventOf(mqtt, 'connect')
  }
})

describe('termination signals', () => {
  for (const signal of ['SIGTERM', 'SIGINT'] as const)
    test(`${signal} disconnects all clients, MQTT 5 clients with a reason, and exits with 0`, async () => {
      const { program, port } = await startGodwit()
      const reasons: unknown[] = []
      const all = ([3, 4, 5] as const).map((version) => client(port, version))
      for (const mqtt of all) mqtt.on('disconnect', ({ reasonCode }) => reasons.push(reasonCode))
      await Promise.all(all.map((mqtt) => eventOf(mqtt, 'connect')))
      const closed = Promise.all(all.map((mqtt) => eventOf(mqtt, 'close')))
      program.signal(signal)
      await closed
      expect(await program.code).toBe(0)
      expect(reasons).toEqual([0x8b])
      expect(program.err.text).toMatch(/disconnecting the clients.*\n(.*\n)*.*"stopped"/)
    })

  test('a stopping broker that waits for a client accepts no new connection', async () => {
    const { program, port } = await startGodwit()
    const polite = client(port)
    await Promise.all([connectHalfOpen(port), eventOf(polite, 'connect')])
    const closed = eventOf(polite, 'close')
    program.signal('SIGTERM')
    await closed
    const late = createConnection({ port, host: '127.0.0.1' })
    await expect(once(late, 'connect')).rejects.toThrow(/ECONNREFUSED/)
    expect(await program.code).toBe(0)
  })

  test.skipIf(!canMakeNamespaces)(
    'SIGTERM ends a starting broker that is process 1 of a container',
    { tags: ['full'] },
    async () => {
      const silent = createServer().listen(0, '127.0.0.1')
      await once(silent, 'listening')
      const { port } = silent.address() as AddressInfo
      const join = [
        '--join',
        `127.0.0.1:${port}`,
        '--join-token',
        makeToken('', Buffer.alloc(32), Date.now() + 3_600_000),
      ]
      const args = ['--node', 'a', '--cluster-listen', '127.0.0.1:0', ...join]
      const program = new Program('unshare', [...namespace, process.execPath, main, 'start', ...args])
      // The broker now waits for an answer to its join request.
      const [socket] = (await once(silent, 'connection')) as [Socket]
      const children = readFileSync(`/proc/${program.pid}/task/${program.pid}/children`, 'utf8')
      process.kill(Number(children), 'SIGTERM')
      expect(await program.ended()).toEqual({ code: 143, out: '', err: '' })
      socket.destroy()
      silent.close()
    },
  )

  test('SIGTERM works when the pipe of the log is full', { tags: ['slow'] }, async () => {
    const pipe = join(temporary(), 'log')
    execFileSync('mkfifo', [pipe])
    const reader = openSync(pipe, constants.O_RDWR | constants.O_NONBLOCK)
    try {
      expect(() => {
        for (;;) writeSync(reader, Buffer.alloc(4096))
      }).toThrow('EAGAIN')
      const command = [process.execPath, main, 'start', '--listen', 'tcp://127.0.0.1:0']
      const program = new Program('sh', ['-c', 'exec "$@" 2>"$0"', pipe, ...command])
      await readListeners(program)
      program.signal('SIGTERM')
      expect(await program.code).toBe(0)
    } finally {
      closeSync(reader)
    }
  })

  test('a second signal ends the broker immediately, with an exit code other than 0', { tags: ['full'] }, async () => {
    const { program, port } = await startGodwit()
    await connectHalfOpen(port)
    program.signal('SIGTERM')
    program.signal('SIGINT')
    // The system may deliver the two signals in either order.
    expect([1, 130]).toContain(await program.code)
    expect(program.err.text).toContain('a second signal stops the broker immediately')
    expect(program.err.text).not.toContain('"stopped"')
  })
})

describe('SIGHUP', () => {
  test(
    'with an invalid configuration, the log names the position and the previous one remains in use',
    { tags: ['slow'] },
    async () => {
      const file = join(temporary(), 'godwit.yaml')
      const listeners = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\n`
      writeFileSync(file, `${listeners}logLevel: info\n`)
      const { program, port } = await startGodwit(['--config', file])
      const before = client(port)
      await eventOf(before, 'connect')
      for (const [text, where] of [
        ['limits: { packetBites: 1 }\n', `godwit.yaml:2:11: limits.packetBites: unknown key`],
        ['logLevel: [\n', 'godwit.yaml:3:1: '],
      ] as const) {
        writeFileSync(file, listeners + text)
        program.signal('SIGHUP')
        expect(await program.err.until(where)).toContain('the previous one remains in use')
      }
      writeFileSync(file, `${listeners}logLevel: warn\n`)
      // The new log level hides the message about the reload, so wait for a later warning.
      program.signal('SIGHUP')
      const faulty = createConnection({ port, host: '127.0.0.1' })
      faulty.end('GET / HTTP/1.1\r\n\r\n')
      await program.err.until('received HTTP on a tcp:// listener')
      const after = client(port)
      await eventOf(after, 'connect')
      expect(before.connected).toBe(true)
    },
  )

  test('reloads certificates that have changed on disk', { tags: ['slow'] }, async () => {
    const folder = temporary()
    const write = async (name: string): Promise<string> => {
      const { cert, key } = await makeCertificates(name)
      writeFileSync(join(folder, 'cert.pem'), cert)
      writeFileSync(join(folder, 'key.pem'), key)
      return cert
    }
    const file = join(folder, 'godwit.yaml')
    writeFileSync(file, 'listeners: [{ url: "tls://127.0.0.1:0", tls: { cert: cert.pem, key: key.pem } }]\n')
    const subject = async (port: number, ca: string): Promise<unknown> => {
      const socket = connectTls({ port, host: '127.0.0.1', ca })
      await once(socket, 'secureConnect')
      const { CN } = socket.getPeerCertificate().subject
      socket.destroy()
      return CN
    }
    const first = await write('first')
    const { program, port } = await startGodwit(['--config', file])
    expect(await subject(port, first)).toBe('first')
    const second = await write('second')
    program.signal('SIGHUP')
    await program.err.until('was reloaded')
    expect(await subject(port, second)).toBe('second')
  })
})

describe('start fails', () => {
  test('with 1 when the port is in use, and suggests a command with another port', async () => {
    const other = createServer().listen(0, '127.0.0.1')
    await once(other, 'listening')
    const { port } = other.address() as AddressInfo
    const url = `tcp://127.0.0.1:${port}`
    const { code, out, err } = await godwit(['start', '--listen', url]).ended()
    other.close()
    expect([code, out]).toEqual([1, ''])
    expect(err).toBe(
      `error: cannot listen on ${url}: another process is using this port. Stop it, or choose another port: ` +
        `node dist/main.js start --listen tcp://127.0.0.1:${port + 1}\n`,
    )
  })

  for (const [name, args, env, message] of [
    [
      'an invalid flag',
      ['--log-level', 'loud'],
      {},
      '--log-level: must be debug, info, warn, error, silent, not "loud"',
    ],
    [
      'an invalid variable',
      [],
      { GODWIT_LIMITS_PACKET_BYTES: 'x' },
      'GODWIT_LIMITS_PACKET_BYTES: must be a number of bytes or a size',
    ],
    ['a public address without authentication', ['--listen', 'tcp://0.0.0.0:0'], {}, 'is open to other machines'],
    ['a missing configuration file', ['--config', '/nowhere/godwit.yaml'], {}, 'cannot read /nowhere/godwit.yaml'],
  ] as const)
    test(`with 3 for ${name}`, { tags: ['full'] }, async () => {
      const { code, out, err } = await godwit(['start', '--listen', 'tcp://127.0.0.1:0', ...args], { env }).ended()
      expect([code, out]).toEqual([3, ''])
      expect(err).toContain(message)
      expect(err).toMatch(/error: a problem in the configuration\n$/)
    })

  test('with 3 for errors in the configuration file, and prints their lines and columns', async () => {
    const file = join(temporary(), 'godwit.yaml')
    writeFileSync(file, '# mine\nlistners: []\nlogLevel: loud\n')
    const { code, err } = await godwit(['start', '--config', file]).ended()
    expect(code).toBe(3)
    expect(err).toBe(
      `${file}:2:1: listners: unknown key, did you mean "listeners"?\n` +
        `${file}:3:11: logLevel: must be debug, info, warn, error, silent, not "loud"\n` +
        'error: 2 problems in the configuration\n',
    )
  })

  test('with 2 for an unknown command', async () => {
    expect(await godwit(['strat']).ended()).toMatchObject({ code: 2, out: '' })
  })
})

test('npm start passes its arguments to the broker, and Ctrl-C stops both', async () => {
  const folder = temporary()
  const { scripts, ...rest } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    scripts: Record<string, string>
  }
  // Without this, `npm start` would rebuild `dist` while other tests use it.
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ ...rest, scripts: { ...scripts, build: 'true' } }))
  for (const name of ['dist', 'node_modules']) symlinkSync(join(root, name), join(folder, name))
  const program = new Program('npm', ['start', '--', '--listen', 'ws://127.0.0.1:0/other'], {
    cwd: folder,
    group: true,
  })
  const { urls } = await readListeners(program)
  expect(urls).toEqual([expect.stringMatching(/^ws:\/\/127\.0\.0\.1:\d{2,}\/other$/)])
  program.signal('SIGINT')
  await program.code
  expect(program.err.text).toContain('"stopped"')
})

test('sub exits when the reader of its output closes the pipe', { tags: ['full'] }, async () => {
  const { port } = await startGodwit()
  for (const topic of ['a', 'b', 'c'])
    expect((await godwit(['pub', '-p', String(port), '-t', topic, '-m', 'x', '-r']).ended()).code).toBe(0)
  const line = `'${process.execPath}' '${main}' sub -p ${port} -t '#' -v | head -n 1`
  const reader = new Program('sh', ['-c', line], { group: true })
  // `sub` notices the closed pipe when it prints the next message.
  await reader.out.until('a x\n')
  let waiting = true
  const ended = reader.code.finally(() => (waiting = false))
  while (waiting) await godwit(['pub', '-p', String(port), '-t', 'd', '-m', 'x']).ended()
  expect([await ended, reader.out.text]).toEqual([0, 'a x\n'])
})
