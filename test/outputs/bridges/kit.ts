import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import mqtt, { type IClientOptions, type IClientPublishOptions } from 'mqtt'
import mqttPacket, { type IConnackPacket, type IConnectPacket, type IPublishPacket, type Packet } from 'mqtt-packet'
import { expect, onTestFinished } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { startBroker, temporaryFolder, type TestBrokerOptions } from '../../support/broker.ts'

export function partsOf(file: object) {
  const readFile = (path: string): string =>
    path === 'godwit.yaml' ? JSON.stringify(file) : readFileSync(path, 'utf8')
  const { outputs, destinations } = loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile })
  return { outputs, destinations }
}

export const eventually = <T>(read: () => T) => expect.poll(read, { interval: 10 })

/** A broker on disk, with the bridge `b` if there are settings. */
export async function startSite(bridge?: object, options: TestBrokerOptions = {}) {
  const { data = temporaryFolder() } = options
  const fileOf = (b: object | undefined): object => (b ? { bridges: { b } } : {})
  const broker = await startBroker({ ...options, data, config: { ...partsOf(fileOf(bridge)), ...options.config } })
  const { outputs } = adminMethods(() => broker.node.api)
  const retained = (topic: string): string | undefined => {
    const message = broker.node.broker.parts.retained.get(topic)
    return message && Buffer.from(message.payload()).toString()
  }
  return {
    ...broker,
    data,
    retained,
    outputs,
    url: `mqtt://127.0.0.1:${broker.port}`,
    publish: (topic: string, payload: string, { qos = 1, retain = false }: IClientPublishOptions = {}) =>
      broker.node.broker.inject({ topic, payload: Buffer.from(payload), qos, retain }),
    configure: (next: object) => broker.reload(undefined, partsOf(fileOf(next))),
    connected: () => eventually(() => retained('$SYS/broker/connection/b/state')).toBe('1'),
    /** Also ends each back-off. */
    shows: (fields: object) => eventually(() => outputs.resume('b')).toMatchObject(fields),
  }
}

/** A subscriber. `got` has `TOPIC PAYLOAD` of its messages. */
export async function watch(port: number, filter = '#', options: IClientOptions = {}) {
  const client = await mqtt.connectAsync({ host: '127.0.0.1', port, protocolVersion: 5, ...options })
  onTestFinished(() => void client.end(true))
  const got: string[] = []
  const packets: IPublishPacket[] = []
  client.on('error', () => {})
  client.on('message', (topic, payload, packet) => (got.push(`${topic} ${payload.toString()}`), packets.push(packet)))
  await client.subscribeAsync(filter, { qos: 2 })
  return { client, got, packets, has: (lines: readonly string[]) => eventually(() => got).toEqual(lines) }
}

async function listen(accept: (socket: Socket) => void): Promise<{ url: string; cut(): void }> {
  const sockets = new Set<Socket>()
  const server = createServer(
    { noDelay: true },
    (socket) => (sockets.add(socket.on('error', () => {})), accept(socket)),
  )
  const cut = (): void => sockets.forEach((socket) => socket.destroy())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => (server.close(), cut()))
  return { url: `mqtt://127.0.0.1:${(server.address() as AddressInfo).port}`, cut }
}

/** A proxy that ends each connection after some bytes from its client. */
export function breakingProxy(port: number, bytes: () => number) {
  return listen((socket) => {
    let left = bytes()
    if (left <= 0) return void socket.destroy()
    const remote = connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {})
    socket.on('data', (chunk) =>
      (left -= chunk.length) > 0 ? remote.write(chunk) : (remote.end(chunk), socket.destroy()),
    )
    socket.on('close', () => remote.end())
    remote.on('data', (chunk) => socket.write(chunk)).on('close', () => socket.destroy())
  })
}

/** A remote broker whose answers a test decides. */
export async function scriptedRemote() {
  const script = {
    connack: (_: IConnectPacket): Partial<IConnackPacket> | 'close' => ({}),
    /** A reason code. */
    answer: (_payload: string): number | 'close' | 'silent' => 0,
    granted: (_filter: string): number => 1,
    send: (_: Packet): void => {},
    closesAt: undefined as Packet['cmd'] | undefined,
    closes: (_: Packet): boolean => false,
    /** Called after the answer to a packet. */
    handled: (_: Packet): void => {},
    packets: [] as Packet[],
    accepted: [] as string[],
    of: <Cmd extends Packet['cmd']>(cmd: Cmd) =>
      script.packets.filter((packet) => packet.cmd === cmd) as (Packet & { cmd: Cmd })[],
  }
  const server = await listen((socket) => {
    const parser = mqttPacket.parser()
    let protocolVersion = 4
    const send = (packet: Packet): void => void socket.write(mqttPacket.generate(packet, { protocolVersion }))
    socket.on('data', (chunk: Buffer) => parser.parse(chunk))
    parser.on('packet', (packet: Packet) => {
      if (socket.writableEnded) return
      script.packets.push(packet)
      if (packet.cmd === script.closesAt || script.closes(packet)) return void socket.end()
      const messageId = packet.messageId!
      if (packet.cmd === 'connect') {
        const connack = script.connack(packet)
        if (connack === 'close') return void socket.end()
        protocolVersion = connack.returnCode === undefined ? packet.protocolVersion! : 4
        script.send = send
        send({ cmd: 'connack', sessionPresent: true, reasonCode: 0, returnCode: 0, ...connack })
      } else if (packet.cmd === 'publish') {
        const answer = script.answer(packet.payload.toString())
        if (answer === 0) script.accepted.push(packet.payload.toString())
        if (answer === 'close') socket.end()
        else if (answer !== 'silent' && packet.qos > 0) send({ cmd: 'puback', messageId, reasonCode: answer })
      } else if (packet.cmd === 'subscribe')
        send({ cmd: 'suback', messageId, granted: packet.subscriptions.map(({ topic }) => script.granted(topic)) })
      else if (packet.cmd === 'unsubscribe') send({ cmd: 'unsuback', messageId, granted: [0] })
      else if (packet.cmd === 'pingreq') send({ cmd: 'pingresp' })
      script.handled(packet)
    })
  })
  return Object.assign(script, server)
}

export const numbers = (count: number): string[] => Array.from({ length: count }, (_, n) => String(n))
