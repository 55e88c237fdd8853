import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { Announcements } from '../../src/admin/alarms/announcements.ts'
import { StoredTokens } from '../../src/admin/callers/stored-tokens.ts'
import { DashboardLogIns } from '../../src/admin/dashboard/log-ins.ts'
import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { noControl } from '../../src/fleet/commands/rows.ts'
import { trialKey, trialRow } from '../../src/fleet/desired/rows.ts'
import { deviceKey } from '../../src/fleet/devices/keys.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { format } from '../../src/base/platform/files/store-format.ts'
import { readStore } from '../../src/store/inspect/offline.ts'
import { ownerOf } from '../../src/base/quotas/quotas.ts'
import { tableNames, tableNumbers } from '../../src/store/tables/names.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../protocols/amqp/support/client.ts'
import { Godwit } from '../cli/godwit.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { send, shown, sleeping } from '../fleet/commands/stored/kit.ts'
import { gapsOf, listOf } from '../fleet/devices/kit.ts'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'
import { temporaryFolder } from '../support/broker.ts'
import { SeededRandom } from '../support/random.ts'
import { saveFolder } from './golden/folders.ts'
import { persistent, sizes } from './golden/make-state.ts'
import { machinesOf, nodeFolders, received, startAll } from './golden/whole-state.ts'
import { goldenPart } from './golden/parts.ts'

// Stores of three nodes that were killed during a partition, with the state that format 7 has added.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const output = bufferDefinition('far', { filters: ['out/#'], node: 'c' })
const named = new Map([['$stream/named', { ...streamDefaults, node: 'c' }]])
const ann = { ...persistent, username: 'ann' }
const stored = {
  definition: { connector: 'db', filter: 'x' },
  kind: 'postgres',
  buffer: bufferDefinition('stored', { filters: ['x'] }),
}
const device = { id: 'sensor', user: 'ann', tenant: undefined }
const person = { user: 'ann', source: 'users', groups: ['admins'], hashes: ['fingerprint'] }
const token = { name: 'portal', rights: { scope: 'command', limit: { where: 'site=north' } }, createdMs: 1 } as const
const alarm = {
  id: '1',
  alarm: 'disk',
  severity: 'critical',
  names: {},
  text: 'full',
  remedy: 'wait',
  since: '',
  node: 'a',
}
const attempt = {
  signature: 1,
  state: 'stuck',
  reason: 'no-report',
  copies: 4,
  sentMs: 1,
  sinceMs: 0,
  relapses: 0,
  mayBeMissed: false,
  isCorrection: false,
} as const
const shelves = ['a', 'b', 'c', 'd']

goldenPart('state', (to) => makePartition(join(to, 'partition')))

test('new stores have the same content as the stored ones', () => {
  const folder = temporaryFolder()
  makePartition(folder)
  expectPartition(folder)
})

test.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'partition'))))('%s', (name) =>
  expectPartition(join(here, name, 'partition')),
)

test('the stores of the current format have a row in each table from format 7 on', async () => {
  const golden = join(here, `state-${format}`)
  const used = new Set<string>()
  for (const folder of ['services', 'mesh', 'sparkplug']) {
    const listed = new Godwit(['store', 'ls', '--json', join(golden, folder)])
    expect(await listed.code).toBe(0)
    for (const table of Object.keys((JSON.parse(listed.out.text) as { tables: object }).tables)) used.add(table)
  }
  for (const folder of ['partition', 'kafka', 'transactions'])
    for (const { disk, name } of machinesOf(nodeFolders(join(golden, folder))).machines.values())
      for (const [table, { size }] of readStore({ disk, storeId: name.charCodeAt(0) }).tables)
        if (size > 0) used.add(table)
  const empty = tableNames.filter((name) => tableNumbers[name] >= 100 && !used.has(name))
  expect(empty, 'write a row in makePartition, and make the golden stores of the new format again').toEqual([])
})

