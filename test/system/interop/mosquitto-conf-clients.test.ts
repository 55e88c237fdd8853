// @run first
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync, type IClientOptions } from 'mqtt'
import { describe, expect, test } from 'vitest'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Authority, type IssuedCertificate } from '../../support/authority.ts'
import { freePort, main, Program } from '../../support/program.ts'

// The same mosquitto.conf serves the same clients in Mosquitto and in both socket engines.

/** Starts a broker with one listener for each entry. @returns their ports */
async function start(broker: string, files: AuthFiles, listeners: readonly string[]): Promise<number[]> {
  const ports = new Set<number>()
  while (ports.size < listeners.length) ports.add(await freePort())
  const blocks = [...ports].map((port, at) => `listener ${port} 127.0.0.1\n${listeners[at]}\n`)
  const conf = files.write(`${broker}.conf`, `user root\nallow_anonymous true\n${blocks.join('')}`)
  const env = { GODWIT_SOCKET_ENGINE: broker }
  if (broker === 'mosquitto') await new Program('mosquitto', ['-c', conf]).err.until('running')
  else await new Program(process.execPath, [main, 'start', '-c', conf], { env }).out.until(`:${[...ports].at(-1)}`)
  return [...ports]
}

async function isServed(port: number, options: IClientOptions & { ciphers?: string }, scheme = 'mqtts') {
  const given = { rejectUnauthorized: false, reconnectPeriod: 0, ...options }
  const client = await connectAsync(`${scheme}://127.0.0.1:${port}`, given, false).catch(() => undefined)
  await client?.endAsync()
  return client !== undefined
}

