import { join } from 'node:path'
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { listOf } from '../fleet/devices/kit.ts'
import { accept, outcomesOf } from '../sim/commands/kit.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

/** Connects a device with a clean session. @returns the payloads that it receives */
async function wake(port: number, clientId: string): Promise<string[]> {
  const client = await mqtt.connectAsync({ host: '127.0.0.1', port, clientId, reconnectPeriod: 0 })
  onTestFinished(() => void client.end(true))
  const texts: string[] = []
  client.on('error', () => {}).on('message', (_, payload) => texts.push(String(payload)))
  await client.subscribeAsync(`devices/${clientId}/set`, { qos: 1 })
  return texts
}

test('a backup of a running broker has its commands, and their outcomes', async () => {
  const [data, restored] = [temporaryFolder(), join(temporaryFolder(), 'new')]
  const first = await startBroker({ data })
  const { broker } = first.node
  await wake(first.port, 'awake')
  await (await mqtt.connectAsync({ host: '127.0.0.1', port: first.port, clientId: 'sleeper' })).endAsync()
  const send = (to: typeof broker, text: string) => accept(to, listOf(to), text, { topic: 'devices/%c/set' })
  const { id } = send(broker, 'off')
  const statesAt = (at: typeof broker) => Object.fromEntries(outcomesOf(at, id).map((one) => [one.name.id, one.state]))
  await expect.poll(() => statesAt(broker)).toEqual({ awake: 'acknowledged', sleeper: 'waiting' })
  await new Promise<void>((resolve) => broker.commands.whenConfirmed(resolve))

  const backup = await godwit(['backup', 'create', temporaryFolder(), '--data', data])
  expect(backup.code, backup.err).toBe(0)
  expect((await godwit(['restore', backup.out.trim(), '--data', restored])).code).toBe(0)
  const { node, port } = await startBroker({ data: restored })
  const texts = [await wake(port, 'awake'), await wake(port, 'sleeper')]
  // The restore has cancelled the first command, which would otherwise arrive before the second one.
  send(node.broker, 'on')
  await expect.poll(() => texts).toEqual([['on'], ['on']])
  await expect.poll(() => statesAt(node.broker)).toEqual({ awake: 'acknowledged', sleeper: 'cancelled' })
})