function makePartition(to: string): void {
  const { attach } = new SimulatedOutputs([output])
  const cluster = new TestCluster(['a', 'b', 'c'], {
    keeps: sizes,
    joinsAll: true,
    logIns: true,
    withBroker: withAmqp(attach),
  })
  cluster.run(5000)
  const sensor = cluster.client('a', 'sensor', ann)
  sensor.publish('site/name', 'retained', 1, { retain: true })
  define(cluster, 'a', 'deleted')
  cluster.publish(sensor, 'deleted/a', ['0', '1'])
  cluster.machine('a').broker.destinations.delete('$stream/deleted')
  cluster.machine('a').broker.parts.accounts.remove('gone')
  cluster.machine('a').broker.bans.add({ client: 'banned', reason: '', createdMs: 1, expiresMs: 2 })
  storedOutputs(cluster).set('stored', stored)
  cluster
    .machine('a')
    .broker.parts.collections.of('used-passwords')
    .set('ann', { ids: ['rotation'] })
  cluster.machine('a').broker.parts.collections.of('listed-names').setInitial('ann', { wasListed: true })
  cluster.machine('a').broker.devices.setAttributes(device, new Map([['site', 'north']]))
  const { broker } = cluster.machine('a')
  logInsOf(broker).create({ scope: 'admin', person })
  tokensOf(broker).add(token)
  const events = new Announcements(broker.parts.replicatedTables).update([alarm], () => true, 0, 0)
  expect([...events]).toEqual([['raised', alarm]])
  const command = send(broker, [sleeping('pump'), sleeping('valve')], {
    expectsAnswer: true,
    expiresSeconds: 86_400,
    owner: 'limit',
  })
  broker.commands.answered({ command, index: 0 }, Buffer.from('done'))
  writeDesired(broker)
  topologyOn(cluster)
    .exchange('logs', 'topic')
    .link('amq.fanout', 'logs')
    .queue('errors')
    .bind('errors', 'logs', '#.error')
  const ended = cluster.client('c', 'ended', ann)
  cluster.subscribe(ended, 'site/#')
  ended.disconnect()
  const pumps = ['mqttjs_00000001', 'mqttjs_00000002'].map((id) =>
    cluster.client('a', id, { username: 'pumps', clean: true, expirySeconds: 0 }),
  )
  for (const pump of pumps) cluster.subscribe(pump, 'pumps/set')
  cluster.run(1000)

  cluster.partition(['a', 'b'], ['c'])
  cluster.run(15_000)
  sensor.publish('out/a', 'QoS 0', 0)
  cluster.client('a', 'ended', { username: 'ann', clean: true, expirySeconds: 0 }).disconnect()
  define(cluster, 'c', 'pending')
  cluster.publish(cluster.client('c', 'meter', ann), 'pending/a', ['kept'])
  define(cluster, 'a', 'new')
  define(cluster, 'a', 'former')
  cluster.machine('a').broker.destinations.delete('$stream/former')
  cluster.machine('a').broker.destinations.configure(named)
  const inbox = cluster.client('a', 'inbox', ann)
  cluster.subscribe(inbox, 'in/#')
  inbox.disconnect()
  for (const name of shelves) sensor.publish(`shelf/${name}`, name, 1, { retain: true })
  const slow = cluster.client('a', 'slow', { ...ann, acks: false, receiveMaximum: 1 })
  cluster.subscribe(slow, 'shelf/#')
  // Live traffic overtakes the retained messages of an offline client.
  slow.drop()
  cluster.run(100)
  sensor.publish('shelf/c', 'new', 1, { retain: true })
  const unfinished = cluster.client('a', 'unfinished', ann)
  unfinished.onPacket = ({ cmd }) => void (cmd === 'pubrec' && unfinished.drop())
  unfinished.publish('in/a', 'not released', 2)
  cluster.run(1500)
  for (const { name, disk } of cluster.machines.values()) saveFolder(disk, name.charCodeAt(0), join(to, name))
}

function expectPartition(golden: string): void {
  const outputs = new SimulatedOutputs([output])
  // A running node closes the attempt, because its configuration has no such message.
  const loadedAttempts: unknown[] = []
  const withBroker = withAmqp((broker, ...rest) => {
    loadedAttempts.push(broker.desired.attempts.get(deviceKey(sleeping('pump'))).get('config'))
    return outputs.attach(broker, ...rest)
  })
  const cluster = machinesOf(nodeFolders(golden), { logIns: true, withBroker })
  startAll(cluster)
  if (!/state-(7|8|9|10|11|12|13)\b/.test(golden)) expectDesired(cluster.machine('a').broker, loadedAttempts)
  cluster.run(20_000)
  expect(outputs.table('far').rows).toMatchObject([{ text: 'QoS 0', user: 'ann' }])
  for (const { broker } of cluster.machines.values())
    expect(broker.parts.retained.get('site/name')!.origin.retainedOwner).toBe(ownerOf(undefined, 'ann'))
  expect(cluster.machine('a').broker.parts.accounts.hasEnded('gone', undefined)).toBe(true)
  expect(cluster.machine('a').broker.parts.pastBans.since({ client: 'banned' }, 0)).toBeDefined()
  expect(storedOutputs(cluster).get('stored')).toEqual(golden.includes('state-7') ? undefined : stored)
  const sensors = listOf(cluster.machine('a').broker).filter(({ id }) => id === device.id)
  const listed = { ...device, isConnected: false, lastMessageMs: expect.any(Number) as number }
  expect(sensors).toMatchObject(
    /state-(7|8|9|10)\b/.test(golden) ? [] : [{ ...listed, attributes: new Map([['site', 'north']]) }],
  )
  const { broker } = cluster.machine('a')
  expect(gapsOf(broker)).toMatchObject(
    /state-(7|8|9|10|11)\b/.test(golden) ? [] : [{ user: 'pumps', connected: 0, most: 2 }],
  )
  expect(logInsOf(broker).all()).toMatchObject(
    /state-(7|8|9|10)\b/.test(golden) ? [] : [[expect.any(String), { scope: 'admin', node: 'a', person }]],
  )
  const tokens = Array.from(tokensOf(broker).all(), ([, one]) => one)
  expect(tokens).toEqual(/state-(7|8|9|10|11|12|13)\b/.test(golden) ? [] : [token])
  const raised = new Announcements(broker.parts.replicatedTables).raised()
  expect(raised).toEqual(/state-(7|8|9|10|11|12|13)\b/.test(golden) ? [] : [alarm])
  const commands = Array.from(broker.commands.latest(Infinity).reverse(), (command) => [
    command.topic,
    command.payload,
    ...shown(broker, command),
    broker.commands.answerOf({ command, index: 0 })?.payload,
  ])
  expect(commands).toEqual(
    /state-(7|8|9|10)\b/.test(golden)
      ? []
      : [['devices/%c/set', Buffer.from('off'), 'answered - succeeded', 'waiting offline open', Buffer.from('done')]],
  )
  expect(broker.commands.latest(1)[0]?.owner).toBe(/state-(7|8|9|10|11|12|13)\b/.test(golden) ? undefined : 'limit')
  const answers = ['a.error', 'a'].map((key) => topologyOn(cluster).publish('amq.fanout', key))
  expect(answers).toEqual([/state-(7|8|9|10)\b/.test(golden) ? 'return' : 'ack', 'return'])
  expect(cluster.client('c', 'ended', ann).present).toBe(false)
  expect(read(cluster, 'pending')).toEqual(['0 kept'])
  define(cluster, 'b', 'deleted')
  cluster.publish(cluster.client('b', 'meter', ann), 'deleted/a', ['again'])
  expect(read(cluster, 'deleted')).toEqual(['2 again'])
  expect(received(cluster, 'a', 'slow', ann)).toEqual(['a', 'b', 'new', 'd'])
  // The first packet id of this client is still held.
  const unfinished = cluster.client('a', 'unfinished', ann)
  unfinished.publish('in/a', 'not released', 2, { dup: true })
  cluster.run(200)
  expect(received(cluster, 'a', 'inbox', ann)).toEqual(['not released'])
}