describe.each(['mosquitto', 'auto', 'node'])('%s', (broker) => {
  test("crlfile is checked against the client's own certificate", async () => {
    const files = new AuthFiles()
    const root = await Authority.make('root')
    const [issuing, second] = [await Authority.make('issuing', root), await Authority.make('second', root)]
    const [server, good, revoked] = [await root.issue('CN=s'), await issuing.issue('CN=a'), await issuing.issue('CN=b')]
    const devices = [good, revoked, await second.issue('CN=c'), await (await Authority.make('issuing')).issue('CN=d')]
    const lists = [
      [await issuing.revoke([revoked])],
      [await root.revoke([]), await issuing.revoke([revoked]), await second.revoke([])],
      [await issuing.revoke([], Date.now() - 1000), await second.revoke([])],
      [await root.revoke([])],
      // The same name with another key.
      [await (await Authority.make('issuing')).revoke([])],
    ]
    const write = (name: string, parts: readonly { pem: string }[]): string =>
      files.write(name, parts.map(({ pem }) => `${pem}\n`).join(''))
    const common = `certfile ${write('cert', [server.cert])}\nkeyfile ${write('key', [server.key])}
      cafile ${write('ca', [issuing.cert, second.cert, root.cert])}\nrequire_certificate true\n`
    const listeners = lists.map((list, at) => `${common}crlfile ${write(`crl${at}`, list)}`)
    // Debian's libwebsockets does not get the lists.
    const webSockets = broker === 'mosquitto' ? [] : [`${listeners[0]}\nprotocol websockets`]
    const ports = await start(broker, files, [...listeners, ...webSockets])
    const served = ports.map(async (port, at) => {
      const one = ({ cert, key }: IssuedCertificate) => {
        const tls = { cert: cert.pem, key: key.pem, rejectUnauthorized: false }
        return isServed(port, { ...tls, wsOptions: tls }, at < lists.length ? 'mqtts' : 'wss')
      }
      return (await Promise.all(devices.map(one))).map(Number).join('')
    })
    const expected = ['1000', '1010', '0010', '0000', '0000', ...webSockets.map(() => '1000')]
    expect(await Promise.all(served)).toEqual(expected)
  })

  test('cipher suites of TLS 1.2', async () => {
    const files = new AuthFiles()
    const [cert, key] = [join(files.folder, 'cert'), join(files.folder, 'key')]
    const request = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=s', '-out', cert, '-keyout', key]
    execFileSync('openssl', request, { stdio: 'ignore' })
    // Some builds of the system's OpenSSL have no DHE.
    const last = broker === 'mosquitto' ? 'ECDHE-RSA-AES256-SHA' : 'DHE-RSA-AES256-GCM-SHA384'
    const suites = ['ECDHE-RSA-AES128-GCM-SHA256', 'ECDHE-RSA-AES128-SHA', 'AES128-SHA256', last]
    const lines = ['', `ciphers ${last}`, `ciphers TLS_AES_128_GCM_SHA256:${suites[2]}`, 'ciphers HIGH:!kRSA']
    const listeners = lines.map((line) => `certfile ${cert}\nkeyfile ${key}\n${line}`)
    const served = (await start(broker, files, listeners)).map(async (port) => {
      const one = (ciphers: string) => isServed(port, { ciphers, ...({ maxVersion: 'TLSv1.2' } as object) })
      return (await Promise.all(suites.map(one))).map(Number).join('')
    })
    expect(await Promise.all(served)).toEqual(['1111', '0001', '0010', '1101'])
  })

  test('message_size_limit counts only the payload, and its client stays connected', async () => {
    const [port] = (await start(broker, new AuthFiles(), ['message_size_limit 100'])) as [number]
    const url = `mqtt://127.0.0.1:${port}`
    const reader = await connectAsync(url)
    const sizes: number[] = []
    reader.on('message', (_, payload) => sizes.push(payload.length))
    await reader.subscribeAsync('#')
    for (const [protocolVersion, qos] of [
      [4, 0],
      [5, 0],
      [5, 1],
      [5, 2],
    ] as const) {
      const writer = await connectAsync(url, { protocolVersion, reconnectPeriod: 0 })
      // Mosquitto 2.0 answers with a code that the standard does not have for PUBACK, at which mqtt.js ends the connection.
      const sent = broker === 'mosquitto' ? 0 : qos
      const isRefused = await writer.publishAsync('t', Buffer.alloc(101), { qos: sent }).then(
        () => false,
        () => true,
      )
      expect(isRefused).toBe(sent > 0)
      const arrived = new Promise((done) => reader.once('message', done))
      await writer.publishAsync('t'.repeat(500), Buffer.alloc(100), { qos })
      await arrived
      await writer.endAsync()
    }
    await reader.endAsync()
    expect(sizes).toEqual([100, 100, 100, 100])
    const withWill = (bytes: number) => isServed(port, { will: { topic: 'w', payload: Buffer.alloc(bytes) } }, 'mqtt')
    expect([await withWill(100), await withWill(101)]).toEqual([true, false])
  })
})

test.each([
  ['message_size_limit 100', /message_size_limit.*closes the connection of an MQTT 3.x client/],
  ['tls_version tlsv1.1', /tls_version.*clients need TLS 1.2/],
  [
    'ciphers_tls1.3 TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_CCM_SHA256',
    /CCM/,
  ],
  [
    'connection up\naddress 127.0.0.1:1\ntopic #\nbridge_cafile @cert\nbridge_certfile @cert\nbridge_keyfile @key',
    /valid/,
  ],
])('config check accepts %j and names what differs', async (line, expected) => {
  const files = new AuthFiles()
  const { cert, key } = await (await Authority.make('root')).issue('CN=s')
  files.write('cert', cert.pem)
  chmodSync(files.write('key', key.pem), 0o644)
  const text = `listener 8883 127.0.0.1\nallow_anonymous true\ncertfile @cert\nkeyfile @key\n${line}\n`
  const conf = files.write('mosquitto.conf', text.replaceAll('@', `${files.folder}/`))
  const { code, out, err } = await godwit(['config', 'check', conf])
  expect([code, out + err]).toEqual([0, expect.stringMatching(expected)])
})
