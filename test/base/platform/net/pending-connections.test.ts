import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { expect, test } from 'vitest'
import { defaultLimits } from '../../../../src/clients/limits/limits.ts'
import { type PendingConnection, PendingConnections } from '../../../../src/base/platform/net/pending-connections.ts'
import { startBroker } from '../../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../../support/certificates.ts'
import { RawClient } from '../../../support/raw.ts'
import { connectBytes, dialed, gone, greeted, transports } from './kit.ts'
import { remedies } from '../../../../src/base/message/remedies.ts'

class FakeSocket extends EventEmitter {
  remotePort = 1
  destroyed = false
  constructor(readonly remoteAddress = '192.0.2.1') {
    super()
  }
  destroy(): void {
    if (this.destroyed) return
    this.destroyed = true
    this.emit('close')
  }
}

function setup(most = Infinity, limits: Partial<typeof defaultLimits> = {}) {
  let nowMs = 0
  const lines: object[] = []
  const said = (fields: object, message: string): void => void lines.push({ ...fields, message })
  const open: string[] = []
  const pending = new PendingConnections({
    clock: { now: () => nowMs, wall: () => 0, every: () => () => {}, endOfTurn: () => {} },
    log: { debug: said, info: said, warn: said, error: said },
    report: (remote, { message, facts }) => said({ remote, ...facts }, message),
    admission: {
      open: (address) => void open.push(address),
      identified: () => {},
      close: (address) => void open.splice(open.indexOf(address), 1),
      settings: {},
    },
    limits: { ...defaultLimits, packetBytesBeforeConnect: 65_536, ...limits },
    maxSockets: most,
  })
  const accept = (bytes = 0, address?: string): [FakeSocket, PendingConnection | undefined] => {
    const socket = new FakeSocket(address)
    return [socket, pending.add(socket as unknown as Socket, bytes)]
  }
  return { pending, accept, lines, open, pass: (ms: number) => void (nowMs += ms) }
}

test('without free places, refuses new connections; pending ones older than a second are closed instead', () => {
  const { pending, accept, pass } = setup(Infinity, { bytesBeforeConnectTotal: 300 })
  const [[a, ofA], [b, ofB], [c]] = [accept(100), accept(100), accept(100)]
  expect(accept(100)[1]).toBeUndefined()
  pending.countBytes(ofB!, 1)
  expect([a.destroyed, b.destroyed, pending.bytes]).toEqual([false, true, 200])
  pass(1000)
  accept(100)
  expect(accept(50)[1]).toBeDefined()
  expect([a.destroyed, c.destroyed, pending.bytes]).toEqual([true, false, 250])
  // Connections that have sent CONNECT or are closed no longer count, and no bytes count twice.
  ofA!.identified()
  c.destroy()
  expect([pending.bytes, pending.waiting]).toEqual([150, 2])
  pending.countBytes(ofA!, 1000)
  expect(pending.bytes).toBe(150)
  expect(pending.refused).toMatchObject({ 'no-room': 3 })
  pending.close()
  expect([pending.bytes, pending.waiting]).toEqual([0, 0])
})

test('limits each pending socket to 64 KiB, and their number', () => {
  const { pending, accept, open } = setup(2)
  const [first, connection] = accept()
  accept()
  expect(accept()[1]).toBeUndefined()
  expect(pending.admit(connection!)).toBe(true)
  expect(open).toEqual(['192.0.2.1'])
  pending.countBytes(connection!, 65_536)
  pending.countBytes(connection!, 1025)
  expect([first.destroyed, open]).toEqual([true, []])
  expect(accept()[1]).toBeDefined()
  expect(pending.refused).toMatchObject({ 'too-many-connections': 1, 'too-much': 1 })
  pending.close()
})

test('counts and reports each refusal, with its remedy', () => {
  const { pending, accept, lines } = setup(0)
  accept()
  accept()
  const message = 'a connection was rejected: 0 connections are open, the maximum that the open file limit allows'
  const line = { remote: '192.0.2.1:1', remedy: remedies.openFiles, message }
  expect(lines).toEqual([line, line])
  expect(pending.refused['too-many-connections']).toBe(2)
})

test('the CONNECT timeout starts when the connection is accepted', async () => {
  const { node } = await startBroker({ limits: { connectSeconds: 3600 } })
  const openedMs = performance.now() - 3_600_000
  await new Promise<void>((resolve) => {
    node.broker.accept({ remote: 'test', openedMs, write() {}, pause() {}, end: resolve, destroy() {} })
  })
})

test('closes connections without CONNECT after the timeout, at each stage of the handshake', async () => {
  const ours = await makeCertificates()
  const broker = await startBroker({ tls: listenerTls(ours), limits: { connectSeconds: 1 } })
  const silent = await Promise.all(transports.map((transport) => dialed(broker, transport)))
  const secured = (await Promise.all([dialed(broker, 'tls'), dialed(broker, 'wss')])).map((socket) =>
    connectTls({ socket, rejectUnauthorized: false }).on('error', () => {}),
  )
  const slow = await dialed(broker, 'ws')
  slow.write('GET /mqtt HTTP/1.1\r\nhost: ')
  const posting = await dialed(broker, 'ws')
  posting.write('POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 1000000\r\n\r\nx')
  const upgraded = await RawClient.open(broker, 5, 'ws')
  const half = await dialed(broker, 'tcp')
  half.write(connectBytes.subarray(0, 5))
  await Promise.all([...silent, ...secured, slow, posting, half].map(gone))
  await upgraded.expectClosed()
  for (const transport of transports) (await greeted(broker, transport))!()
})

test('a reload applies new limits to new connections', async () => {
  const broker = await startBroker()
  ;(await greeted(broker, 'tcp'))!()
  await broker.reload(undefined, { limits: { ...broker.config.limits, bytesBeforeConnectTotal: 1 } })
  expect(await greeted(broker, 'tcp')).toBeUndefined()
})

test('abuse 1: closes the connection at a declared size above the limit, and at a first byte other than CONNECT', async () => {
  const ours = await makeCertificates()
  const broker = await startBroker({ tls: listenerTls(ours) })
  for (const first of ['10ffffff7f', '10808018', '3003', '00', '82ff'])
    for (const transport of ['tcp', 'tls'] as const) {
      const plain = await dialed(broker, transport)
      const socket =
        transport === 'tls' ? connectTls({ socket: plain, rejectUnauthorized: false }).on('error', () => {}) : plain
      socket.write(Buffer.from(first, 'hex'))
      await gone(plain)
    }
  expect(broker.node.broker.connections).toBe(0)
})
