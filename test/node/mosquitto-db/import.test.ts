import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startNode } from '../../../src/node/node.ts'
import { numbers, startSite, watch } from '../../outputs/bridges/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker, type TestBrokerOptions } from '../../support/broker.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'
import { bySize } from '../../support/size.ts'
import { as, mayPublish, nodeOf, passwordLine } from '../kit.ts'
import { DbWriter, layouts, State } from './kit.ts'

const nowSeconds = Math.floor(Date.now() / 1000)
const silent = { debug() {}, info() {}, warn() {}, error() {} }

function site(db: DbWriter | Buffer) {
  const folder = temporaryFolder()
  const [file, data] = [join(folder, 'mosquitto.db'), join(folder, 'data')]
  writeFileSync(file, db instanceof DbWriter ? db.bytes : db, { mode: 0o444 })
  const replace = (next: DbWriter): void => {
    rmSync(file)
    writeFileSync(file, next.bytes)
  }
  const start = (options: TestBrokerOptions = {}) => startBroker({ ...options, data, config: { mosquittoDb: file } })
  return { file, data, start, replace }
}

async function resume(broker: TestBroker, clientId: string): Promise<RawClient> {
  const client = await RawClient.open(broker)
  client.send(connectPacket(5, { clientId, clean: false, properties: { sessionExpiryInterval: 60 } }))
  expect(await client.expect('connack')).toMatchObject({ sessionPresent: true })
  return client
}

/** The next packets, as `TYPE PACKET_ID PAYLOAD`. */
async function take(client: RawClient, count: number): Promise<string[]> {
  const lines: string[] = []
  while (lines.length < count) {
    const { cmd, messageId, payload } = await client.next()
    lines.push(`${cmd} ${messageId} ${(payload as string | null) ?? ''}`.trim())
  }
  await client.expectQuiet()
  return lines
}

const warnings = ({ log }: TestBroker): string[] =>
  log.flatMap(({ level, message }) => (level === 'warn' ? message : []))

const retainedOnly = (payload: string): DbWriter => new DbWriter().message(1, 'r', payload).retained(1)

async function retainedIn(broker: TestBroker): Promise<string> {
  const client = await RawClient.connect(broker)
  await client.subscribe('r')
  return String((await client.expect('publish')).payload)
}

test.for(Object.keys(layouts) as (keyof typeof layouts)[])(
  '%s: all that has not expired is imported',
  async (layout) => {
    const db = new DbWriter(layout)
      .message(4, 'a', 'expired', { expiresAt: nowSeconds - 5 })
      .message(3, 'a', 'first', { expiresAt: nowSeconds + 1000 })
      .message(2, 'a', 'second')
      .message(1, 'r', 'kept', { retain: true })
      .client('gone', { interval: 10, endsAt: nowSeconds - 5 })
      .queued('gone', 2, 1)
      .client('c', { user: 'ann', interval: 5000, endsAt: nowSeconds + 1000 })
      .queued('c', 3, 1)
      .queued('c', 4, 2)
      .queued('c', 2, 3)
      .subscription('c', '$share/g/s', 1, 8, 77)
      .retained(1)
    const { start, file } = site(db)
    const broker = await start()
    expect(broker.log.find(({ message }) => message === 'imported mosquitto.db')!.fields).toMatchObject({
      retained: 1,
      sessions: 1,
      subscriptions: 1,
      queued: 2,
      expiredSessions: 1,
      expiredMessages: 1,
    })
    expect(broker.node.broker.sessions.get('c')).toMatchObject({
      expirySeconds: 5000,
      username: layout === 'format 5' ? undefined : 'ann',
    })
    const client = await resume(broker, 'c')
    const first = await client.expect('publish')
    expect([String(first.payload), first.dup]).toEqual(['first', false])
    expect((first.properties as { messageExpiryInterval: number }).messageExpiryInterval).toBeLessThanOrEqual(1000)
    expect(await take(client, 1)).toEqual(['publish 3 second'])
    client.publish('s', 'x', { retain: true })
    expect(await client.expect('publish')).toMatchObject({ retain: true, properties: { subscriptionIdentifier: 77 } })
    expect([await retainedIn(broker), warnings(broker), readFileSync(file)]).toEqual(['kept', [], db.bytes])
  },
)

