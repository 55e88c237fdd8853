// @run full
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryFolder, type TestBroker } from '../support/broker.ts'
import { Cluster } from '../support/cluster.ts'
import { Godwit, godwit } from './godwit.ts'
import { publish, received, shell, subscriber } from './destinations.ts'

// The commands that use a running broker and are in no other test of a cluster.

async function setUp() {
  const folder = temporaryFolder()
  const config = join(folder, 'godwit.yaml')
  writeFileSync(config, "deadLetters: { filters: ['lamp'] }\n")
  const cluster = await Cluster.start(['a', 'b', 'c'], undefined, ['--config', config])
  const shellWith = (...flags: string[]) =>
    shell((args) => godwit([...args, ...flags], { env: { XDG_CONFIG_HOME: folder } }))
  const run = shellWith()
  const node = (name: string) => {
    const { data, url, ports } = cluster.node(name)
    const broker = { port: ports.client } as TestBroker
    return { data, url, broker, run: shellWith('--data', data) }
  }
  return { cluster, folder, config, run, a: node('a'), b: node('b'), c: node('c') }
}

type Nodes = Awaited<ReturnType<typeof setUp>>

async function simulateAndCheckConformance({ run, a, b, c }: Nodes): Promise<void> {
  const reader = await subscriber(c.broker, 'reader', 'simulate/+/telemetry')
  const simulated = await run(`simulate ${a.url} -n 3 --interval 0.01 --seconds 0.1 --drop 30 --seed 7 --json`)
  expect(simulated).toMatch(/"readings":30.*"failures":0/)
  for (let count = 0; count < 30; count++) {
    const { payload, messageId } = await reader.expect('publish')
    expect(String(payload)).toContain('"sequence"')
    reader.send({ cmd: 'puback', messageId: messageId as number })
  }
  await reader.disconnect()
  const results = await Promise.all(
    [`${b.url} -V 311`, `${c.url} -V 5`].map((to) => run(`conformance ${to} --timeout 60`)),
  )
  for (const result of results) expect(result).toContain(' passed, 0 failed, 0 skipped')
  for (const node of [a, b, c])
    for (const list of ['sessions', 'retained']) await expect.poll(() => node.run(`${list} ls --no-headers`)).toBe('')
}

async function useClients({ cluster, run, a, b }: Nodes): Promise<void> {
  const responder = await subscriber(b.broker, 'responder', 'request')
  const response = run(`rr -L ${a.url} -t request -e response -m ping -W 60`)
  responder.publish('response', `re: ${await received(responder)}`)
  expect(await response).toBe('re: ping\n')
  for (const mode of ['pub -C 100 -q 1', 'conn -n 5 --hold 0', 'latency --rate 50 --seconds 0.2'])
    await run(`bench ${mode} -p ${a.broker.port}`)
  const counting = new Godwit(`bench sub -p ${a.broker.port} -t counted -C 1 --seconds 60`.split(' '))
  await expect.poll(() => b.run('subs match counted --no-headers')).not.toBe('')
  await cluster.untilConsistent()
  responder.publish('counted', 'x'.repeat(100))
  expect(await counting.code, counting.err.text).toBe(0)
  await a.run('sessions drain --node b --count 1')
  await responder.expectDisconnect(0x9c)
}

async function moveMessages({ run, folder, a, b, c }: Nodes): Promise<void> {
  const lamp = `sub -L ${b.url} -i lamp -c -q 1 -t lamp`
  await run(`${lamp} -E`)
  await publish(a.broker, 'lamp', 'on')
  await a.run(`queue export lamp --output ${folder}/queue`)
  await c.run(`queue import lamp ${folder}/queue`)
  await a.run('sessions rm lamp --yes')
  expect((await c.run('dlq ls')).match(/session-ended\tlamp/g)).toHaveLength(2)
  expect(await a.run('dlq show 0 --node b')).toContain('\non\n')
  const moved = await subscriber(c.broker, 'lamp', 'other')
  await a.run('dlq replay 0 --node b')
  expect(await received(moved)).toBe('on')
  await c.run('dlq rm 0 --node b --yes', 4)
  expect(await c.run('dlq rm --all --node a --yes')).toBe('0 messages were removed\n')
  expect(await a.run('dlq replay --client lamp --yes')).toBe('1 message was replayed\n')
  expect(await received(moved)).toBe('on')
  for (const { broker } of [a, b]) await publish(broker, '$delayed/3600/later', 'x')
  expect(await c.run('delayed rm -t later --yes')).toBe('2 messages were cancelled\n')
  expect(await a.run('dlq ls --no-headers')).toBe('')

  await a.run('retained set rate 1')
  await a.run(`retained export --output ${folder}/retained`)
  await a.run('retained set rate 2')
  await expect.poll(() => b.run('retained get rate')).toBe('2')
  await b.run(`retained import ${folder}/retained`)
  await expect.poll(() => a.run('retained get rate')).toBe('1')
}

async function changeDestinations({ cluster, a, c }: Nodes): Promise<void> {
  for (const kind of ['queues', 'streams']) await a.run(`${kind} add jobs --filter job --node b`)
  await cluster.untilConsistent()
  await publish(a.broker, 'job', 'x', 'y')
  for (const kind of ['queues', 'streams']) expect(await c.run(`${kind} show jobs --json`)).toContain('"messages":2')
  expect(await c.run('queues purge jobs --yes')).toContain('2 messages')
  await c.run('streams reset jobs g --to latest')
  await a.run('streams rewind jobs g --by 1')
  expect(await c.run('streams offsets jobs --json')).toContain('"offset":1')
  await a.run('streams trim jobs --before 1 --yes')
  expect(await c.run('streams peek jobs --payload --no-headers')).toMatch(/^1\t.*\ty\n$/)
  expect(await c.run('streams ls --json')).toContain('"messages":1')
}

async function inspect({ run, config, a, b }: Nodes): Promise<void> {
  expect(await run(`check conn ${a.url} -w 60 -c 60`)).toContain('CONN OK')
  for (const check of ['disk -w 1M -c 1M', 'cert -w 1 -c 1', 'lag -w 60 -c 60'])
    expect(await b.run(`check ${check}`)).toContain(' OK')
  expect(await b.run('dashboard')).toContain('/#login=')
  expect(await b.run('tenants --json')).toContain('"tenants":[]')
  expect(await b.run(`config diff ${config}`, 1)).toContain('cluster')
  // Its exit code depends on the machine.
  expect((await godwit(['doctor', '--data', b.data])).out).toMatch(/^ok\tcluster/m)
  await b.run('context add second')
  expect(await run('cluster status --context second')).toContain('b\tself')
}

test(
  'commands work at one node with the clients and messages of others',
  { tags: ['full'], timeout: 600_000 },
  async () => {
    const nodes = await setUp()
    for (const step of [simulateAndCheckConformance, useClients, moveMessages, changeDestinations, inspect])
      await step(nodes)
  },
)
