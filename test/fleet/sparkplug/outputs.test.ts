// @run slow
import { type EventEmitter, once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { birth, data, encoded } from '../../payloads/formats/sparkplug-payloads.ts'
import { Cluster, type Node } from '../../support/cluster.ts'
import { receiver } from '../../support/http-outputs.ts'
import { temporary } from '../../support/program.ts'

interface SparkplugClient extends EventEmitter {
  readonly client: mqtt.MqttClient
  publishNodeBirth(payload: object): void
  publishDeviceBirth(device: string, payload: object): void
  publishDeviceData(device: string, payload: object): void
}

const sparkplug = createRequire(import.meta.url)('sparkplug-client') as { newClient(options: object): SparkplugClient }
const filter = 'spBv1.0/+/DDATA/#'
const patience = { timeout: 60_000 }
const slow = { timeout: 240_000 }

/** Two nodes, with an output of each metric to a webhook. */
async function plant(source: object, streams = {}) {
  const rows = new Set<string>()
  const refused = new Set<string>()
  const { url } = await receiver((response, { body }) => {
    const metrics = [JSON.parse(body.toString())].flat() as { payload: { name: string; value: number } }[]
    const texts = metrics.map(({ payload }) => `${payload.name}=${payload.value}`)
    if (texts.some((text) => refused.has(text))) return void response.writeHead(422).end()
    for (const text of texts) rows.add(text)
    response.end()
  })
  const file = join(temporary(), 'godwit.yaml')
  const formats = [
    { filter: 'spBv1.0/#', format: 'sparkplug' },
    { filter: 'node/#', format: 'cbor' },
  ]
  const configure = (settings: object): void =>
    writeFileSync(
      file,
      JSON.stringify({ formats, streams, outputs: { o: { to: url, each: 'payload.metrics', ...settings } } }),
    )
  configure(source)
  const cluster = await Cluster.start(['a', 'b'], undefined, ['--config', file])
  const [a, b] = cluster.nodes as [Node, Node]
  const shows = (fields: object) => expect.poll(() => a.ask('/v1/outputs/o'), patience).toMatchObject(fields)
  await shows({ state: 'running' })
  await cluster.untilConsistent()
  const gets = async (...expected: string[]): Promise<void> => {
    await expect.poll(() => rows, patience).toEqual(new Set(expected))
    await shows({ lagMessages: 0 })
    rows.clear()
  }
  const restart = async (): Promise<void> => {
    await Promise.all([a.kill(), b.kill()])
    await Promise.all([a.start(), b.start()])
    await cluster.untilConnected()
  }
  const control = (action: string, body?: object) => a.ask(`/v1/outputs/o/${action}`, 'POST', body)
  return { a, b, refused, configure, shows, gets, restart, control }
}

/** For each name, a rebirth that gives it alias 1, and a value. */
async function report(node: Node, ...names: string[]): Promise<void> {
  const edge = sparkplug.newClient({
    serverUrl: node.url,
    groupId: 'g',
    edgeNode: 'n',
    clientId: 'edge',
    username: 'edge',
    password: 'none',
    version: 'spBv1.0',
  })
  onTestFinished(() => void edge.client.end(true))
  await once(edge, 'birth')
  for (const name of names) {
    edge.publishNodeBirth({ metrics: [] })
    edge.publishDeviceBirth('d', { metrics: [{ name, alias: 1, type: 'Int16', value: 0 }] })
    edge.publishDeviceData('d', { metrics: [{ alias: 1, type: 'Int16', value: -name.length }] })
  }
  await new Promise((resolve) => edge.client.end(false, {}, resolve))
}

async function connect(node: Node): Promise<mqtt.MqttClient> {
  const client = await mqtt.connectAsync(node.url, { reconnectPeriod: 0 })
  onTestFinished(() => client.endAsync(true))
  return client
}

test('names outlast rebirths on two nodes, a backlog, a kill, a replay, a move and a rewind', slow, async () => {
  const source = { filter, keep: '1h' }
  const { a, b, refused, configure, shows, gets, restart, control } = await plant({ ...source, node: 'a' })
  await control('pause')
  await report(b, 'rpm', 'heat')
  await shows({ lagMessages: 2 })
  await report(a, 'level')
  await shows({ lagMessages: 3 })
  // Its answer waits for the disk.
  await control('pause')
  await restart()
  refused.add('heat=-4')
  await control('resume')
  await gets('rpm=-3', 'level=-5')
  refused.clear()
  expect(JSON.stringify(await a.ask('/v1/dead-letters'))).not.toContain('heat')

  configure({ ...source, node: 'b' })
  for (const node of [a, b]) node.program.signal('SIGHUP')
  await shows({ node: 'b', state: 'running' })
  await a.ask('/v1/dead-letters/replay', 'POST', { all: true })
  await gets('heat=-4')
  await control('rewind', { to: 'earliest' })
  await gets('rpm=-3', 'heat=-4', 'level=-5')

  // The sequence has no gap on a, although b has got a newer birth.
  for (const [node, kind, payload] of [
    [a, 'DBIRTH', birth(0, 'old')],
    [b, 'DBIRTH', birth(0, 'new')],
    [a, 'DDATA', data(1)],
  ] as const)
    await (await connect(node)).publishAsync(`spBv1.0/g/${kind}/n/d`, payload, { qos: 1 })
  await expect
    .poll(async () => JSON.stringify(await b.ask('/v1/dead-letters')), patience)
    .toContain('a different connection')
  await gets()
})

test('a partitioned stream keeps the names, also in its segments', { ...slow, tags: ['full'] }, async () => {
  const { a, b, gets, restart, control } = await plant({ stream: 's' }, { s: { filter, partitions: 2 } })
  await control('pause')
  const expected: string[] = []
  // So that the messages fill a segment.
  const padding = encoded({ body: Buffer.alloc(30_000) })
  for (const [node, count] of [
    [a, 20],
    [b, 2],
  ] as const) {
    const client = await connect(node)
    const sent = [client.publishAsync('spBv1.0/g/DBIRTH/n/d', birth(0, node.name), { qos: 1 })]
    for (let number = 1; number <= count; number++) {
      sent.push(client.publishAsync('spBv1.0/g/DDATA/n/d', Buffer.concat([data(number, number), padding]), { qos: 1 }))
      expected.push(`${node.name}=${number}`)
    }
    await Promise.all(sent)
  }
  await restart()
  await control('resume')
  await gets(...expected)
  const { values } = await a.ask<{ values: { decoded: string }[] }>(
    '/v1/streams/s/values?payload=true&topic=spBv1.0/g/DDATA/n/d',
  )
  expect(values.at(-1)!.decoded).toContain('"name":"b"')
})