test.for([
  [1, 2, 3],
  [65_534, 65_535, 1],
  [40_000, 50_000, 7],
  [500, 900, 600],
])('in-flight messages keep the packet ids %j, also after a restart', async ([a, b, c]) => {
  const db = new DbWriter()
  for (const id of [1, 2, 3, 4]) db.message(id, 'a', `m${id}`)
  db.client('c')
    .queued('c', 1, a!, 2, State.waitForPubcomp)
    .queued('c', 2, b!, 2, State.waitForPubrec)
    .queued('c', 3, c!, 1, State.waitForPuback)
    .queued('c', 4, c! + 1, 2)
  const { start } = site(db)
  await (await start()).node.close()
  const lines = await take(await resume(await start(), 'c'), 4)
  expect(lines.slice(0, 3).sort()).toEqual([`pubrel ${a}`, `publish ${b} m2`, `publish ${c} m3`].sort())
  expect(lines[3]).toMatch(/ m4$/)
})

test('limits drop nothing, and the log says what differs', async () => {
  const db = new DbWriter()
  for (const id of [1, 2, 3]) db.message(id, `t${id}`, `m${id}`, { qos: id - 1 })
  db.client('c').queued('c', 1, 0, 0).queued('c', 2, 1).queued('c', 3, 2).queued('c', 9, 3)
  const broker = await site(db.retained(2).retained(3)).start({
    limits: { queueMessages: 1, retainedMessages: 1, sessionExpirySeconds: 3600 },
  })
  expect(await take(await resume(broker, 'c'), 3)).toEqual(['publish 1 m1', 'publish 2 m2', 'publish 3 m3'])
  expect(['t2', 't3'].map((topic) => broker.node.broker.retained.get(topic)?.payloadLength)).toEqual([2, 2])
  expect(warnings(broker).join('\n')).toMatch(/does not contain.*QoS 0.*limits.queueMessages.*sessionExpirySeconds/s)
})

test.for([
  ['its name', 'local.host.b', 'other/#'],
  ['its filters', 'custom', 'a/#'],
] as const)('the queue of a bridge is found by %s, and is sent in order', async ([, clientId, filter]) => {
  const payloads = numbers(clientId === 'custom' ? 3 : bySize(1500, 5000))
  const db = new DbWriter()
  for (const payload of payloads) db.message(Number(payload), 'a/x', payload, { qos: 1 })
  db.client(clientId, { port: 0, interval: 0 })
  for (const payload of payloads) db.queued(clientId, Number(payload), 1)
  const { data, file } = site(db.subscription(clientId, filter, 1, 12))
  const remote = await startBroker({ limits: { queueMessages: 10_000 } })
  const there = await watch(remote.port)
  const bridge = { url: `mqtt://127.0.0.1:${remote.port}`, out: 'a/#' }
  const local = await startSite(bridge, { data, config: { mosquittoDb: file } })
  local.publish('a/x', 'new')
  await there.has([...payloads, 'new'].map((payload) => `a/x ${payload}`))
  expect(local.node.broker.sessions.size).toBe(0)
})

test('the import happens once, and a later start says that the file has changed', async () => {
  const { start, replace } = site(retainedOnly('old'))
  await (await start()).node.close()
  const second = await start()
  await second.node.close()
  replace(retainedOnly('newer'))
  const third = await start()
  expect([warnings(second), warnings(third), await retainedIn(third)]).toEqual([
    [],
    ['mosquitto.db has changed since it was imported, and will not be imported again'],
    'old',
  ])
})

