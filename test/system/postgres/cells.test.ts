import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { connectAsync, connect, type IClientOptions, type MqttClient } from 'mqtt'
import { generate, type IConnectPacket } from 'mqtt-packet'
import { expect, onTestFinished, test } from 'vitest'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { Authority } from '../../support/authority.ts'
import { Cluster, type Node } from '../../support/cluster.ts'
import { freePort, Program, root } from '../../support/program.ts'
import { startPostgres } from './server.ts'

const host = '127.0.0.1'
const logIn = { username: 'meter', password: 's3cret' }
const read = (name: string): string => readFileSync(join(root, name), 'utf8')
const shippedMap = read('deploy/haproxy/cells.map')
const ids = (prefix: string): string[] => Array.from({ length: 24 }, (_, at) => `${prefix}${1000 + at}`)

/** Starts three nodes with the configuration of the guide. */
function startCell(name: string, databasePort: number): Promise<Cluster> {
  const yaml = /```yaml\n(.*?)```/s.exec(read('docs/guides/cells.md'))![1]!
  // Without a listener for direct clients, a node does not print the line for which `Cluster` waits.
  const direct = `ws://${host}:0`
  const local = yaml
    .replace('listeners:\n', `$&  - url: ${direct}\n`)
    .replaceAll(/mqtt@[\w.]+\/\w+/g, `godwit@${host}:${databasePort}/postgres`)
    .replaceAll(/10\.0\.0\.\d/g, host)
    .replace('cell1', name)
  const file = new AuthFiles().write('godwit.yaml', `${local}permissions: allow-all\n`)
  return Cluster.start(['a', 'b', 'c'], undefined, ['-c', file, '--listen', direct])
}

