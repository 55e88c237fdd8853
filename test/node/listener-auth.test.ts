import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { godwit } from '../cli/godwit.ts'
import { errorText, load } from './config/given.ts'
import { AuthFiles } from '../support/auth.ts'
import { as, mayPublish, nodeOf, passwordLine } from './kit.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

const url = "url: 'tcp://127.0.0.1:0'"
const strict = `{ ${url}, name: strict, auth: { mosquitto: { password_file: pw, acl_file: acl } } }`
const open = `{ ${url}, name: open, auth: {}, allowAnonymous: true, trustUserNames: true }`
const both = `listeners: [${strict}, ${open}]`
const kept = { clientId: 'kept', clean: false, properties: { sessionExpiryInterval: 600 } }

function filesOf(): AuthFiles {
  const files = new AuthFiles()
  files.write('pw', passwordLine('ann', 'secret'))
  files.write('acl', 'user ann\ntopic ann/#\n')
  return files
}

test('each listener has its own passwords and rules, and the others have the general ones', async () => {
  const files = filesOf()
  files.write('general', passwordLine('bob', 'other'))
  const text = `listeners: [${strict}, ${open}, { ${url} }, { ${url}, name: shut, auth: {} }]`
  const { connect, codeOf } = await nodeOf(files, `${text}\nauth: { mosquitto: { password_file: general } }`)
  const codes = (at: number) => Promise.all([{}, as('ann', 'secret'), as('bob', 'other')].map((who) => codeOf(at, who)))
  expect(await Promise.all([0, 1, 2, 3].map(codes))).toEqual([
    [0x87, 0, 0x86],
    [0, 0, 0],
    [0x87, 0x86, 0],
    [0x87, 0x86, 0x86],
  ])
  const ann = await connect(0, as('ann', 'secret'))
  expect([await mayPublish(ann, 'ann/a'), await mayPublish(ann, 'b')]).toEqual([true, false])
  expect(await mayPublish(await connect(1, as('ann')), 'b')).toBe(true)
})

test('a reload applies the files and the anonymous access of each listener to its own clients', async () => {
  const files = filesOf()
  const { connect, reload, codeOf } = await nodeOf(files, both)
  const [ann, named] = [await connect(0, as('ann', 'secret')), await connect(1, as('eve'))]
  files.write('acl', 'user ann\ntopic b\n')
  await reload()
  expect([await mayPublish(ann, 'ann/a'), await mayPublish(ann, 'b')]).toEqual([false, true])
  await named.expectQuiet()
  await reload(both.replace('allowAnonymous: true', 'allowAnonymous: false'))
  await named.expectDisconnect(0x87)
  expect(await codeOf(1)).toBe(0x87)
  await ann.expectQuiet()
  files.write('pw', passwordLine('ann', 'new'))
  await reload()
  await ann.expectDisconnect(0x87)
  expect(await codeOf(1)).toBe(0)
})

test('a reload that adds passwords disconnects clients with unchecked names only', async () => {
  const { connect, reload } = await nodeOf(filesOf(), both)
  const [named, anonymous] = [await connect(1, as('ann')), await connect(1)]
  await reload(both.replace('auth: {}', 'auth: { mosquitto: { password_file: pw } }'))
  await named.expectDisconnect(0x87)
  await anonymous.expectQuiet()
})

test('with trustUserNames, a client with an empty user name is anonymous', async () => {
  const anonymous = strict.replace('name: strict', 'allowAnonymous: true')
  const trusting = strict.replace('name: strict', 'name: t, allowAnonymous: true, trustUserNames: true')
  const { codeOf } = await nodeOf(filesOf(), `listeners: [${trusting}, ${anonymous}]`)
  expect([await codeOf(0, as('', '')), await codeOf(1, as('', ''))]).toEqual([0, 0x86])
})

test('acceptDeniedWills accepts the client, and publishes only a will that is allowed', async () => {
  const accepting = strict.replace('name: strict', 'acceptDeniedWills: true')
  const { connect, codeOf } = await nodeOf(filesOf(), `listeners: [${strict}, ${open}, ${accepting}]`)
  const withWill = (topic: string) => ({ ...as('ann', 'secret'), will: { topic, payload: Buffer.from('x') } })
  expect(await codeOf(0, withWill('denied'))).toBe(0x87)
  const watcher = await connect(1)
  await watcher.subscribe('#')
  for (const topic of ['denied', 'ann/will'])
    await (await connect(2, withWill(topic))).send({ cmd: 'disconnect', reasonCode: 4 }).expectClosed()
  expect(await watcher.expect('publish')).toMatchObject({ topic: 'ann/will' })
  await watcher.expectQuiet()
})

type Node = Awaited<ReturnType<typeof nodeOf>>

/** Leaves an offline session on the strict listener that has subscribed to everything. */
async function leaveSession({ connect, node }: Node): Promise<void> {
  const ann = await connect(0, { ...as('ann', 'secret'), ...kept })
  await ann.subscribe('#', 1)
  await ann.send({ cmd: 'disconnect' }).expectClosed()
  await vi.waitFor(() => expect(node.clients).toBe(0), pollTimeoutMs)
}

