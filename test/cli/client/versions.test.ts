import type { IConnectPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { accept, type Conversation, publish, startAedes, startScripted } from '../brokers.ts'
import { Godwit, godwit } from '../godwit.ts'

type Refuse = (conversation: Conversation) => void
const connack =
  (...bytes: number[]): Refuse =>
  ({ socket }) =>
    void socket.end(Buffer.from([0x20, bytes.length, ...bytes]))

/** A broker of MQTT 3.1.1 that answers each request, and records each CONNECT. */
async function oldBroker(refuse: Refuse) {
  const connects: IConnectPacket[] = []
  const port = await startScripted((packet, conversation) => {
    if (packet.cmd === 'connect') connects.push(packet)
    if (packet.cmd === 'connect' && packet.protocolVersion === 5) return refuse(conversation)
    accept(packet, conversation)
    if (packet.cmd === 'publish') conversation.send(publish('answer', 'yes'))
  }, 4)
  const run = (line: string) => godwit([...line.split(' '), '-p', String(port)])
  return { connects, run, versions: () => connects.map(({ protocolVersion }) => protocolVersion) }
}

test.each<[string, Refuse]>([
  ['return code 1', connack(0, 1)],
  ['reason code 0x84', connack(0, 0x84, 0)],
  ['a closed connection', ({ socket }) => void socket.end()],
  ['a reset', ({ socket }) => void socket.resetAndDestroy()],
])('after %s, the clients use MQTT 3.1.1', async (_name, refuse) => {
  const { run, versions } = await oldBroker(refuse)
  expect(await run('pub -t a -m x -q 1')).toEqual({ code: 0, out: '', err: '' })
  expect(await run('sub -t a -E')).toEqual({ code: 0, out: '', err: '' })
  expect(await run('rr -t a -e answer -m x')).toEqual({ code: 0, out: 'yes\n', err: '' })
  expect(versions()).toEqual([5, 4, 5, 4, 5, 4])
})

test.each([
  ['pub -t a -m x -V 5', 1],
  ['pub -t a -m x -D publish content-type text', 1],
  ['sub -t a -x 10', 1],
  ['sub -t a --retain-handling never', 1],
  ['pub -t a -m x -u ann -P wrong', 0x86],
])('"%s" is not tried again after code %i', async (line, code) => {
  const { run, versions } = await oldBroker(connack(0, code, 0))
  expect([(await run(line)).code, versions()]).toEqual([5, [5]])
})

test('-c asks for a session that does not expire, in both versions', async () => {
  const { run, connects } = await oldBroker(connack(0, 1))
  await run('sub -t a -E -c -i worker')
  expect(connects).toMatchObject([
    { clean: false, clientId: 'worker', properties: { sessionExpiryInterval: 0xffff_ffff } },
    { clean: false, clientId: 'worker', protocolVersion: 4 },
  ])
})

test('Aedes gets the message once', async () => {
  const { port, published } = await startAedes()
  expect((await godwit(`pub -p ${port} -t a -m x -q 2`.split(' '))).code).toBe(0)
  expect(published).toHaveLength(1)
})

test('without -V, sub connects again after a DISCONNECT, as with MQTT 3.1.1', async () => {
  let connects = 0
  const port = await startScripted((packet, conversation) => {
    accept(packet, conversation)
    if (packet.cmd === 'connect') connects++
    if (packet.cmd !== 'subscribe') return
    if (connects > 1) return conversation.send(publish('a', 'again'))
    conversation.send({ cmd: 'disconnect', reasonCode: 0x98 })
    conversation.socket.end()
  })
  const sub = new Godwit(`sub -p ${port} -t a -C 1`.split(' '))
  expect([await sub.code, sub.out.text]).toEqual([0, 'again\n'])
  expect(sub.err.text).toContain('administrative action (0x98)')
})
