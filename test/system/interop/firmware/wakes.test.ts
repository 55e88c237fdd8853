import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { connectAsync } from 'mqtt'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { run, startGodwit, temporary } from '../../../support/program.ts'
import { certificateFiles } from '../kit.ts'

// Libraries that depend on the boundaries of TLS records and WebSocket frames wake to a backlog.

const sources = fileURLToPath(new URL('.', import.meta.url))
const builds = {
  mbedtls: ['device.c', 'mbedtls.c', '-lmbedtls', '-lmbedx509', '-lmbedcrypto'],
  wolfssl: ['device.c', 'wolfssl.c', '-lwolfssl'],
  bearssl: ['device.c', 'bearssl.c', '-I/usr/include/bearssl', '-lbearssl'],
  paho: ['paho.c', '-lpaho-mqtt3cs'],
}
const stacks = [
  ['mbedtls', '1.2', 'id'],
  ['mbedtls', '1.2', 'ticket'],
  ['wolfssl', '1.2', 'id'],
  ['wolfssl', '1.2', 'ticket'],
  ['wolfssl', '1.3', 'ticket'],
  ['bearssl', '1.2', 'id'],
] as const
/** More than two windows of messages in flight. */
const backlog = Array.from({ length: 50 }, (_, at) => `${at} ${'x'.repeat(at * 6)}.`)
/** Enough wakes to reach each I/O thread. */
const handshakes = ['full', 'resumed', 'resumed', 'resumed', 'resumed']

let programs: string
beforeAll(() => {
  programs = mkdtempSync(join(tmpdir(), 'godwit-firmware-'))
  for (const [name, args] of Object.entries(builds))
    execFileSync('cc', ['-Wall', '-o', join(programs, name), ...args], { cwd: sources })
})
afterAll(() => rmSync(programs, { recursive: true }))

async function startListeners(env: Record<string, string>) {
  const folder = temporary()
  const { cert, key } = await certificateFiles(folder)
  const listeners = [
    { url: 'tcp://127.0.0.1:0' },
    { url: 'tls://127.0.0.1:0', tls: { cert, key } },
    { url: 'ws://127.0.0.1:0' },
    { url: 'wss://127.0.0.1:0', tls: { cert, key } },
  ]
  const file = join(folder, 'godwit.yaml')
  writeFileSync(file, JSON.stringify({ listeners }))
  const { urls, port } = await startGodwit(['--config', file], { env })
  expect(urls).toHaveLength(listeners.length)
  return { urls, port, cert }
}

/** Gives the client `sleeper` a new session that holds the backlog. */
async function queueBacklog(port: number): Promise<void> {
  const url = `mqtt://127.0.0.1:${port}`
  const properties = { sessionExpiryInterval: 3600 }
  const sleeper = await connectAsync(url, { clientId: 'sleeper', protocolVersion: 5, properties })
  await sleeper.subscribeAsync('set', { qos: 1 })
  await sleeper.endAsync()
  const backend = await connectAsync(url)
  await Promise.all(backlog.map((payload) => backend.publishAsync('set', payload, { qos: 1 })))
  await backend.endAsync()
}

async function expectLines(command: string, args: readonly string[], expected: readonly unknown[]): Promise<void> {
  const { code, out, err } = await run(command, args)
  const lines = out.trim().split('\n')
  expect.soft({ code, err, lines }, [command, ...args].join(' ')).toEqual({ code: 0, err: '', lines: expected })
}

test('mbedTLS and mosquitto_pub log in with a pre-shared key, which takes fewer bytes', async () => {
  const folder = temporary()
  const { cert, key } = await certificateFiles(folder)
  const der = join(folder, 'cert.der')
  writeFileSync(der, new X509Certificate(readFileSync(cert)).raw)
  const secret = 'sixteen bytes ..'
  const hex = Buffer.from(secret).toString('hex')
  writeFileSync(join(folder, 'keys'), `meter:${hex}\n`)
  const [url, psk] = ['tls://127.0.0.1:0', { file: 'keys' }]
  const listeners = [
    { url, tls: { cert, key }, allowAnonymous: true },
    { url, tls: { psk } },
    { url, tls: { cert, key, psk } },
    { url, tls: { psk, ciphers: 'kPSK+CHACHA20:kPSK+AES' } },
  ]
  const file = join(folder, 'godwit.yaml')
  writeFileSync(file, JSON.stringify({ listeners, auth: { psk: true, sameClientId: 'takeover' } }))
  const [withCertificate, ...withKeys] = (await startGodwit(['--config', file])).urls.map((one) => new URL(one).port)
  const firstWakeBytes = async (port: string, ...psk: string[]): Promise<number> => {
    const { code, out, err } = await run(join(programs, 'mbedtls'), [port, der, '1.2', 'ticket', '0', '2', ...psk])
    expect({ code, err }).toEqual({ code: 0, err: '' })
    return Number(/^full handshake, (\d+) bytes/.exec(out)![1])
  }
  const bytes = [await firstWakeBytes(withCertificate!)]
  for (const port of withKeys) {
    bytes.push(await firstWakeBytes(port, 'meter', secret))
    const flags = `-h 127.0.0.1 -p ${port} --psk ${hex} --psk-identity meter -q 1 -t state -m awake`
    expect(await run('mosquitto_pub', flags.split(' '))).toMatchObject({ code: 0, err: '' })
  }
  expect(Math.max(...bytes.slice(1))).toBeLessThan(bytes[0]! * 0.75)
})

describe.each([
  ['auto', '0'],
  ['node', '0'],
  ['auto', '2'],
])('socket engine %s with %s I/O threads', (engine, threads) => {
  const env = { GODWIT_SOCKET_ENGINE: engine, GODWIT_THREADS: threads }
  const count = String(backlog.length)

  test('each TLS stack gets one packet in each record, and resumes its session', async () => {
    const { urls, port, cert } = await startListeners(env)
    const der = join(temporary(), 'cert.der')
    writeFileSync(der, new X509Certificate(readFileSync(cert)).raw)
    const allWakes = handshakes.map((kind): unknown => expect.stringContaining(`${kind} handshake`))
    for (const [stack, version, resumption] of stacks) {
      // With the sockets of Node.js, wolfSSL fails its second resumption of TLS 1.3: see docs/reference/compatibility.md.
      const wakes = engine === 'node' && version === '1.3' ? allWakes.slice(0, 2) : allWakes
      await queueBacklog(port)
      const args = [new URL(urls[1]!).port, der, version, resumption, count, String(wakes.length)]
      await expectLines(join(programs, stack), args, [...backlog, ...wakes])
    }
  })

  test('Paho for C, and Paho for Python in an event loop, get a backlog over each transport', async () => {
    const { urls, port, cert } = await startListeners(env)
    for (const url of urls) {
      await queueBacklog(port)
      await expectLines(join(programs, 'paho'), [url.replace('tls:', 'ssl:'), cert, count], backlog)
      await queueBacklog(port)
      await expectLines('/usr/bin/python3', [join(sources, 'paho_event_loop.py'), url, cert, count], backlog)
    }
  })
})