function writeDesired({ desired: { values, attempts } }: FleetBroker): void {
  values.write(values.nextId(), { id: 'sensor', user: 'ann' }, [['interval', '60']])
  values.write(values.nextId(), { where: 'site=north', limit: { where: 'site=n*' } }, [['mode', 'eco']])
  const id = values.nextId()
  const stages = { size: 9, stopAfter: { amount: 5, isPercent: true }, control: noControl, hasEnded: false }
  values.writeRollout(id, { to: {}, values: { level: '3' }, ...stages })
  values.rows.merge(trialKey(id, deviceKey(device)), trialRow({ state: 'succeeded', atMs: 1 }))
  values.setPaused(true)
  attempts.set(deviceKey(sleeping('pump')), new Map([['config', attempt]]))
}

function expectDesired(broker: FleetBroker, loadedAttempts: readonly unknown[]): void {
  const { values } = broker.desired
  const sensor = listOf(broker).find(({ id }) => id === device.id)!
  const { now } = values.wantedBy(sensor, deviceKey(device))
  const wanted = Object.fromEntries(Array.from(now, ([name, change]) => [name, change.values.get(name)]))
  expect([wanted, values.isPaused]).toEqual([{ interval: '60', mode: 'eco', level: '3' }, true])
  expect(now.get('mode')?.to.limit).toEqual({ where: 'site=n*' })
  expect(loadedAttempts).toContainEqual(attempt)
}

function withAmqp(attach: SimulatedOutputs['attach']): SimulatedOutputs['attach'] {
  return (broker, ...rest) => {
    amqpOf(broker)
    return attach(broker, ...rest)
  }
}

function topologyOn(cluster: TestCluster): Topology {
  return new Topology(connectTo(cluster, 'a', { username: 'ann' }).channel())
}

function logInsOf({ parts }: FleetBroker): DashboardLogIns {
  return new DashboardLogIns({ clock: parts.clock, random: new SeededRandom(1) }, parts.replicatedTables, 'a')
}

function tokensOf({ parts }: FleetBroker): StoredTokens {
  return new StoredTokens(parts.collections, parts.store, { clock: parts.clock, random: new SeededRandom(1) })
}

function storedOutputs(cluster: TestCluster) {
  return cluster.machine('a').broker.parts.collections.of('stored-outputs')
}

function define(cluster: TestCluster, node: string, name: string): void {
  const { broker, process } = cluster.machine(node)
  const definition = { ...streamDefaults, filter: `${name}/#` }
  process.enter(() => broker.destinations.pending.define(`$stream/${name}`, definition, () => {}))
  cluster.run(1000)
}

/** `OFFSET TEXT` of each message of a stream. */
function read(cluster: TestCluster, name: string): string[] {
  const client = cluster.client('a', 'reader', { username: 'ann' })
  const lines: string[] = []
  client.onPacket = (packet) => {
    if (packet.cmd === 'publish')
      lines.push(`${String(packet.properties!.userProperties!['stream-offset'])} ${String(packet.payload)}`)
  }
  client.subscribe(`$stream/${name}`, 1, { 'stream-offset': 'earliest' })
  cluster.run(500)
  client.disconnect()
  return lines
}
