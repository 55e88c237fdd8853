import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { generate, type IConnectPacket } from 'mqtt-packet'
import { expect, onTestFinished, test } from 'vitest'
import { freePort, godwit, Program, temporary } from '../../../support/program.ts'
import { deploy } from './kit.ts'

const host = '127.0.0.1'
const examples = ['cluster.cfg', 'haproxy.cfg']

/** Runs a shipped file on loopback, without TLS. @param server the address and options of node 1, 2 or 3 @returns the port for devices */
async function startProxy(example: string, server: (node: number) => string): Promise<number> {
  const port = await freePort()
  const folder = temporary()
  const config = readFileSync(join(deploy, 'haproxy', example), 'utf8')
    .replaceAll(/^ {2}(user|group|bind (:8883|10\.\S+:190[12])) .*\n/gm, '')
    .replaceAll('/etc/haproxy/', '')
    .replace(/maxconn \d+/, 'maxconn 200')
    .replace('bind :1883', `bind ${host}:${port}`)
    .replace('10.0.0.1:1900', `${host}:${await freePort()}`)
    .replaceAll(/10\.0\.\d\.(\d):1883/g, (_, node: string) => server(Number(node)))
  writeFileSync(join(folder, 'haproxy.cfg'), config)
  writeFileSync(join(folder, 'cells.map'), readFileSync(join(deploy, 'haproxy/cells.map')))
  const proxy = new Program('/usr/sbin/haproxy', ['-W', '-db', '-f', 'haproxy.cfg'], { cwd: folder, group: true })
  await proxy.err.until('Loading success')
  return port
}

test.for(examples)('%s passes on the messages of Mosquitto bridges', async (example) => {
  const [nodePort, adminPort] = [await freePort(), await freePort()]
  const folder = temporary()
  const settings = `listeners: [{ url: 'tcp://${host}:${nodePort}', proxy: [${host}] }]\nadmin: { listen: '${host}:${adminPort}' }\nallowPublic: true\npermissions: allow-all`
  writeFileSync(join(folder, 'godwit.yaml'), settings)
  await godwit(['start', '-c', join(folder, 'godwit.yaml')]).out.until('  admin: ')
  const port = await startProxy(example, () => `${host}:${nodePort} port ${adminPort}`)
  const reader = await connectAsync(`mqtt://${host}:${port}`, { clientId: 'meter-00', reconnectPeriod: 0 }, false)
  onTestFinished(() => void reader.end(true))
  const online = new Set<string>()
  reader.on('message', (topic, payload) => void (String(payload) === '1' && online.add(topic)))
  await reader.subscribeAsync('sites/#')

  const versions = ['mqttv31', 'mqttv311', 'mqttv50']
  const bridges = versions.map(
    (version) => `connection ${version}
address ${host}:${port}
remote_clientid meter-01-${version}
bridge_protocol_version ${version}
notification_topic sites/${version}
topic up/# out 1
`,
  )
  const file = join(folder, 'mosquitto.conf')
  writeFileSync(file, `listener ${await freePort()} ${host}\nallow_anonymous true\n${bridges.join('')}`)
  new Program('mosquitto', ['-c', file])
  await expect.poll(() => [...online].sort()).toEqual(versions.map((version) => `sites/${version}`))
})

/** A server that responds with its number. */
async function numberedServer(node: number): Promise<number> {
  const server = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end(String(node)),
  )
  onTestFinished(() => void server.close())
  await once(server.listen(0, host), 'listening')
  return (server.address() as AddressInfo).port
}

function connectPacket(clientId: string, protocolVersion: 3 | 4 | 5, passwordBytes: number, isBridge: boolean): Buffer {
  const protocolId = protocolVersion === 3 ? 'MQIsdp' : 'MQTT'
  const fields = {
    clientId,
    protocolId,
    protocolVersion,
    username: 'u',
    password: Buffer.alloc(passwordBytes, 1),
  } as const
  const packet = generate({ cmd: 'connect', ...fields } satisfies IConnectPacket)
  if (isBridge) packet[packet.indexOf(protocolId) + protocolId.length]! |= 0x80
  return packet
}

test.for(examples)('%s sends a client ID to one node, whatever the form of its CONNECT', async (example) => {
  const servers = await Promise.all([1, 2, 3].map(numberedServer))
  const port = await startProxy(example, (node) => `${host}:${servers[node - 1]} no-check`)
  const nodeOf = async (packet: Buffer): Promise<string> => {
    const socket = connect({ host, port, noDelay: true }).setEncoding('utf8')
    for (const piece of [packet.subarray(0, 2), packet.subarray(2, 15), packet.subarray(15)])
      await new Promise((resolve) => socket.write(piece, resolve))
    return (await socket.toArray()).join('')
  }
  const used = new Set<string>()
  for (let device = 0; device < 20; device++) {
    const id = `meter-00${device}`
    const node = await nodeOf(connectPacket(id, 5, 1, false))
    used.add(node)
    for (const version of [3, 4] as const)
      for (const bytes of [1, 300])
        for (const isBridge of [false, true])
          expect(
            await nodeOf(connectPacket(id, version, bytes, isBridge)),
            `${id} ${version} ${bytes} ${isBridge}`,
          ).toBe(node)
  }
  expect([...used].sort()).toEqual(['1', '2', '3'])

  const withoutId: string[] = []
  for (let count = 0; count < 6; count++) withoutId.push(await nodeOf(connectPacket('', 4, 1, false)))
  expect([...new Set(withoutId)].sort()).toEqual(example === 'cluster.cfg' ? ['1', '2', '3'] : [''])
})
