import { existsSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test } from 'vitest'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker } from '../../support/broker.ts'
import { root } from '../../support/program.ts'
import { as, logInAt, nodeOf, passwordLine } from '../kit.ts'
import {
  type Backend,
  connect,
  guideModule,
  type Persistence,
  Project,
  sleeper,
  take,
  testBackend,
  withAedes,
} from './kit.ts'

const level = createRequire(import.meta.url)('aedes-persistence-level') as (db: Level) => Persistence

function levelBackend(): Backend {
  const project = new Project(join(root, 'node_modules'))
  const path = join(project.folder, 'aedes-db')
  const dump = async (): Promise<unknown> => {
    const db = new Level(path, { valueEncoding: 'hex' })
    return db
      .iterator()
      .all()
      .finally(() => db.close())
  }
  return { project, module: guideModule('aedes-persistence-level'), open: () => level(new Level(path)), dump }
}

testBackend(levelBackend)

/** Two sessions, each with two messages. `patched` adds code that changes the persistence `p`. */
async function twoSessions() {
  const backend = levelBackend()
  await withAedes(backend, async (port, publish) => {
    for (const id of ['a', 'b']) await sleeper(port, id, ['set/#', 1])
    for (const topic of ['set/secret', 'set/open']) await publish(topic, 'x')
  })
  const patched = (code: string): string =>
    `${backend.module.replace('export default', 'const p =')}\nconst queue = p.outgoingStream.bind(p)\n${code}\nexport default p`
  return { ...backend, patched }
}

const queueOfB = (body: string): string =>
  `const late = { topic: 'set/open', payload: 'x', qos: 1, brokerId: 'late', brokerCounter: 1 }
  p.outgoingStream = async function* (client) { yield* queue(client); if (client.id === 'b') { ${body} } }`

test.for([
  ['the source fails midway', queueOfB("throw new Error('gone')"), 'the source failed: gone'],
  ['a topic is invalid', queueOfB("yield { topic: 'a/#', payload: '' }"), 'the session "b" is invalid'],
  ["a topic is a tenant's", queueOfB("yield { topic: '$tenant/n/a', payload: '' }"), 'reserved for tenants'],
  ['a payload is an object', queueOfB("yield { topic: 'a', payload: {} }"), 'neither a string nor bytes'],
  ['sessions are not listed', 'p.setup = async () => {}', 'counts 2 sessions, but lists only 0'],
  ['clientIds is incomplete', "p.setup = async () => {}; export const clientIds = ['a', 'x']", 'but lists only 1'],
  ['a PUBREL has no ID', queueOfB("yield { cmd: 'pubrel' }"), 'a PUBREL has no packet ID'],
  [
    'a property is invalid',
    queueOfB("yield { topic: 'a', payload: '', properties: { contentType: 1 } }"),
    'contentType',
  ],
  ['the source changes', queueOfB("await p.cleanSubscriptions({ id: 'a' })"), 'the source changed'],
  ['a message is queued meanwhile', queueOfB("await p.outgoingEnqueue({ clientId: 'a' }, late)"), 'the source changed'],
  ['a message is retained meanwhile', queueOfB('await p.storeRetained(late)'), 'the source changed'],
  [
    'a client subscribes meanwhile',
    queueOfB("await p.addSubscriptions({ id: 'a' }, [{ topic: 'more', qos: 1 }])"),
    'the source changed',
  ],
  ['the export is no persistence', 'p.setup = undefined', 'its default export must be a persistence'],
  ['the module has a syntax error', '{', 'the source failed'],
] as const)('nothing is imported if %s', async ([, code, message]) => {
  const { project, patched } = await twoSessions()
  expect(await project.import(patched(code)).ended()).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining(message) as string,
  })
  expect([project.hasStore, existsSync(join(project.data, 'import.new'))]).toEqual([false, false])
})

test('an import shows progress, prevents a start when it is killed, and succeeds only once', async () => {
  const { project, patched, module } = await twoSessions()
  const stuck = project.import(patched(queueOfB('await new Promise(() => {})')))
  await stuck.err.until('importing: 1 of 2 sessions, 2 subscriptions, 2 queued messages')
  await stuck.kill()
  expect([project.hasStore, existsSync(join(project.data, 'import.new/log'))]).toEqual([false, true])
  for (const config of [{}, { mosquittoDb: join(project.folder, 'mosquitto.db') }])
    await expect(startBroker({ data: project.data, config })).rejects.toThrow('was interrupted; run it again')
  const { out } = await project.import(module, '--json').ended()
  expect(JSON.parse(out)).toMatchObject({ sessions: 2, queued: 4, warnings: [] })
  expect(await project.import(module).ended()).toMatchObject({
    code: 3,
    err: expect.stringContaining('already has data') as string,
  })
  const [client] = await connect((await startBroker({ data: project.data })).port, 'a')
  expect(await take(client, 2)).toEqual(['set/secret x', 'set/open x'])
}, 30_000)

