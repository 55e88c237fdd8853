import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster } from '../../../support/cluster.ts'
import { type Program, startGodwit, temporary } from '../../../support/program.ts'
import { succeeds } from '../kit.ts'
import { readTopic } from './kit.ts'

// Each client writes four transactions to all partitions of NAME-in. It commits `first`, aborts `aborted`, leaves `fenced` open, and
// commits `last` with a second producer of the same id. A member of a group copies what it reads to NAME-out twice, together with its
// offsets: it aborts the first copy and commits the second. The client prints whether the older producer was fenced, and the offsets
// of the group after each copy.

const clients = {
  librdkafka: ['/usr/bin/python3', 'test/system/interop/kafka/transactions.py'],
  kafkajs: [process.execPath, 'test/system/interop/kafka/transactions.mjs'],
} as const
const topics = Object.keys(clients).flatMap((name) => [`${name}-in`, `${name}-out`])
const partitions = [0, 1, 2]
const patience = { timeout: 60_000, interval: 200 }

interface Addresses {
  readonly mqtt: string
  readonly kafka: string
}

test.each([1, 3])('the transactions of librdkafka and KafkaJS work with %i nodes', async (nodes) => {
  const addresses = await start(nodes)
  const leaders = async () => (await succeeds('kcat', ['-b', addresses.kafka, '-L'])).match(/leader \d+/g)
  await expect.poll(leaders, patience).toHaveLength(topics.length * partitions.length)
  expect(new Set(await leaders()).size).toBe(nodes)
  await Promise.all([check('librdkafka', addresses), check('kafkajs', addresses)])
})

async function start(nodes: number): Promise<Addresses> {
  const file = join(temporary(), 'godwit.yaml')
  const streams = Object.fromEntries(topics.map((name) => [name, { partitions: partitions.length }]))
  writeFileSync(file, JSON.stringify({ streams }))
  const flags = ['--config', file, '--listen', 'kafka://127.0.0.1:0']
  const kafkaOf = ({ out }: Program): string => /kafka:\/\/([\d.:]+)/.exec(out.text)![1]!
  if (nodes === 1) {
    const { program, urls } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', ...flags])
    return { mqtt: urls[0]!, kafka: kafkaOf(program) }
  }
  const cluster = await Cluster.start(['a', 'b', 'c'], undefined, flags)
  return { mqtt: cluster.node('a').url, kafka: kafkaOf(cluster.node('b').program) }
}

async function check(name: keyof typeof clients, addresses: Addresses): Promise<void> {
  const [program, script] = clients[name]
  // Each transaction takes two offsets, so `last` has the offset 6.
  expect(JSON.parse(await succeeds(program, [script, addresses.kafka, name])), name).toEqual({
    isFenced: true,
    offsets: [partitions.map(() => -1), partitions.map(() => 7)],
  })

  const values = async (topic: string, isolation: string) => {
    const flags = ['-X', `isolation.level=${isolation}`, '-X', 'fetch.wait.max.ms=50']
    const records = await readTopic(addresses.kafka, topic, flags)
    return partitions.map((index) => records.flatMap(({ partition, payload }) => (partition === index ? payload : [])))
  }
  const committed = partitions.map(() => ['first', 'last'])
  await expect.poll(() => values(`${name}-out`, 'read_committed'), patience).toEqual(committed)
  expect(await values(`${name}-in`, 'read_uncommitted')).toEqual(
    partitions.map(() => ['first', 'aborted', 'fenced', 'last']),
  )

  const reader = await mqtt.connectAsync(addresses.mqtt, { protocolVersion: 5 })
  onTestFinished(() => void reader.end(true))
  const payloads: string[] = []
  reader.on('message', (_, payload) => payloads.push(payload.toString()))
  const properties = { userProperties: { 'stream-offset': 'earliest' } }
  await reader.subscribeAsync(`$stream/${name}-in`, { qos: 1, properties })
  await expect.poll(() => payloads.sort(), patience).toEqual(committed.flat().sort())
}
