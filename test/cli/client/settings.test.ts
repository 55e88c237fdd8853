import { createServer, Socket } from 'node:net'
import { join } from 'node:path'
import { writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { WebSocketServer, createWebSocketStream } from 'ws'
import { serveWithAedes } from '../../support/aedes.ts'
import { temporary } from '../../support/program.ts'
import { listen, startAedes } from '../brokers.ts'
import { Godwit, godwit } from '../godwit.ts'
import { startSocksProxy } from '../socks.ts'

// Connections by TCP, WebSocket, proxies and local addresses.

const message = ['-V', '311', '-t', 'a', '-m', 'x', '-q', '1']
const ok = { code: 0, out: '', err: '' }

describe('--unix', () => {
  test('connects to a Unix domain socket', async () => {
    const { aedes, published } = await startAedes()
    const path = join(temporary(), 'socket')
    const server = createServer((socket) => serveWithAedes(aedes, socket)).listen(path)
    onTestFinished(() => void server.close())
    await once(server, 'listening')
    expect(await godwit(['pub', '--unix', path, ...message])).toEqual(ok)
    expect(published).toHaveLength(1)
  })

  test('names a socket that is not there', async () => {
    const path = join(temporary(), 'none')
    const err = `error: cannot connect to unix:${path}: there is no such socket\n`
    expect(await godwit(['pub', '--unix', path, ...message])).toEqual({ code: 1, out: '', err })
  })
})

describe('--proxy', () => {
  test('the proxy resolves the host name', async () => {
    const { port, published } = await startAedes()
    const proxy = await startSocksProxy()
    const url = `socks5h://127.0.0.1:${proxy.port}`
    expect(await godwit(['pub', '--proxy', url, '-h', 'broker.example', '-p', String(port), ...message])).toEqual(ok)
    expect(published).toHaveLength(1)
    expect(proxy.requests).toEqual([`broker.example:${port}`])
  })

  test('with a user name and a password', async () => {
    const { port } = await startAedes()
    const proxy = await startSocksProxy('me@x:a:b')
    const to = ['-h', 'broker.example', '-p', String(port), ...message]
    expect(await godwit(['pub', '--proxy', `socks5h://me%40x:a%3Ab@127.0.0.1:${proxy.port}`, ...to])).toEqual(ok)
    expect(proxy.requests).toEqual([`me@x:a:b@broker.example:${port}`])
    for (const login of ['', 'me:wrong@']) {
      const { code, err } = await godwit(['pub', '--proxy', `socks5h://${login}127.0.0.1:${proxy.port}`, ...to])
      expect([code, err]).toEqual([
        1,
        expect.stringMatching(
          /^error: cannot connect to mqtt:\/\/broker\.example:\d+: the proxy 127\.0\.0\.1:\d+: .+\n$/,
        ),
      ])
    }
  })

  test('a large message, and a WebSocket', async () => {
    const { aedes, published } = await startAedes()
    const server = new WebSocketServer({ noServer: true })
    server.on('connection', (socket) => serveWithAedes(aedes, createWebSocketStream(socket)))
    const { createServer: createHttpServer } = await import('node:http')
    const http = createHttpServer().on('upgrade', (request, socket, head) => {
      server.handleUpgrade(request, socket, head, (webSocket) => server.emit('connection', webSocket, request))
    })
    const port = await listen(http)
    const proxy = await startSocksProxy()
    const payload = Buffer.alloc(3_000_000, 'x')
    const to = ['--proxy', `socks5h://127.0.0.1:${proxy.port}`, '-h', 'b.example', '-p', String(port), '--ws']
    expect(await godwit(['pub', ...to, '-t', 'a', '-s', '-q', '1'], { input: payload })).toEqual(ok)
    expect(published[0]!.payload.equals(payload)).toBe(true)
  })

  test('a proxy that is not there, or cannot reach the broker', async () => {
    const server = createServer()
    const closed = await listen(server)
    await new Promise((resolve) => server.close(resolve))
    const proxy = await startSocksProxy()
    for (const [port, why] of [
      [closed, 'connection refused'],
      [proxy.port, 'Socks5 proxy rejected connection - ConnectionRefused'],
    ] as const) {
      const to = ['--proxy', `socks5h://127.0.0.1:${port}`, '-h', 'b.example', '-p', String(closed)]
      const err = `error: cannot connect to mqtt://b.example:${closed}: the proxy 127.0.0.1:${port}: ${why}\n`
      expect(await godwit(['pub', ...to, ...message])).toEqual({ code: 1, out: '', err })
    }
  })

  test('Ctrl-C while the proxy does not answer', async () => {
    let accepted = (): void => {}
    const asked = new Promise<void>((resolve) => (accepted = resolve))
    const port = await listen(createServer((socket) => void socket.once('data', () => accepted())))
    const command = new Godwit(['pub', '--proxy', `socks5h://127.0.0.1:${port}`, '-h', 'b.example', ...message])
    await asked
    command.signal('SIGINT')
    expect([await command.code, command.err.text]).toEqual([130, ''])
  })
})

test('-A chooses the local address', async () => {
  const from: (string | undefined)[] = []
  const { port } = await startAedes({}, (handle) =>
    createServer((socket) => {
      from.push(socket.remoteAddress)
      handle(socket)
    }),
  )
  expect(await godwit(['pub', '-p', String(port), '-A', '127.0.0.2', ...message])).toEqual(ok)
  expect(from).toEqual(['127.0.0.2'])
})

for (const flags of [[], ['--nodelay']])
  test(`Nagle's algorithm with ${flags.join() || 'no flag'}`, async () => {
    const { port } = await startAedes()
    const options = vi.spyOn(Socket.prototype, 'connect')
    onTestFinished(() => options.mockRestore())
    expect(await godwit(['pub', '-p', String(port), ...flags, ...message])).toEqual(ok)
    expect(JSON.stringify(options.mock.calls[0])).toContain(`"noDelay":${flags.length > 0}`)
  })

test('-o reads options from a file, and the command line overrides them', async () => {
  const { port, published } = await startAedes()
  const file = join(temporary(), 'options')
  writeFileSync(file, `# broker\r\n\r\n-p ${port}\r\n-t from/file\r\n-m two  words\r\n  -r\r\n-q 0\r\n`)
  expect(await godwit(['pub', '-q', '1', '-o', file])).toEqual(ok)
  expect(await godwit(['pub', '-o', file, '-t', 'b', '-q', '1'])).toEqual(ok)
  const payload = Buffer.from('two  words')
  expect(published).toEqual([
    { topic: 'from/file', payload, qos: 1, retain: true },
    { topic: 'b', payload, qos: 1, retain: true },
  ])
  // Here the word is a value, not a flag.
  expect(await godwit(['pub', '-p', String(port), '-t', 'a', '-m', '-o', '-q', '1'])).toEqual(ok)
  const { code, err } = await godwit(['pub', '-o', '/nowhere'])
  expect([code, err]).toEqual([1, 'error: cannot read /nowhere: no such file\n'])
})

describe('flags of Mosquitto that are not supported name an alternative', () => {
  for (const [args, wanted] of [
    [['--psk', '12ab', '--psk-identity', 'me'], /^error: --psk: .* not supported: use --cert FILE --key FILE, or -u /],
    [['--tls-engine', 'tpm2'], /^error: --tls-engine: .* not supported: use a key in a file, --key FILE/],
    [['--keyform', 'engine'], /^error: --keyform: .* not supported: use a key in a file/],
    [['-S'], /^error: -S: SRV lookups are not supported: specify the broker with -h HOST -p PORT/],
    [['--mptcp'], /^error: --mptcp: .* not supported: omit this option/],
    [['--version'], /^error: --version: .* not supported .*: use "godwit version"/],
  ] as const)
    test(args.join(' '), async () => {
      for (const command of ['pub', 'sub', 'rr']) {
        const { code, out, err } = await godwit([command, ...args])
        expect([code, out, err]).toEqual([2, '', expect.stringMatching(wanted)])
      }
    })
})

describe('flags that do not fit together end with 2', () => {
  for (const [args, wanted] of [
    [['--unix', 'x', '-h', 'y'], `option '--unix <path>' cannot be used with option '-h, --host <host>'`],
    [['--unix', 'x', '--cafile', 'y'], '--cafile cannot be used with --unix, which does not use TLS'],
    [
      ['--ciphers', 'x'],
      '--ciphers needs TLS: enable it with --cafile, --capath, --tls-use-os-certs or -L mqtts://HOST',
    ],
    [
      ['--proxy', 'http://h'],
      `option '--proxy <url>' argument 'http://h' is invalid. Use the form socks5h://127.0.0.1:1080 or socks5h://user:password@host:1080.`,
    ],
    [
      ['-A', 'eth0'],
      `option '-A, --bind-address <address>' argument 'eth0' is invalid. It must be an IP address of this machine.`,
    ],
    [['-V', '311', '-x', '9'], '-x needs -V mqttv5'],
  ] as const)
    test(args.join(' '), async () => {
      expect(await godwit(['pub', ...message, ...args])).toEqual({ code: 2, out: '', err: `error: ${wanted}\n` })
    })
})
