import { Duplex } from 'node:stream'
import { connect as connectTls, type SecureVersion } from 'node:tls'
import { MqttClient } from 'mqtt'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createWebSocketStream, WebSocket } from 'ws'
import { TlsFailure } from '../../../src/base/message/tls-failure.ts'
import { dialed, gone } from '../../base/platform/net/kit.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../support/certificates.ts'
import type { InProcessClient } from '../../support/in-process-broker.ts'
import { acknowledge, kept, messagesOf, Plant, puback } from '../commands/delivery/kit.ts'
import { listOf } from './kit.ts'

const tls = listenerTls(await makeCertificates())
const oversizedRecord = Buffer.concat([Buffer.of(0x17, 3, 3, 0x50, 0), Buffer.alloc(32)])

/** Logs in. With `overflows`, the OpenSSL of the client then reads a record that is too long, and sends its alert. */
async function wakeOverTls(
  broker: TestBroker,
  transport: 'tls' | 'wss',
  maxVersion: SecureVersion,
  overflows: boolean,
) {
  const plain = await dialed(broker, transport)
  const wire = new Duplex({ read() {}, write: (chunk: Buffer, _, done) => void plain.write(chunk, () => done()) })
  plain.on('data', (chunk) => wire.push(chunk))
  const socket = connectTls({ socket: wire, rejectUnauthorized: false, maxVersion })
  const stream =
    transport === 'tls'
      ? socket
      : createWebSocketStream(new WebSocket(broker.wss, 'mqtt', { createConnection: () => socket }))
  const client = new MqttClient(() => stream, { clientId: 'meter', reconnectPeriod: 0 })
  await new Promise((resolve) => client.once('connect', resolve))
  // The libraries would close the socket before the alert is written.
  socket.removeAllListeners('error').on('error', () => {})
  if (overflows) wire.push(oversizedRecord)
  else plain.end()
  await gone(plain)
  client.end(true)
  await expect.poll(() => broker.node.clients, { interval: 1 }).toBe(0)
  return listOf(broker.node.broker)[0]!
}

describe.each([
  ['auto', 0],
  ['auto', 1],
  ['node', 0],
])('engine %s with %i threads', (engine, threads) => {
  test.each([
    ['tls', 'TLSv1.2'],
    ['tls', 'TLSv1.3'],
    ['wss', 'TLSv1.3'],
  ] as const)('a repeated alert over %s with %s is a problem', async (transport, version) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine).stubEnv('GODWIT_THREADS', String(threads))
    onTestFinished(() => void vi.unstubAllEnvs())
    const broker = await startBroker({ tls })
    const wake = (overflows: boolean) => wakeOverTls(broker, transport, version, overflows)
    for (const overflows of [false, false, true]) expect((await wake(overflows)).state).toBe('active')
    const { state, lastRefusal } = await wake(true)
    expect(state).toBe('refused')
    expect(lastRefusal?.reason).toBe('TLS fails repeatedly after authentication: tlsv1 alert record overflow')
    expect(lastRefusal?.remedy).toContain('TLS buffer')
    expect((await wake(false)).state).toBe('active')
  })
})

/** A device with a session, which sleeps for ten minutes before each connection. */
function sleeper(qos: 0 | 1 = 1) {
  const plant = new Plant(undefined, { silentAfterMs: 86_400_000 })
  plant.connect(kept).subscribe('set/pump', qos).close()
  plant.advance(100)
  const wakes = (count: number, act: (plant: Plant) => unknown): string[] =>
    Array.from({ length: count }, () => {
      plant.suspend(600_000)
      act(plant)
      return plant.device('pump')!.state
    })
  return { plant, wakes }
}

const report = (plant: Plant): InProcessClient => plant.connect({ ...kept, keepalive: 0 }).publish('level')
const leave = (plant: Plant): void => report(plant).close()
const alert = (plant: Plant): void => report(plant).connection.closed(new TlsFailure('alert'))

test.each([
  ['drops the command', 2, leave],
  ['leaves its connection open', 3, report],
  ['does not read', 2, (plant: Plant) => plant.open().send(plant.connectPacket(kept), { cmd: 'disconnect' })],
])('a device that %s has a problem until it acknowledges', (_, harmless, act) => {
  const { plant, wakes } = sleeper()
  const { id } = plant.command('on')
  expect(wakes(harmless, act)).not.toContain('refused')
  expect(wakes(2, act)).toEqual(['refused', 'refused'])
  expect(plant.device('pump')!.lastRefusal!.reason).toContain(`acknowledging command ${id}`)
  wakes(1, () => acknowledge(report(plant)))
  expect(plant.states).toEqual({ pump: 'active+' })
})

test.each([
  ['has no subscription', 1, { topic: 'other' }],
  ['cannot be acknowledged', 0, { answerTopic: 'result' }],
] as const)('a command that %s is no problem of the device', (_, qos, draft) => {
  const { plant, wakes } = sleeper(qos)
  plant.command('on', draft)
  expect(wakes(4, leave)).not.toContain('refused')
})

test('a device that takes one command at each wake has no problem', () => {
  const { plant, wakes } = sleeper()
  for (const payload of 'abcde') plant.command(payload)
  const takeOne = (): void => {
    const client = report(plant)
    puback(client, messagesOf(client)[0])
    client.close()
  }
  expect(wakes(4, takeOne)).not.toContain('refused')
})

test('alerts count only in a row, and a connection that lasts ends the problem', () => {
  const { plant, wakes } = sleeper()
  expect([alert, leave, alert, alert].flatMap((act) => wakes(1, act))).toEqual([
    'active',
    'active',
    'active',
    'refused',
  ])
  plant.advance(100)
  const client = report(plant)
  plant.advance(30_000)
  expect(plant.states).toEqual({ pump: 'refused+' })
  client.send({ cmd: 'pingreq' })
  expect(plant.states).toEqual({ pump: 'active+' })
})
