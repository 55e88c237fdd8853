import { createConnection } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { methodFrame, protocolHeader } from '../../../src/protocols/amqp/wire/frames.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { nodeOf } from '../../node/kit.ts'
import { AuthFiles } from '../../support/auth.ts'

const logIns = {
  stomp: (user: string) => Buffer.from(`CONNECT\nlogin:${user}\npasscode:pw\n\n\0`),
  amqp: (user: string) =>
    Buffer.concat([
      protocolHeader,
      methodFrame(0, methods.connectionStartOk, { mechanism: 'PLAIN', response: Buffer.from(`\0${user}\0pw`) }),
      methodFrame(0, methods.connectionTuneOk, {}),
      methodFrame(0, methods.connectionOpen, {}),
    ]),
}

test.each(['stomp', 'amqp'] as const)('a client with a mount point cannot use %s', async (scheme) => {
  const files = new AuthFiles()
  await files.users({ lamp: { password: 'pw' }, fan: { password: 'pw' }, backend: { password: 'pw' } })
  const mounting = (...users: string[]): string =>
    stringify({
      listeners: [{ url: `${scheme}://127.0.0.1:0` }],
      auth: { users: 'users.yaml' },
      rewrite: [
        { from: 'v1/#', to: 'v2/$1' },
        { from: '#', to: 'devices/%u/$1', who: { users } },
      ],
    })
  const { node, ports, reload } = await nodeOf(files, mounting('lamp'))
  const connect = (user: string) => {
    const socket = createConnection(ports[0]!, '127.0.0.1').on('error', () => {})
    onTestFinished(() => void socket.destroy())
    socket.write(logIns[scheme](user))
    return socket
  }
  const connected = () => [...node.broker.clients.transient].map(({ username }) => username).sort()

  const lamp = connect('lamp').resume()
  connect('fan').resume()
  connect('backend').resume()
  await expect.poll(() => lamp.closed, { timeout: 30_000 }).toBe(true)
  await expect.poll(connected).toEqual(['backend', 'fan'])
  await reload(mounting('lamp', 'fan'))
  await expect.poll(connected).toEqual(['backend'])
})
