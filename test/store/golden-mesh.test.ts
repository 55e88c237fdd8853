import { cpSync, existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { goldenPart } from './golden/parts.ts'

// A store with the id of a message that a bridge has brought.

const here = fileURLToPath(new URL('golden/', import.meta.url))
/** The checksum is that of the topic `a` and the payload `x`. */
const idOf = (number: number): string => `origin.${number}.646ba8c0.646ba8c0`

async function bring(data: string, numbers: readonly number[]) {
  const broker = await startBroker({ data })
  const properties = { userProperties: { 'producer-offset': '1' } }
  const bridge = await RawClient.connect(broker, 5, { clientId: 'bridge', properties })
  const subscriber = await RawClient.connect(broker, 5, { clientId: 'subscriber' })
  await subscriber.subscribe('a')
  for (const number of numbers) {
    const userProperties = { 'godwit-id': idOf(number) }
    await bridge.publish('a', 'x', { qos: 1, messageId: 1, properties: { userProperties } }).expect('puback')
  }
  return { broker, first: await subscriber.expect('publish') }
}

goldenPart('state', async (to) => {
  const data = temporaryFolder()
  await (await bring(data, [1])).broker.node.close()
  for (const part of ['store.json', 'log', 'index'])
    cpSync(join(data, part), join(to, 'mesh', part), { recursive: true })
})

test.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'mesh'))))('%s', async (name) => {
  const data = temporaryFolder()
  cpSync(join(here, name, 'mesh'), data, { recursive: true })
  // The stored id expires after a week. The broker reads its row when it gets a new one.
  await (await bring(data, [2])).broker.node.close()
  expect((await bring(data, [2, 3])).first).toMatchObject({ properties: { userProperties: { 'godwit-id': idOf(3) } } })
})