/** The open listener would deliver all that was queued, so this shows the rules of the offline session. */
async function expectStrictQueue({ connect }: Node): Promise<void> {
  const publisher = await connect(1)
  for (const topic of ['secret', 'ann/a']) await mayPublish(publisher, topic)
  const ann = await connect(1, { ...as('ann'), ...kept })
  expect((await ann.expect('publish')).topic).toBe('ann/a')
  await mayPublish(publisher, 'now/allowed')
  expect((await ann.expect('publish')).topic).toBe('now/allowed')
}

test('an offline session keeps the rules of its listener after a reload', async () => {
  const running = await nodeOf(filesOf(), both)
  await leaveSession(running)
  await running.reload()
  await expectStrictQueue(running)
})

test('an offline session keeps the rules of its listener after restarts', async () => {
  const files = filesOf()
  const first = await nodeOf(files, both)
  await leaveSession(first)
  await first.node.close()
  await (await nodeOf(files, both)).node.close()
  await expectStrictQueue(await nodeOf(files, both))
})

test.for(['fsync', 'os'])(
  'an offline session keeps its rules on another node: %s',
  { tags: ['slow'] },
  async (level) => {
    const files = filesOf()
    await godwit(['cluster', 'init', join(files.folder, 'cluster')])
    const start = (name: string, more = '') =>
      nodeOf(
        files,
        `${both}\ndurability: ${level}\ncluster: { directory: cluster, node: ${name}, listen: '127.0.0.1:0', ${more} }`,
        name,
      )
    const first = await start('a')
    const second = await start('b', `join: ['${first.node.cluster!.address}']`)
    await leaveSession(first)
    await vi.waitFor(() => first.node.api.call('POST', '/v1/cluster/drain', {}), pollTimeoutMs)
    await vi.waitFor(() => expect(first.node.broker.sessions.get('kept')).toBeUndefined(), pollTimeoutMs)
    await expectStrictQueue(second)
  },
)

test('the will of a session whose listener is gone is not published', async () => {
  const files = filesOf()
  const first = await nodeOf(files, both)
  const will = { topic: 'ann/will', payload: Buffer.from('x'), properties: { willDelayInterval: 500 } }
  await first.connect(0, { ...as('ann', 'secret'), ...kept, will })
  await first.node.close()
  const { connect } = await nodeOf(files, `listeners: [${open}]`)
  const watcher = await connect(0)
  await watcher.subscribe('#')
  // A clean start ends the session, which makes its will due.
  await connect(0, { ...as('ann'), clientId: 'kept' })
  await watcher.expectQuiet()
})

test('a delayed message is checked by the rules of the listener that has accepted it', { tags: ['slow'] }, async () => {
  const files = filesOf()
  files.write('acl', 'user ann\ntopic ann/#\ntopic $delayed/#\n')
  const { connect, reload } = await nodeOf(files, both)
  const ann = await connect(0, { ...as('ann', 'secret'), ...kept })
  for (const topic of ['revoked', 'kept']) expect(await mayPublish(ann, `$delayed/3/ann/${topic}`)).toBe(true)
  files.write('acl', 'user ann\ntopic ann/kept\ntopic $delayed/#\n')
  await reload()
  const moved = await connect(1, { ...as('ann'), ...kept })
  await moved.subscribe('ann/#')
  expect((await moved.expect('publish')).topic).toBe('ann/kept')
})

test('without trustUserNames, an anonymous listener refuses a name that it cannot check', async () => {
  const { codeOf } = await nodeOf(filesOf(), `listeners: [${open.replace(', trustUserNames: true', '')}]`)
  expect([await codeOf(0), await codeOf(0, as('ann'))]).toEqual([0, 0x86])
})

test('userNameAsClientId replaces the client id, and needs a user name', async () => {
  const { connect, codeOf } = await nodeOf(filesOf(), `listeners: [{ ${url}, userNameAsClientId: true }]`)
  const first = await connect(0, { ...as('ann'), clientId: 'one' })
  await connect(0, { ...as('bob'), clientId: 'one' })
  await first.expectQuiet()
  await connect(0, { ...as('ann'), clientId: 'two' })
  await first.expectDisconnect(0x8e)
  expect(await codeOf(0)).toBe(0x87)
})

const given = { 'etc/pw': '', 'etc/acl': '' }

test.each([
  [`[${strict}, { ${url} }]`, 'needs auth, because another listener has it'],
  [`[${open}, ${open}]`, 'another listener is also named open'],
  [`[{ ${url}, auth: { mosquitto: { acl_file: none } } }]`, 'listeners.0.auth.mosquitto.acl_file: cannot read'],
  [`[{ ${url}, auth: { certificate: { user: cn } } }]`, 'requests client certificates'],
])('listeners: %s is refused', (listeners, message) => {
  expect(errorText({ file: `listeners: ${listeners}`, files: given })).toContain(message)
})

test.each([
  [`listeners: [${open}]`, 'requires a restart'],
  [`listeners: [{ ${url} }]`, 'requires a restart'],
  [both.replace(', acl_file: acl', ''), 'its clients could do everything'],
  [both, 'no error'],
])('a reload with %s: %s', (file, message) => {
  const config = load({ file: both, files: given })
  expect(errorText({ file, files: given, running: { config, open: config.listeners } })).toContain(message)
})
