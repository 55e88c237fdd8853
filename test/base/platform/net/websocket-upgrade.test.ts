import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import { describe, expect, test } from 'vitest'
import { WebSocket } from 'ws'
import { isOrigin, isOriginAllowed } from '../../../../src/node/config/origins.ts'
import { startBroker } from '../../../support/broker.ts'
import { connectBytes, dialed, frame, gone, greeted } from './kit.ts'

describe('abuse 26: WebSocket', () => {
  for (const [origins, host, origin, requested, welcome] of [
    // On a loopback address: only pages of this machine.
    [undefined, '127.0.0.1', 'http://localhost:3000', 'localhost:8083', true],
    [undefined, '127.0.0.1', 'http://127.0.0.1:8083', '127.0.0.1:8083', true],
    [undefined, '::1', 'https://[::1]', '[::1]:1', true],
    [undefined, '127.0.0.1', 'http://evil.example', '127.0.0.1:8083', false],
    // Another host name may resolve to this address (DNS rebinding).
    [undefined, '127.0.0.1', 'http://evil.example:8083', 'evil.example:8083', false],
    [undefined, 'localhost', 'http://localhost.evil.example', 'localhost', false],
    // On other addresses: pages of the requested host, on any port.
    [undefined, '0.0.0.0', 'https://mqtt.example', 'mqtt.example', true],
    [undefined, '0.0.0.0', 'https://mqtt.example', 'MQTT.example:8083', true],
    [undefined, '::', 'http://[2001:db8::1]', '[2001:db8::1]:8083', true],
    [undefined, '0.0.0.0', 'https://app.example', 'mqtt.example', false],
    [undefined, '0.0.0.0', 'https://mqtt.example.evil', 'mqtt.example', false],
    [undefined, '0.0.0.0', 'https://mqtt.example', undefined, false],
    [undefined, '0.0.0.0', 'null', 'mqtt.example', false],
    [undefined, '0.0.0.0', 'null', undefined, false],
    [undefined, '0.0.0.0', 'file://', undefined, false],
    [undefined, '0.0.0.0', '', undefined, false],
    [undefined, '0.0.0.0', 'https://a, https://mqtt.example', 'mqtt.example', false],
    // With a list, only its entries are allowed.
    [['https://app.example'], '0.0.0.0', 'https://app.example', 'mqtt.example', true],
    [['https://app.example'], '0.0.0.0', 'https://mqtt.example', 'mqtt.example', false],
    [['https://app.example'], '127.0.0.1', 'http://localhost', 'localhost', false],
    [['https://app.example'], '0.0.0.0', 'http://app.example', 'mqtt.example', false],
    [['https://app.example'], '0.0.0.0', 'https://app.example:444', 'mqtt.example', false],
    [['https://app.example'], '0.0.0.0', 'null', 'mqtt.example', false],
    // Both sides are normalized. Paho 1.6 writes the default port.
    [['https://app.example'], '0.0.0.0', 'https://app.example:443', 'mqtt.example', true],
    [['http://app.example'], '0.0.0.0', 'HTTP://App.Example:80', 'mqtt.example', true],
    [['https://App.example:443/'], '0.0.0.0', 'https://app.example', 'mqtt.example', true],
    [['https://bücher.example'], '0.0.0.0', 'https://xn--bcher-kva.example', 'mqtt.example', true],
    [['https://[2001:db8:0::1]'], '0.0.0.0', 'https://[2001:db8::1]:443', 'mqtt.example', true],
    [['https://app.example'], '0.0.0.0', 'https://app.example:80', 'mqtt.example', false],
    [['https://app.example'], '0.0.0.0', 'https://other.example@app.example', 'mqtt.example', false],
    [['https://app.example'], '0.0.0.0', 'https://app.example/, https://other.example', 'mqtt.example', false],
    // App schemes are distinct from each other, and from the origin null.
    [['capacitor://localhost'], '0.0.0.0', 'capacitor://localhost', 'mqtt.example', true],
    [['capacitor://localhost'], '0.0.0.0', 'capacitor://LocalHost', 'mqtt.example', true],
    [['file://'], '0.0.0.0', 'file://', 'mqtt.example', true],
    [['capacitor://localhost'], '0.0.0.0', 'capacitor://other', 'mqtt.example', false],
    [['capacitor://localhost'], '0.0.0.0', 'ionic://localhost', 'mqtt.example', false],
    [['capacitor://localhost'], '0.0.0.0', 'null', 'mqtt.example', false],
    [['null'], '0.0.0.0', 'capacitor://localhost', 'mqtt.example', false],
    [['null'], '0.0.0.0', 'null', 'mqtt.example', true],
    [[], '0.0.0.0', 'https://mqtt.example', 'mqtt.example', false],
    [['*'], '0.0.0.0', 'https://evil.example', 'mqtt.example', true],
  ] as const)
    test(`${origins ? `with ${origins.join() || 'nobody'} listed` : 'without a list'} at ${host}, called ${requested}: ${origin} is ${welcome ? 'welcome' : 'refused'}`, () =>
      expect(isOriginAllowed({ host, ...(origins && { origins }) }, origin, requested)).toBe(welcome))

  test('parses origins', () => {
    for (const good of [
      '*',
      'null',
      'https://a.example',
      'http://localhost:3000',
      'https://[::1]:1',
      'https://A.example:443/',
      'capacitor://localhost',
    ])
      expect([good, isOrigin(good)]).toEqual([good, true])
    for (const bad of [
      '',
      'a.example',
      'localhost:3000',
      'https://',
      'https://a.example/x',
      'https://u@a.example',
      'https://a.example?x',
    ])
      expect([bad, isOrigin(bad)]).toEqual([bad, false])
  })

  test('refuses an invalid or repeated Origin header, and accepts requests without one', async () => {
    const broker = await startBroker({ listener: { origins: ['https://app.example'] } })
    for (const origin of ['https://evil.example', 'null', '', 'https://app.example, https://app.example'])
      expect(await greeted(broker, 'ws', { headers: { origin } })).toBeUndefined()
    ;(await greeted(broker, 'ws', { headers: { origin: 'https://app.example' } }))!()
    ;(await greeted(broker, 'ws'))!()
    const socket = new WebSocket(broker.ws, 'mqtt', { origin: 'https://evil.example' }).on('error', () => {})
    const [, response] = (await once(socket, 'unexpected-response')) as [unknown, IncomingMessage]
    expect(response.statusCode).toBe(403)
    socket.terminate()
    expect(broker.node.broker.connections).toBeLessThanOrEqual(2)
    const origins = ['https://evil.example']
    await broker.reload(undefined, { listeners: broker.config.listeners.map((one) => ({ ...one, origins })) })
    ;(await greeted(broker, 'ws', { headers: { origin: 'https://evil.example' } }))!()
    expect(await greeted(broker, 'ws', { headers: { origin: 'https://app.example' } })).toBeUndefined()
  })

  test('accepts any path, unless one is configured; a reload changes this', async () => {
    const broker = await startBroker({ listener: { anyPath: true } })
    const statusAt = async (path: string): Promise<number | undefined> => {
      const socket = new WebSocket(new URL(path, broker.ws), 'mqtt').on('error', () => {})
      const [response] = (await Promise.race([
        once(socket, 'upgrade'),
        once(socket, 'unexpected-response').then(([, refused]: unknown[]) => [refused]),
      ])) as [IncomingMessage]
      socket.terminate()
      return response.statusCode
    }
    for (const path of ['/', '/mqtt', '/ws?token=1']) expect([path, await statusAt(path)]).toEqual([path, 101])
    const listeners = broker.config.listeners.map(({ anyPath: _, ...one }) => one)
    await broker.reload(undefined, { listeners })
    for (const [path, status] of [
      ['/', 404],
      ['/mqtt?token=1', 101],
    ] as const)
      expect([path, await statusAt(path)]).toEqual([path, status])
  })

  for (const [name, count, size] of [
    ['2,000 headers', 2000, 1],
    ['a header too many', 101, 1],
    ['headers of 16 KiB', 20, 1000],
  ] as const)
    test(`${name}: 431`, async () => {
      const broker = await startBroker()
      const headers = Object.fromEntries(Array.from({ length: count }, (_, at) => [`x${at}`, 'y'.repeat(size)]))
      const upgrade = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-protocol': 'mqtt' }
      const asked = request(broker.ws.replace('ws:', 'http:'), { headers: { ...upgrade, ...headers } })
      asked.on('error', () => {}).end()
      const [response] = (await once(asked, 'response')) as [IncomingMessage]
      expect(response.statusCode).toBe(431)
      asked.destroy()
      expect(broker.node.broker.connections).toBe(0)
    })

  test('checks an Origin header behind a hundred others', async () => {
    const broker = await startBroker()
    const many = Object.fromEntries(Array.from({ length: 94 }, (_, at) => [`x${at}`, 'y']))
    expect(await greeted(broker, 'ws', { headers: { ...many, origin: 'http://evil.example' } })).toBeUndefined()
    ;(await greeted(broker, 'ws', { headers: many }))!()
  })

  test('limits fragmented messages: to 64 KiB before CONNECT, then to the maximum packet size', async () => {
    const broker = await startBroker({ limits: { packetBytesBeforeConnect: 65_536, packetBytes: 2_000_000 } })
    for (const before of [Buffer.alloc(0), frame(connectBytes)]) {
      const socket = await dialed(broker, 'ws')
      socket.write(
        'GET /mqtt HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n' +
          `sec-websocket-key: ${Buffer.alloc(16).toString('base64')}\r\nsec-websocket-protocol: mqtt\r\n\r\n`,
      )
      await once(socket, 'data')
      const closed = gone(socket)
      if (before.length > 0) socket.write(before)
      // Before CONNECT, empty fragments count too. After it, they announce a PUBLISH of 4 MiB.
      const fragment = frame(new Uint8Array(0), 0)
      socket.write(frame(before.length > 0 ? Uint8Array.of(0x30, 0x80, 0x80, 0x80, 2) : Uint8Array.of(0x10), 2))
      const many = Buffer.concat(new Array<Buffer>(1000).fill(fragment))
      for (let i = 0; i < 100 && !socket.destroyed; i++) socket.write(many)
      await closed
    }
    expect(broker.log.some(({ message }) => /: \d+ bytes without a CONNECT$/.test(message))).toBe(true)
    ;(await greeted(broker, 'ws'))!()
  })
})
