import { expect, test } from 'vitest'
import type { Cluster, SessionDecision } from '../../src/coordination/port/cluster-port.ts'
import { alone } from '../../src/cluster/alone.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { advanceClock, join } from '../conformance/kit.ts'
import { startBroker } from '../support/broker.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'

test('refuses another user whose hook answered after the client id was taken', () => {
  const decisions: ((decision: SessionDecision) => void)[] = []
  // Other nodes need time to answer whether they have the session.
  const cluster: Cluster = { ...alone, alone: false, locateSession: (_, then) => void decisions.push(then) }
  const server = new InProcessBroker({ cluster, hooks: { authenticate: () => true } })
  const enter = (username: string) => server.open().send(connectPacket(5, { clientId: 'c', username }))
  const [ann, eve, again] = [enter('ann'), enter('eve'), enter('ann')]
  for (const then of decisions) then({ epoch: 1 })
  server.runTurns()
  expect(eve.takePackets()).toMatchObject([{ cmd: 'connack', reasonCode: Reason.clientIdNotValid }])
  expect(eve.closed).toBe(true)
  // The owner of the session can still take it over.
  expect(ann.takePackets()).toMatchObject([
    { reasonCode: 0 },
    { cmd: 'disconnect', reasonCode: Reason.sessionTakenOver },
  ])
  expect(again.takePackets()).toMatchObject([{ reasonCode: 0 }])
  expect(server.broker.sessions.get('c')).toMatchObject({ username: 'ann', connection: again.connection })
})

test('logs two clients with one client id from the third takeover on, once a minute, and counts each takeover', async () => {
  const broker = await startBroker()
  const told = () =>
    broker.log
      .filter(({ message }) => message.startsWith('two clients'))
      .map(({ fields: { client, times } }) => [client, times])
  const take = async (times: number) => {
    for (let time = 0; time < times; time++) await join(broker, 'twin')
  }
  await take(3)
  expect(told()).toEqual([])
  await take(1)
  expect(told()).toEqual([['twin', 3]])
  const { remote, other } = broker.log.find(({ level }) => level === 'warn')!.fields
  expect(new Set([remote, other]).size).toBe(2)
  for (const address of [remote, other]) expect(address).toMatch(/^127\.0\.0\.1:\d+$/)
  await take(5)
  advanceClock(59)
  await take(1)
  expect(told()).toHaveLength(1)
  advanceClock(2)
  await take(1)
  expect(told()).toEqual([
    ['twin', 3],
    ['twin', 10],
  ])
  expect(broker.node.broker.sessions.counts.takenOver).toBe(10)
})

test('does not report a client that reconnects occasionally, or after its connection closed', async () => {
  const broker = await startBroker()
  for (let time = 0; time < 5; time++) {
    await join(broker, 'moving')
    advanceClock(61)
  }
  for (let time = 0; time < 5; time++) await (await join(broker, 'other')).disconnect()
  expect(broker.node.broker.sessions.counts.takenOver).toBe(4)
  expect(broker.log.filter(({ level }) => level === 'warn')).toEqual([])
})

test('CONNACK has no maximum packet size that Paho Python refuses', () => {
  const client = new InProcessBroker({ limits: { packetBytes: 268_435_460 } }).open(5)
  client.send({ cmd: 'connect', protocolVersion: 5, clientId: 'paho' })
  expect(client.takePackets()).toMatchObject([{ properties: { maximumPacketSize: 268_435_455 } }])
})

test.each([
  ['takes the session over', false],
  ['is closed if its client has replaced it', true],
])('a CONNECT waits until both connections are read to their end, and then %s', (_, wasReplaced) => {
  const server = new InProcessBroker()
  const [holder, next] = [server.client('c'), server.open()]
  const waiting: (() => void)[] = []
  for (const { connection } of [holder, next]) connection.transport.catchUp = (then) => waiting.push(then) > 0
  next.connection.transport.wasReplacedBy = () => wasReplaced
  next.send(connectPacket(5, { clientId: 'c' }))
  expect(waiting).toHaveLength(2)
  for (const caughtUp of waiting) {
    expect([holder.closed, next.closed, next.takePackets()]).toEqual([false, false, []])
    caughtUp()
    server.runTurns()
  }
  expect([holder.closed, next.closed]).toEqual([!wasReplaced, wasReplaced])
  const { connection } = wasReplaced ? holder : next
  expect(connection.state).toBe('connected')
  expect(server.broker.sessions.get('c')?.connection).toBe(connection)
})
