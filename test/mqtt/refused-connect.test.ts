import mqtt from 'mqtt'
import type { IConnectPacket } from 'mqtt-packet'
import { describe, expect, onTestFinished, test } from 'vitest'
import { producerOffsetProperty, producerOffsetVersion } from '../../src/base/message/producer-offset.ts'
import { Reason, reasonName } from '../../src/base/message/reason.ts'
import type { TemporaryRefusals } from '../../src/mqtt/refused-connect.ts'
import { toolClientId, toolProperty } from '../../src/mqtt/tool-declaration.ts'
import { Denied } from '../../src/clients/connections/hooks.ts'
import { started } from '../cli/started.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'

interface Cause {
  readonly name: string
  readonly reason: Reason
  readonly returnCode: number
  readonly isTemporary: boolean
  readonly mayBeRestart?: true
  readonly options?: ConstructorParameters<typeof InProcessBroker>[0]
  readonly prepare?: (server: InProcessBroker) => unknown
}

const ban = (expiresMs?: number) => (server: InProcessBroker) =>
  server.broker.bans.add({ client: 'lamp', reason: '', createdMs: 0, expiresMs })
const silent = { authenticate: () => new Promise<never>(() => {}) }
const busy = {
  authenticate(): never {
    throw new Denied(Reason.serverBusy)
  },
}

const causes: readonly Cause[] = [
  {
    name: 'short memory',
    reason: Reason.serverBusy,
    returnCode: 3,
    isTemporary: true,
    prepare: (server) => (server.broker.parts.memory.step = 2),
  },
  {
    name: 'no room for a session',
    reason: Reason.quotaExceeded,
    returnCode: 3,
    isTemporary: true,
    options: { limits: { sessionBytes: 0 } },
  },
  {
    name: 'a slow broker',
    mayBeRestart: true,
    reason: Reason.serverUnavailable,
    returnCode: 3,
    isTemporary: true,
    options: { hooks: silent, limits: { connectSeconds: 1 } },
  },
  { name: 'a ban that expires', reason: Reason.banned, returnCode: 5, isTemporary: true, prepare: ban(1e12) },
  { name: 'a ban without an end', reason: Reason.banned, returnCode: 5, isTemporary: false, prepare: ban() },
  {
    name: 'a long client id',
    reason: Reason.clientIdNotValid,
    returnCode: 2,
    isTemporary: false,
    options: { limits: { clientIdBytes: 3 } },
  },
  { name: 'a busy hook', reason: Reason.serverBusy, returnCode: 3, isTemporary: false, options: { hooks: busy } },
  {
    name: 'a silent hook',
    reason: Reason.serverUnavailable,
    returnCode: 3,
    isTemporary: true,
    options: { hooks: silent },
  },
]

describe.each<{ temporaryRefusals: TemporaryRefusals; closes: number[] }>([
  { temporaryRefusals: 'auto', closes: [3, 4] },
  { temporaryRefusals: 'code', closes: [] },
  { temporaryRefusals: 'close', closes: [3, 4, 5] },
])('temporaryRefusals: $temporaryRefusals', ({ temporaryRefusals, closes }) => {
  test.each(causes)('refuses and logs $name', ({ reason, returnCode, isTemporary, mayBeRestart, options, prepare }) => {
    for (const version of [3, 4, 5] as const) {
      const server = new InProcessBroker({ ...options, temporaryRefusals })
      prepare?.(server)
      const client = server.open(version).send(connectPacket(version, { clientId: 'lamp', clean: false }))
      server.advance(6000)
      const connack = version === 5 ? { reasonCode: reason } : { returnCode }
      const isClosed = mayBeRestart ? temporaryRefusals !== 'code' : isTemporary && closes.includes(version)
      expect(client.takePackets()).toMatchObject(isClosed ? [] : [connack])
      expect(client.closed).toBe(true)
      expect(server.log.map(({ fields }) => fields)).toContainEqual(
        expect.objectContaining({ reason: reasonName(reason) }),
      )
      expect(JSON.stringify(server.broker.parts.events.read({ type: 'refused', limit: 10 }))).toContain(
        reasonName(reason),
      )
    }
  })
})

test.each([
  ['auto', []],
  ['code', [{ reasonCode: Reason.serverUnavailable }]],
] as const)('with %s, a stop answers a waiting MQTT 5 CONNECT with %j', (temporaryRefusals, packets) => {
  const server = new InProcessBroker({ hooks: silent, temporaryRefusals })
  const client = server.open(5).send(connectPacket(5, { clientId: 'lamp' }))
  server.broker.drain()
  server.advance(1)
  expect([client.takePackets(), client.closed]).toMatchObject([packets, true])
})

test.each<[string, 4 | 5, Partial<IConnectPacket> & { bridgeMode?: true }]>([
  ['a tool', 4, { clientId: toolClientId('pub', '00') }],
  ['a tool', 5, { properties: { userProperties: { [toolProperty]: 'pub' } } }],
  ['a bridge', 4, { bridgeMode: true }],
  ['a bridge', 5, { properties: { userProperties: { [producerOffsetProperty]: producerOffsetVersion } } }],
])('%s with protocol level %i always gets the code', (_, version, connect) => {
  const server = new InProcessBroker({ temporaryRefusals: 'close' })
  server.broker.parts.memory.step = 2
  const client = server.open(version).send(connectPacket(version, connect))
  expect(client.takePackets()).toMatchObject([version === 5 ? { reasonCode: Reason.serverBusy } : { returnCode: 3 }])
})

test('by default, the connection is closed, the list of devices has the reason, and mqtt.js returns by itself', async () => {
  const { write, run, port } = await started('logLevel: info\ntemporaryRefusals: code')
  write('logLevel: info\nlimits: { sessionBytes: 0 }')
  expect((await run('config', 'reload')).out).toContain('temporaryRefusals\tcode\tclose\tat a reload')
  const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, { protocolVersion: 5, clientId: 'lamp' })
  onTestFinished(() => client.endAsync(true))
  await new Promise<void>((resolve, reject) => client.once('close', resolve).once('error', reject))
  await expect.poll(async () => (await run('devices', 'show', 'lamp')).out).toContain('limits.sessionBytes')
  const connected = new Promise((resolve) => client.once('connect', resolve))
  write('logLevel: info')
  await run('config', 'reload')
  expect(await connected).toMatchObject({ reasonCode: 0 })
})
