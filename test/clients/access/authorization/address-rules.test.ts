import { once } from 'node:events'
import { createConnection } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { actions } from '../../../../src/clients/access/rules/rules.ts'
import { send, topicsOf } from '../../../broker/publish/admission/site.ts'
import { AuthFiles } from '../../../support/auth.ts'
import { startBroker, type TestBroker } from '../../../support/broker.ts'
import { connectPacket, RawClient } from '../../../support/raw.ts'

const parse = (settings: object) => new AuthFiles().config(JSON.stringify(settings))
const proxied = (scheme: string) =>
  parse({
    listeners: [{ url: `${scheme}://127.0.0.1:0`, proxy: ['127.0.0.1'] }],
    allowPublic: true,
    permissions: 'allow-all',
  }).listeners
const allowing = (who: object) => parse({ permissions: [{ effect: 'allow', who, actions, topics: ['#'] }] }).permissions
const header = (address: string): string => `PROXY TCP4 ${address} 192.0.2.1 4000 1883\r\n`

async function connect(broker: TestBroker, address: string, clientId: string): Promise<RawClient> {
  const client = await RawClient.open(broker)
  client.bytes(Buffer.from(header(address)))
  client.send(connectPacket(5, { clientId, clean: false, properties: { sessionExpiryInterval: 100 } }))
  await client.expect('connack')
  return client
}

test('a reload applies an address rule to the clients behind a proxy, and to what they have left', async () => {
  const config = { listeners: proxied('tcp'), permissions: allowing({ everybody: true }) }
  const broker = await startBroker({ config })
  const inside = await connect(broker, '10.0.0.7', 'inside')
  const outside = await connect(broker, '192.0.2.7', 'outside')
  const sleeper = await connect(broker, '10.0.0.8', 'sleeper')
  await sleeper.subscribe('#', 1)
  await sleeper.disconnect()
  await send(inside, '$tx/1/from-inside')
  await send(outside, '$tx/2/from-outside')
  await broker.reload(undefined, { permissions: allowing({ address: '10.0.0.0/8' }) })
  expect([await send(inside, 'a'), await send(outside, 'a')]).toEqual([0, 0x87])
  await send(inside, '$tx/1/$commit', {}, '1')
  await outside.disconnect()
  await send(await connect(broker, '10.0.0.9', 'outside'), '$tx/2/$commit', {}, '1')
  expect(await topicsOf(await connect(broker, '10.0.0.8', 'sleeper'))).toEqual(['a', 'from-inside'])
})

test.for([
  ['10.0.0.7', 'RECEIPT'],
  ['192.0.2.7', 'ERROR'],
] as const)('a STOMP client at %s gets %s', async ([address, expected]) => {
  const config = { listeners: proxied('stomp'), permissions: allowing({ address: '10.0.0.0/8' }) }
  const { node } = await startBroker({ config })
  const socket = createConnection(Number(new URL(node.listeners[0]!.url).port), '127.0.0.1').setEncoding('utf8')
  onTestFinished(() => void socket.destroy())
  socket.write(`${header(address)}CONNECT\naccept-version:1.2\nhost:/\n\n\0`)
  await once(socket, 'data')
  socket.write('SEND\ndestination:/topic/a\nreceipt:1\n\nx\0')
  expect(String((await once(socket, 'data'))[0]).split('\n')[0]).toBe(expected)
})