/** Runs the shipped configuration with the addresses of these cells, and without the other cells. */
async function startProxy(cells: readonly Cluster[], map: string) {
  const files = new AuthFiles()
  const authority = await Authority.make('ours')
  const { cert, key } = await authority.issue('CN=proxy')
  files.write('server.pem', `${cert.pem}\n${key.pem}\n`)
  files.write('cells.map', map)
  const ports = new Map<string, number>()
  for (const port of ['1883', '8883', '1900', '1901', '1902']) ports.set(port, await freePort())
  const addressOf = ({ data, ports: { client } }: Node): string => {
    // A stopped node has no admin listener.
    const admin = existsSync(join(data, 'admin')) ? new URL(readFileSync(join(data, 'admin'), 'utf8')).port : client
    return `${host}:${client} port ${admin}`
  }
  const config = read('deploy/haproxy/haproxy.cfg')
    .replaceAll(/^ {2}(user|group) .*\n|\/etc\/haproxy\//gm, '')
    .replace(/maxconn \d+/, 'maxconn 200')
    .replaceAll(/^backend cell(\d)\n(.+\n)+/gm, (section, cell: string) =>
      Number(cell) <= cells.length ? section : '',
    )
    .replaceAll(/bind [\d.]*:(\d+)/g, (_, port: string) => `bind ${host}:${ports.get(port)!}`)
    .replaceAll(/10\.0\.(\d)\.(\d):1883/g, (_, cell, node) => addressOf(cells[cell - 1]!.nodes[node - 1]!))
  files.write('haproxy.cfg', config)
  const program = new Program('/usr/sbin/haproxy', ['-W', '-db', '-f', 'haproxy.cfg'], {
    cwd: files.folder,
    group: true,
  })
  await program.err.until('Loading success')
  const port = (shipped: number): number => ports.get(String(shipped))!
  const cellOf = async (id: string): Promise<string | number> => {
    const answer = await fetch(`http://${host}:${port(1900)}/?${new URLSearchParams({ client: id }).toString()}`)
    return answer.ok ? answer.text() : answer.status
  }
  return { program, port, cellOf, ca: authority.cert.pem }
}

interface Device {
  readonly client: MqttClient
  readonly hasSession: boolean
}

/** Connects once, with a persistent session. Undefined: the connection was closed or refused. */
function open(port: number, clientId: string, options: IClientOptions = {}): Promise<Device | undefined> {
  const client = connect({ host, port, clientId, clean: false, reconnectPeriod: 0, ...logIn, ...options })
  onTestFinished(() => void client.end(true))
  return new Promise((resolve) => {
    client.on('connect', ({ sessionPresent }) => resolve({ client, hasSession: sessionPresent }))
    client.on('error', () => resolve(undefined)).on('close', () => resolve(undefined))
  })
}

async function nodeOf({ nodes }: Cluster, id: string): Promise<string> {
  const { node, state } = await nodes[0]!.ask<{ node: string; state: string }>(`/v1/sessions/${id}`)
  return state === 'online' ? node : state
}

/** Connects the devices, each as soon as it is accepted. @returns their nodes, and whether they had a session */
function place(port: number, cell: Cluster, devices: readonly string[]) {
  return Promise.all(
    devices.map(async (id) => {
      let device: Device | undefined
      await expect.poll(async () => (device = await open(port, id)), { interval: 500 }).toBeDefined()
      const node = await nodeOf(cell, id)
      await device!.client.endAsync()
      return { node, hasSession: device!.hasSession }
    }),
  )
}

/** Devices that send each number once, so that only the broker can double one. */
class Readings {
  readonly acknowledged: number[] = []
  #next: number

  constructor(first: number) {
    this.#next = first
  }

  async start(port: number, devices: readonly string[]): Promise<void> {
    for (const id of devices) {
      const { client } = (await open(port, id))!
      const send = (): void => {
        const value = this.#next++
        client.publish(`meters/${id}`, JSON.stringify({ value }), { qos: 1 }, (error) => {
          if (error) return
          this.acknowledged.push(value)
          setTimeout(() => client.connected && send(), 20)
        })
      }
      send()
    }
  }

  async progress(): Promise<void> {
    const wanted = this.acknowledged.length + 50
    await expect.poll(() => this.acknowledged.length).toBeGreaterThan(wanted)
  }
}

const will = { topic: 'meters/last', payload: Buffer.from('{}'), qos: 1, retain: true } as const
const userProperties = Object.fromEntries(Array.from({ length: 8 }, (_, at) => [`name${at}`, 'x'.repeat(100)]))
const forms: Record<string, IClientOptions> = {
  'MQTT 3.1': { protocolId: 'MQIsdp', protocolVersion: 3 },
  'a will': { will },
  'a long will': { will: { ...will, payload: Buffer.alloc(14_000) } },
  'MQTT 5': {
    protocolVersion: 5,
    properties: { sessionExpiryInterval: 3600, receiveMaximum: 9, requestResponseInformation: true, userProperties },
    will: { ...will, properties: { willDelayInterval: 5, contentType: 'text/json', userProperties } },
  },
}

/** A CONNECT with a remaining length of 256, whose first byte alone reads as 0. */
function connectOf256(clientId: string): Buffer {
  const packet = (bytes: number): IConnectPacket => ({
    cmd: 'connect',
    clientId,
    clean: false,
    username: logIn.username,
    password: Buffer.from(logIn.password),
    will: { ...will, payload: Buffer.alloc(bytes) },
  })
  return generate(packet(200 + 259 - generate(packet(200)).length))
}

test('two cells behind HAProxy keep their devices, and fill one table while one of them is stopped', async () => {
  const { port: databasePort, query } = await startPostgres()
  await query(`create table devices (serial text, secret text); create table readings (time timestamptz, value int);
    insert into devices values ('${logIn.username}', '${await quickHash(logIn.password)}')`)
  const [one, two] = await Promise.all([startCell('cell1', databasePort), startCell('cell2', databasePort)])
  const [idsOfOne, idsOfTwo] = [ids('meter-00'), ids('meter-05')]
  const [known, added] = [idsOfOne[0]!, idsOfTwo[0]!]

  // The fleet begins with one cell.
  const first = await startProxy([one], shippedMap.replace(/^.* cell2\n/m, ''))
  const placesInOne = await place(first.port(1883), one, idsOfOne)
  const nodesInOne = placesInOne.map(({ node }) => node)
  expect(new Set(nodesInOne)).toEqual(new Set(['a', 'b', 'c']))
  expect([await open(first.port(1883), added), await first.cellOf(added)]).toEqual([undefined, 404])
  await first.program.out.until(`client "${added}" mqtt/<NOSRV> PR`)

  // Another instance has the second cell, and a last line that also matches the known devices.
  const map = `${shippedMap}^meter- cell2\n`
  const proxy = await startProxy([one, two], map)
  const port = proxy.port(1883)
  const resumed = (nodes: readonly unknown[]) => nodes.map((node) => ({ node, hasSession: true }))
  expect(await place(port, one, idsOfOne)).toEqual(resumed(nodesInOne))
  const nodesInTwo = (await place(port, two, idsOfTwo)).map(({ node }) => node)
  expect(await Promise.all([known, added, 'meter-ä +&', 'x'].map(proxy.cellOf))).toEqual([
    'cell1',
    'cell2',
    'cell2',
    404,
  ])

  // No form of CONNECT changes the node.
  const tls = { protocol: 'mqtts', port: proxy.port(8883), ca: proxy.ca } as const
  for (const [at, [form, options]] of Object.entries({ ...forms, TLS: tls }).entries()) {
    const device = await open(port, idsOfOne[at]!, options)
    // The CONNACK of MQTT 3.1 has no flag for a present session.
    const expected = [form !== 'MQTT 3.1', nodesInOne[at]]
    expect([device?.hasSession, await nodeOf(one, idsOfOne[at]!)], form).toEqual(expected)
    await device!.client.endAsync()
  }
  const socket = connectTcp({ host, port, noDelay: true })
  const packet = connectOf256(known)
  for (const piece of [packet.subarray(0, 2), packet.subarray(2, 20), packet.subarray(20)]) {
    // HAProxy reads the previous piece before it answers this request.
    await proxy.cellOf(known)
    await new Promise((resolve) => socket.write(piece, resolve))
  }
  const [connack] = (await Promise.race([once(socket, 'data'), once(socket, 'close')])) as [unknown]
  expect([connack, await nodeOf(one, known)]).toEqual([Buffer.from([0x20, 2, 1, 0]), nodesInOne[0]])
  await once(socket.end(generate({ cmd: 'disconnect' })), 'close')
  expect(await open(port, known, { will: { ...will, payload: Buffer.alloc(20_000) } })).toBeUndefined()
  expect(await open(port, '', { clean: true })).toBeUndefined()
  expect(await open(port, known, { password: 'wrong' })).toBeUndefined()

  // A backend needs no client id to reach the cell of a device.
  const { client: device } = (await open(port, added))!
  await device.subscribeAsync('commands')
  const command = new Promise((resolve) => device.once('message', (_, payload) => resolve(String(payload))))
  for (const cellPort of [1901, 1902]) {
    const backend = await connectAsync(`mqtt://${host}:${proxy.port(cellPort)}`, { clientId: '', ...logIn }, false)
    await backend.publishAsync('commands', `through ${cellPort}`, { qos: 1 })
    await backend.endAsync()
  }
  expect(await command).toBe('through 1902')
  await device.endAsync()

  // The second cell is killed under load.
  const readings = [new Readings(0), new Readings(1e6)] as const
  await Promise.all([readings[0].start(port, idsOfOne.slice(0, 4)), readings[1].start(port, idsOfTwo.slice(0, 4))])
  await Promise.all(readings.map((each) => each.progress()))
  await Promise.all(two.nodes.map((node) => node.kill()))
  expect(await open(port, added)).toBeUndefined()
  await proxy.program.out.until('backend cell2 has no server available')
  expect(await open(port, added)).toBeUndefined()
  await readings[0].progress()
  const inserted = async () => (await query('select value from readings')).map(({ value }) => value as number)
  await expect.poll(inserted).toContain(readings[0].acknowledged.at(-1))

  // Only the devices of a stopped node change their node.
  await one.node('c').stop()
  const another: unknown = expect.stringMatching(/^[ab]$/)
  expect(await place(port, one, idsOfOne)).toEqual(resumed(nodesInOne.map((node) => (node === 'c' ? another : node))))

  // The second cell returns, and HAProxy restarts.
  await proxy.program.kill()
  await Promise.all(two.nodes.map((node) => node.start()))
  await two.untilConnected()
  const restarted = await startProxy([one, two], map)
  expect(await place(restarted.port(1883), two, idsOfTwo)).toEqual(resumed(nodesInTwo))
  await readings[1].start(restarted.port(1883), idsOfTwo.slice(0, 4))
  await readings[1].progress()
  await restarted.program.kill()

  const acknowledged = readings.flatMap((each) => each.acknowledged)
  const missing = async () => {
    const values = new Set(await inserted())
    return acknowledged.filter((value) => !values.has(value))
  }
  await expect.poll(missing).toEqual([])
  expect(await query('select value from readings group by value having count(*) > 1')).toEqual([])
  expect((await query("select stream from godwit_positions where output = 'readings'")).length).toBeGreaterThan(1)
})