test('a start that fails because Mosquitto still has the port leaves the import to the next one', async () => {
  const { start, replace } = site(retainedOnly('old'))
  const { port } = await startBroker()
  await expect(start({ listener: { port } as object })).rejects.toThrow()
  replace(retainedOnly('at the stop'))
  expect(await retainedIn(await start())).toBe('at the stop')
})

test('what a killed import has left does not count', async () => {
  const other = site(retainedOnly('partial'))
  await (await other.start()).node.close()
  const { start, data } = site(retainedOnly('complete'))
  mkdirSync(data)
  for (const name of ['store.json', 'imported', 'index'])
    cpSync(join(other.data, name), join(data, name), { recursive: true })
  cpSync(join(other.data, 'log'), join(data, 'import.new/log'), { recursive: true })
  expect([await retainedIn(await start()), existsSync(join(data, 'import.new'))]).toEqual(['complete', false])
})

test('a damaged file is refused with what could be read, which is imported on request', async () => {
  const { start, data, file } = site(retainedOnly('kept').client('c').bytes.subarray(0, -3))
  await expect(start()).rejects.toThrow(/at byte \d+: the file ends.*1 retained messages, 0 sessions.*--import-damaged/)
  const { config } = await startBroker({ data: temporaryFolder() })
  await (await startNode({ ...config, data, mosquittoDb: file }, silent, { importsDamaged: true })).close()
  expect(await retainedIn(await start())).toBe('kept')
})

test('another file is refused, and an empty one is accepted', async () => {
  await expect(site(Buffer.from('listener 1883\n')).start()).rejects.toThrow(
    'does not have a Mosquitto database header',
  )
  expect(warnings(await site(Buffer.alloc(0)).start())).toEqual([])
})

/** Mosquitto has saved both sessions with the name ann. */
function twoSessions(allowAnonymous: boolean) {
  const db = new DbWriter().message(1, 'ann/a', 'old').message(2, 'open/a', 'old')
  for (const id of ['own', 'other'])
    db.client(id, { user: 'ann' }).queued(id, 1, 1).queued(id, 2, 2).subscription(id, '#', 1)
  const files = new AuthFiles()
  files.write('pw', passwordLine('ann', 'secret') + passwordLine('bob', 'secret'))
  files.write('acl', 'topic open/#\nuser ann\ntopic ann/#\n')
  const listeners = [{ url: 'tcp://127.0.0.1:0', allowAnonymous }]
  const auth = { mosquitto: { password_file: 'pw', acl_file: 'acl' } }
  return nodeOf(
    files,
    `listeners: ${JSON.stringify(listeners)}\nauth: ${JSON.stringify(auth)}\nmosquittoDb: ${site(db).file}`,
  )
}

test('with anonymous clients, each client resumes its session and gets what its rules allow', async () => {
  const { connect, codeOf } = await twoSessions(true)
  expect(await mayPublish(await connect(0, as('ann', 'secret')), 'ann/b')).toBe(true)
  expect(await mayPublish(await connect(0), 'open/b')).toBe(true)
  for (const [prefix, who] of Object.entries({
    open: { clientId: 'other' },
    ann: { clientId: 'own', ...as('ann', 'secret') },
  })) {
    const client = await connect(0, { ...who, clean: false })
    for (const level of 'ab') expect(await client.expect('publish')).toMatchObject({ topic: `${prefix}/${level}` })
    await client.expectQuiet()
  }
  expect(await codeOf(0, { clientId: 'own' })).toBe(0x85)
})

test('without anonymous clients, an imported session belongs to its user', async () => {
  const { codeOf } = await twoSessions(false)
  expect(await codeOf(0, { clientId: 'own', ...as('bob', 'secret') })).toBe(0x85)
})

test('a node that joins a cluster refuses the import', async () => {
  const cluster = "{ directory: c, node: b, listen: '127.0.0.1:0', join: ['127.0.0.1:25001'] }"
  const yaml = `cluster: ${cluster}\nmosquittoDb: ${site(retainedOnly('old')).file}`
  await expect(nodeOf(new AuthFiles(), yaml)).rejects.toThrow('this node joins a cluster')
})
