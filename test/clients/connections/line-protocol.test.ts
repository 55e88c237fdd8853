import { once } from 'node:events'
import { connect } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { silentLog } from '../../../src/admin/api/log-level.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { protocols } from '../../../src/node/config/protocols.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { startNode } from '../../../src/node/node.ts'
import { PendingConnections } from '../../../src/base/platform/net/pending-connections.ts'
import { lineProtocol } from './line-protocol.ts'

/** Starts a node whose table of protocols has one more row, and connects to the listener of that protocol. */
async function start(hooks: Hooks = {}) {
  Object.assign(protocols, { line: lineProtocol })
  onTestFinished(() => void Reflect.deleteProperty(protocols, 'line'))
  const flags = { listen: ['line://127.0.0.1:0'], durability: 'memory' }
  const config = loadConfig({ flags, env: {}, readFile: () => '', adminByDefault: false })
  const published: string[] = []
  const node = await startNode(config, silentLog, {
    hooks: { authenticate: (_, password) => Promise.resolve(String(password) === 'secret'), ...hooks },
    observer: { published: (message) => void published.push(`${message.topic.name} ${String(message.payload())}`) },
  })
  onTestFinished(() => node.close())
  const { url } = node.listeners[0]!
  const socket = connect(Number(new URL(url).port), '127.0.0.1').setEncoding('utf8')
  onTestFinished(() => void socket.destroy())
  const client = { socket, received: '', closed: once(socket, 'close') }
  socket.on('data', (text: string) => (client.received += text))
  return { broker: node.broker, url, client, published }
}

test('a row and a subclass of StreamPeer are a protocol, with log-in, permissions and counters', async () => {
  const identified = vi.spyOn(PendingConnections.prototype, 'identified')
  onTestFinished(() => identified.mockRestore())
  const { broker, url, client, published } = await start()
  expect(url).toMatch(/^line:\/\/127\.0\.0\.1:\d+$/)
  const [first, rest] = ['ann secret\na 1\n$SYS/a 2\nb', ' 3\n']
  client.socket.write(first)
  await expect.poll(() => client.received).toBe('welcome\nok\nrefused\n')
  client.socket.write(rest)
  await expect.poll(() => client.received).toBe('welcome\nok\nrefused\nok\n')
  expect(published).toEqual(['a 1', 'b 3'])
  expect([...broker.parts.watchdogs.keys()].map(({ scheme }) => scheme)).toEqual(['line'])
  expect(identified).toHaveBeenCalledOnce()
  const { traffic, input } = broker.parts.turn
  expect(traffic).toMatchObject({ bytesIn: (first + rest).length, packetsIn: 4, packetsOut: 4 })
  client.socket.end('incomplete')
  await expect.poll(() => [broker.connections, input.bytes]).toEqual([0, 0])
})

test('lines wait while the peer is held, and are handled although the socket has ended', async () => {
  let allow = (_: boolean): void => {}
  const allowed = new Promise<boolean>((resolve) => (allow = resolve))
  const { broker, client, published } = await start({ authorizePublish: () => allowed })
  client.socket.write('ann secret\na 1\nb 2\n')
  await expect.poll(() => client.received).toBe('welcome\n')
  client.socket.end()
  await expect.poll(() => [...broker.parts.watchdogs.keys()]).toMatchObject([{ ended: true, unreadBytes: 4 }])
  allow(true)
  await expect.poll(() => broker.connections).toBe(0)
  expect(published).toEqual(['a 1', 'b 2'])
})

test.each([
  ['a wrong password', 'ann wrong\na 1\n', Reason.notAuthorized],
  ['a long line', 'a'.repeat(1001), Reason.packetTooLarge],
])('%s closes the connection with a reason', async (_, sent, reason) => {
  const { broker, client, published } = await start()
  client.socket.write(sent)
  await client.closed
  expect([client.received, published, broker.connections]).toEqual([`error ${reason}\n`, [], 0])
})

test('a broker that stops tells the client', async () => {
  const { broker, client } = await start()
  client.socket.write('ann secret\n')
  await expect.poll(() => client.received).toBe('welcome\n')
  broker.drain()
  await client.closed
  expect(client.received).toBe(`welcome\nerror ${Reason.serverShuttingDown}\n`)
})
