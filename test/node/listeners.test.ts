import { expect, test } from 'vitest'
import { defaultLimits } from '../../src/clients/limits/limits.ts'
import { startBroker } from '../support/broker.ts'
import { connectPacket, RawClient } from '../support/raw.ts'

test('close during a drain ends both', async () => {
  const broker = await startBroker()
  await RawClient.connect(broker)
  const { node } = broker
  await Promise.all([node.drain(3_600_000), node.close()])
  expect(node.clients).toBe(0)
})

test('after a reload, new WebSocket clients can send packets up to the new limit', async () => {
  const broker = await startBroker({ limits: { packetBytes: 1000 } })
  await broker.reload(undefined, { limits: { ...defaultLimits, sysSeconds: 0, packetBytes: 100_000 } })
  const client = await RawClient.open(broker, 5, 'ws')
  await client.send(connectPacket(5, { clientId: 'c' })).expect('connack')
  const answer = await client.publish('t', Buffer.alloc(50_000), { qos: 1, messageId: 1 }).next()
  expect(answer.cmd).toBe('puback')
})