test('an empty or locked source is an error', async () => {
  const backend = levelBackend()
  const errorOf = async (): Promise<string> => (await backend.project.import(backend.module).ended()).err
  expect(await errorOf()).toContain('has no sessions and no retained messages')
  expect(await withAedes(backend, errorOf)).toContain('LevelDB cannot be opened. Stop Aedes')
  expect(backend.project.hasStore).toBe(false)
})

test('what differs after the import is reported', async () => {
  const { project, patched } = await twoSessions()
  const code = `await p.putWill({ id: 'a' }, { topic: 'gone', payload: 'x' })`
  writeFileSync(join(project.folder, 'godwit.yaml'), 'limits: { queueMessages: 1 }')
  const { err } = await project.import(patched(code)).ended()
  expect(err).toMatch(/last wills .*\(1\)\n.*limits.queueMessages.*\(2\)/)
})

test('clientIds names the sessions that are not listed', async () => {
  const { project, patched } = await twoSessions()
  const code = `p.setup = async () => {}
    await p.outgoingEnqueue({ clientId: 'c' }, { topic: 't', payload: 'x', qos: 1, brokerId: 'b', brokerCounter: 1 })
    export const clientIds = ['a', 'b', 'c', 'unknown']`
  const { out } = await project.import(patched(code)).ended()
  expect(out).toContain('3 sessions, 2 subscriptions, 5 queued messages')
})

test('messages keep their properties and expiry times, and subscriptions their identifiers', async () => {
  const { project, module } = levelBackend()
  const code = `${module.replace('export default', 'const p =')}
    const properties = { contentType: 'a/b', correlationData: Buffer.of(0), responseTopic: null, userProperties: { k: ['1', '2'] } }
    await p.addSubscriptions({ id: 'a' }, [{ topic: 'set/+', qos: 1, subscriptionIdentifier: 42 }, { topic: 'other', qos: 1, subscriptionIdentifier: 7 }])
    for (const [brokerCounter, seconds] of [-1, 3600].entries()) {
      const packet = { topic: 'set/' + seconds, payload: 'x', qos: 1, properties, messageExpiry: Date.now() + seconds * 1000 }
      await p.storeRetained(packet)
      const queued = { ...packet, brokerId: 'b', brokerCounter }
      await p.outgoingEnqueue({ clientId: 'a' }, queued)
      // This package stores the fields of MQTT 5 only when a message is sent.
      await p.outgoingUpdate({ id: 'a' }, { ...queued, messageId: brokerCounter + 1 })
    }
    export default p`
  expect((await project.import(code).ended()).out).toContain('1 queued message and 1 retained message')
  const { port } = await startBroker({ data: project.data })
  const [[device], [reader]] = [await logInAt(port, { clientId: 'a', clean: false }), await logInAt(port)]
  await reader.subscribe('set/#')
  const properties = {
    contentType: 'a/b',
    correlationData: Buffer.of(0),
    userProperties: { k: ['1', '2'] },
    messageExpiryInterval: expect.closeTo(3500, -3) as number,
  }
  expect(await reader.remaining()).toMatchObject([{ topic: 'set/3600', properties }])
  await reader.publish('set/new', 'x').remaining()
  expect(await device.remaining()).toMatchObject([
    { topic: 'set/3600', properties: { ...properties, subscriptionIdentifier: 42 } },
    { topic: 'set/new', properties: { subscriptionIdentifier: 42 } },
  ])
})

test.for([
  ['durability: memory', 'has no data directory'],
  ['auth: { stored: true, sameClientId: separate }', 'auth.sameClientId is separate'],
] as const)('the import rejects the configuration %s', async ([yaml, message]) => {
  const { project, module } = levelBackend()
  writeFileSync(join(project.folder, 'godwit.yaml'), yaml)
  expect(await project.import(module).ended()).toMatchObject({
    code: 3,
    err: expect.stringContaining(message) as string,
  })
})

test('the first authenticated client claims a session, and its rules apply', async () => {
  const { project, module } = await twoSessions()
  await project.import(module).ended()
  const files = new AuthFiles()
  const passwords = files.write('passwd', passwordLine('ann', 'secret') + passwordLine('bob', 'secret', 2))
  const acl = files.write(
    'acl',
    'user ann\ntopic readwrite set/#\ntopic deny set/secret\nuser bob\ntopic write set/#\n',
  )
  const yaml = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { mosquitto: { password_file: ${passwords}, acl_file: ${acl} } }`
  const port = (await nodeOf(files, yaml, project.data)).ports[0]!
  expect((await logInAt(port, { clientId: 'a', ...as('ann', 'wrong') }))[1]).toBe(0x86)
  const [bob] = await logInAt(port, as('bob', 'secret'))
  await bob.publish('set/new', 'y', { qos: 1, messageId: 1 }).expect('puback')
  const [ann, isPresent] = await connect(port, 'a', as('ann', 'secret'))
  expect([isPresent, await take(ann, 2)]).toEqual([true, ['set/open x', 'set/new y']])
  expect((await logInAt(port, { clientId: 'a', ...as('bob', 'secret') }))[1]).toBe(0x85)
})
