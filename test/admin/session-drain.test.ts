import { expect, test } from 'vitest'
import { AdminProblem } from '../../src/admin/http/problem.ts'
import { drainClients } from '../../src/admin/sessions/session-drain.ts'
import { godwit } from '../cli/godwit.ts'
import { startBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { adminNode } from './node.ts'

test('sends the clients that connected first to the other nodes in turn', async () => {
  const broker = await startBroker()
  const clients: RawClient[] = []
  for (const clientId of ['c', 'a', 'b', 'd']) clients.push(await RawClient.connect(broker, 5, { clientId }))
  const control = { otherServers: () => ['one:1883', 'two:1883'] }
  expect(await drainClients(broker.node.broker.parts, control, { count: 3, clientsPerSecond: 1_000_000 })).toBe(3)
  const references = []
  for (const client of clients.slice(0, 3)) {
    const { reasonCode, properties } = await client.expect('disconnect')
    references.push([reasonCode, (properties as { serverReference: string }).serverReference])
  }
  expect(references).toEqual([
    [0x9c, 'one:1883'],
    [0x9c, 'two:1883'],
    [0x9c, 'one:1883'],
  ])
  await clients[3]!.expectQuiet()
  expect(await drainClients(broker.node.broker.parts, control, { count: 3, clientsPerSecond: 1_000_000 })).toBe(1)
  expect(await drainClients(broker.node.broker.parts, control, { count: 3, clientsPerSecond: 1_000_000 })).toBe(0)
})

test('needs another node', async () => {
  const broker = await startBroker()
  const client = await RawClient.connect(broker, 5, { clientId: 'a' })
  const control = { otherServers: () => [] }
  await expect(drainClients(broker.node.broker.parts, control, { count: 1, clientsPerSecond: 100 })).rejects.toThrow(
    AdminProblem,
  )
  await client.expectQuiet()
  const { data } = await adminNode()
  expect(await godwit(['sessions', 'drain', '--count', '1', '--data', data])).toMatchObject({ code: 5 })
  expect(await godwit(['sessions', 'drain', '--data', data])).toMatchObject({ code: 2 })
})
