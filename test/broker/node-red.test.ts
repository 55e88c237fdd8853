import { expect, test } from 'vitest'
import { startBroker } from '../support/broker.ts'
import { connectPacket, RawClient } from '../support/raw.ts'

test.for([
  ['nodered0123456789abcdef', false],
  ['garden-Node-RED', false],
  ['backend', undefined],
] as const)('the client %s is told that subscription identifiers are available: %s', async ([clientId, available]) => {
  const client = await RawClient.open(await startBroker())
  client.send(connectPacket(5, { clientId }))
  const properties = (await client.expect('connack')).properties as Record<string, unknown>
  expect(properties.subscriptionIdentifiersAvailable).toBe(available)
})
