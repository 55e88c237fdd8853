import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { outputWarnings } from '../../src/node/config/outputs.ts'
import { settingsOf } from '../../src/node/config/settings.ts'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { startAdministered } from '../cli/administered.ts'
import { godwit } from '../cli/godwit.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { receiver } from '../support/http-outputs.ts'
import { eventually, outputNode } from '../support/stored-outputs.ts'

const definition = { connector: 'hook', filter: 't/#', body: 'text' }

async function webhook() {
  const { url, requests } = await receiver()
  return { url, connectors: { hook: { to: url } }, bodies: () => requests.map(({ body }) => String(body)) }
}

test('an output is created once, changed by revision, and buffers through the loss of its connector', async () => {
  const { connectors, bodies } = await webhook()
  const first = await outputNode({ connectors })
  const { revision } = await first.stored.create('out', definition)
  first.publish('t/a', '1')
  await expect(first.stored.create('out', definition)).rejects.toMatchObject({ code: 'exists' })
  await first.stored.update('out', { ...definition, filter: 'u/#' }, { revision })
  first.publish('u/a', '2')
  await expect(first.stored.update('out', definition, { revision })).rejects.toMatchObject({ code: 'changed' })
  await eventually(() => first.outputs.get('out')).toMatchObject({ isStored: true, offset: 2 })
  await first.reload({ connectors: {} })
  first.publish('u/a', '3')
  await first.node.close()
  const second = await outputNode({}, first.files)
  second.publish('u/a', '4')
  await eventually(() => second.outputs.get('out')).toMatchObject({ state: 'blocked', lagMessages: 2 })
  await second.reload({ connectors })
  await eventually(bodies).toEqual(['1', '2', '3', '4'])
})

test.each([
  ['resumed', ['old', 'new']],
  ['deleted', ['new']],
])('a removal keeps unsent messages until they are %s', async (choice, expected) => {
  const { connectors, bodies } = await webhook()
  const { stored, outputs, publish, reload } = await outputNode({ connectors })
  await stored.create('out', definition)
  await reload({ connectors: {} })
  publish('t/a', 'old')
  expect(await stored.remove('out')).toEqual({ unsent: 1 })
  publish('t/a', 'between')
  await reload()
  await expect(stored.create('out', definition)).rejects.toMatchObject({ code: 'unsent' })
  if (choice === 'deleted') await outputs.delete('out')
  await stored.create('out', definition, { resume: choice === 'resumed' })
  publish('t/a', 'new')
  await eventually(bodies).toEqual(expected)
})

test('an output of the file is read-only, and hides a stored one with a warning', async () => {
  const { url, connectors } = await webhook()
  const { stored, outputs, reload } = await outputNode({ connectors })
  await stored.create('out', definition)
  await reload({ outputs: { out: { to: url, filter: 'file' } } })
  expect(await outputs.get('out')).toMatchObject({ filters: ['file'], warning: (await stored.show('out')).problem! })
  await stored.remove('out')
  for (const verb of ['create', 'update', 'remove'] as const)
    await expect(stored[verb]('out', definition)).rejects.toMatchObject({ code: 'read-only' })
})

test('a definition reaches no other address or file, and no secret is shown or audited', async () => {
  const { url } = await webhook()
  const files = new AuthFiles()
  files.write('token', 'SECRET-1')
  const connectors = { hook: { to: `${url}?key=SECRET-2`, tokenFile: 'token', headers: { 'x-key': 'SECRET-3' } } }
  const { stored, node } = await outputNode({ connectors, audit: { file: 'audit.log' } }, files)
  for (const key of ['to', 'url', 'urlFile', 'tokenFile', 'ca', 'headers', 'password', 'org', 'clientId', 'stream'])
    await expect(stored.create('out', { ...definition, [key]: 'SECRET-4' })).rejects.toThrow(key)
  await expect(stored.create('out', { ...definition, body: '1 +' })).rejects.toThrow('definition.body: ')
  await expect(stored.create('out', { ...definition, connector: 'no' })).rejects.toThrow('definition.connector: ')
  const shown = [
    await stored.preview(
      'out',
      { ...definition, body: '"${HOME}"' },
      { messages: [{ topic: 't', payload: 'SECRET-5' }] },
    ),
    await stored.create('out', definition),
    await stored.connectors(),
    settingsOf(files.config(JSON.stringify({ connectors })), { flags: {}, env: {} }),
  ]
  await node.close()
  const audit = readFileSync(join(files.folder, 'audit.log'), 'utf8')
  expect(audit).toContain('/v1/stored-outputs')
  expect(JSON.stringify(shown)).toContain('${HOME}')
  expect(JSON.stringify(shown) + audit).not.toContain('SECRET')
})

test.each([
  [{ to: 'topic' }, 'connectors.c.to'],
  [{ to: 'http://127.0.0.1', clientId: 'x' }, 'connectors.c.clientId'],
  [{ to: 'mqtt://127.0.0.1', org: 'x' }, 'connectors.c.org'],
  [{ to: 'postgres://127.0.0.1/d', passwordFile: 'no.txt' }, 'connectors.c.passwordFile'],
])('the connector %j is refused at %s', (c, key) => {
  expect(() => new AuthFiles().config(JSON.stringify({ connectors: { c } }))).toThrow(key)
})

test('a preview has the rows of recent messages, and names missing fields', async () => {
  const { stored, publish } = await outputNode({ connectors: { db: { to: 'postgres://127.0.0.1/d' } } })
  const preview = () =>
    stored.preview('out', { connector: 'db', filter: 't', columns: { a: 'payload.a' } }, { topic: 't' })
  await preview()
  for (const text of ['{"a":1}', '{}']) publish('t', text)
  expect((await preview()).messages).toMatchObject([
    { preview: ['{"a":"1"}'] },
    { preview: ['{"a":null}'], missingFields: [{ path: 'payload.a' }] },
  ])
})

test('a preview decodes a payload by its format', async () => {
  const { stored } = await outputNode({ formats: [{ filter: 't', format: 'cbor' }] })
  const messages = [
    { topic: 't', payload: Buffer.from('a161616162', 'hex').toString('base64'), encoding: 'base64' },
  ] as const
  const answer = await stored.preview('out', { to: 'topic', filter: 't', topic: "'to/' + payload.a" }, { messages })
  expect(answer.messages[0]!.preview[0]).toContain('to/b')
  const conditional = { to: 'topic', filter: 't', topic: "'to'", when: 'payload.a == 1' } as const
  const broken = await stored.preview('out', conditional, { messages: [{ ...messages[0], payload: 'oQ==' }] })
  expect(broken.messages).toMatchObject([{ result: 'dead-letter' }])
})

test('a loop of outputs ends, and their number is limited', { tags: ['slow'] }, async () => {
  const { stored, outputs, publish } = await outputNode({ durability: 'memory' })
  const create = (at: number) => stored.create(`o${at}`, { to: 'topic', filter: `t${at}`, topic: `'t${at ^ 1}'` })
  for (let at = 0; at < 64; at++) await create(at)
  await expect(create(64)).rejects.toThrow('at most 64')
  publish('t0', 'x')
  await eventually(async () => (await outputs.get('o0'))?.warning).toContain('in a loop')
})

test('a definition cannot name an unknown tenant, or the topics of partitions', async () => {
  const { stored } = await outputNode({ tenants: { north: {} }, connectors: { far: { to: 'mqtt://127.0.0.1:1' } } })
  const copy = { to: 'topic', filter: 'a', topic: "'b'" } as const
  await stored.create('o', { ...copy, tenant: 'north' })
  await stored.update('o', { ...copy, topic: "'$stream/s'" })
  for (const topic of ["'$stream/s:1'", "'$stream/s@north'"])
    await expect(stored.update('o', { ...copy, topic })).rejects.toThrow('definition.topic: ')
  await expect(stored.update('o', { ...copy, tenant: 'south' })).rejects.toThrow('definition.tenant: ')
  await expect(stored.create('b', { connector: 'far', in: '#', localPrefix: '$godwit-partition/' })).rejects.toThrow(
    'are reserved for the broker',
  )
})

test('the address of a stream is refused as a filter, and gets a warning in the configuration', async () => {
  const { stored } = await outputNode({ tenants: { north: {} }, connectors: { far: { to: 'mqtt://127.0.0.1:1' } } })
  const copy = { to: 'topic', filter: ['a', '$stream/orders'], topic: "'b'" } as const
  for (const definition of [copy, { ...copy, tenant: 'north' }, { connector: 'far', out: '$stream/#' }]) {
    await expect(stored.preview('o', definition, {})).rejects.toThrow('the stream key')
    await expect(stored.create('o', definition)).rejects.toThrow('the stream key')
  }
  const config = new AuthFiles().config(JSON.stringify({ data: 'data', outputs: { o: copy } }))
  expect(outputWarnings(config)).toEqual([[['outputs', 'o'], expect.stringContaining('the stream key')]])
})

test('a wrong key of a definition gets the right one', async () => {
  const { stored } = await outputNode({ connectors: { far: { to: 'mqtt://127.0.0.1:1' } } })
  for (const [key, advice] of Object.entries({ colums: 'did you mean "columns"?', filter: 'out, in or both' }))
    await expect(stored.create('o', { connector: 'far', [key]: 'a' })).rejects.toThrow(advice)
})

test('a filter that would collect nothing is not stored', async () => {
  const { stored } = await outputNode({})
  for (const [filter, advice] of Object.entries({ 'a/*': 'use +', '$events/connected/#': 'presence: true' }))
    await expect(stored.create('o', { to: 'topic', filter, topic: "'c'" })).rejects.toThrow(advice)
})

test('the commands warn about doubtful filters and keys, and list conditions', async () => {
  const { run } = await startAdministered()
  const file = new AuthFiles().write('o.json', JSON.stringify({ to: 'topic', filter: 'a, b', topic: "'c'" }))
  for (const words of [['add', '--dry-run'], ['add'], ['update']])
    expect.soft((await run(['outputs', ...words, 'o', file])).err).toMatch(/warning: definition.filter: .* comma/)
  const filter = '{"topic":"o/#","match":{"p":["x"]}}'
  expect
    .soft((await run(['streams', 'add', 's', '--filter', filter, '--key', 'level:1'])).err)
    .toContain('warning: --key: ')
  expect((await run(['streams', 'ls'])).out).toContain(filter)
})

test('a connector serves one bridge, also if two were stored', async () => {
  const remote = await outputNode({})
  const far = { to: remote.node.listeners[0]!.url, protocol: 5 }
  const { stored, outputs, node } = await outputNode({ connectors: { far, other: far } })
  const [first, second] = ['far', 'other'].map((connector) => ({ connector, both: 't/#' }))
  await stored.create('z', first!)
  await stored.update('z', { ...first, qos: 2 })
  await expect(stored.create('b', first!)).rejects.toThrow('definition.connector: the bridge z uses far')
  await stored.create('b', second!)
  await expect(stored.update('b', first!)).rejects.toThrow('the bridge z uses far')
  // As if another node had decided at the same time.
  const rows = node.broker.parts.collections.of('stored-outputs')
  rows.set('b', { ...rows.get('b'), definition: first })
  await eventually(() => outputs.get('b')).toMatchObject({ state: 'blocked' })
  await eventually(() => remote.node.clients).toBe(1)
  await stored.remove('z')
  await eventually(() => outputs.get('b')).toMatchObject({ state: 'running' })
})

test.each([
  [{ protocol: '5', clientId: 'plant-7' }, 'plant-7'],
  [{ protocol: '3.1.1' }, expect.stringContaining('godwit-b-') as string],
])('a removal ends the remote session of a bridge with %j, or names it', async (settings, clientId) => {
  const remote = await outputNode({})
  const { stored, outputs } = await outputNode({
    connectors: { far: { to: remote.node.listeners[0]!.url, ...settings } },
  })
  const connect = async (): Promise<void> => {
    await stored.create('b', { connector: 'far', in: 't/#' })
    await eventually(() => outputs.get('b')).toMatchObject({ state: 'running' })
  }
  await connect()
  expect(await stored.remove('b')).toEqual({ unsent: 0 })
  await eventually(() => remote.node.broker.sessions.size).toBe(0)
  await connect()
  await remote.node.close()
  expect(/the session "(.*?)" remains/.exec((await stored.remove('b')).warning!)?.[1]).toEqual(clientId)
})

test('a bridge that changes to another broker warns about its former session', async () => {
  const [a, b] = [{ to: 'mqtt://127.0.0.1:1' }, { to: 'mqtt://127.0.0.1:2' }]
  const { stored } = await outputNode({ connectors: { a, same: a, b } })
  await stored.create('o', { connector: 'a', in: 't' })
  expect((await stored.update('o', { connector: 'same', in: 't' })).warnings).toBeUndefined()
  for (const dryRun of [true, false])
    expect((await stored.update('o', { connector: 'b', in: 't' }, { dryRun })).warnings).toEqual([
      expect.stringContaining('its session remains on mqtt://127.0.0.1:1'),
    ])
})

test('stored outputs with one measurement write to different series', async () => {
  const { stored } = await outputNode({ connectors: { db: { to: 'influxdb://127.0.0.1/d' } } })
  const seriesOf = async (name: string, settings: object, payload = '1'): Promise<string> => {
    const definition = { connector: 'db', filter: 't', tags: {}, ...settings }
    const { messages } = await stored.preview(name, definition, { messages: [{ topic: 't', payload }] })
    return messages[0]!.preview[0]!.split('\n\n')[1]!.split(' ')[0]!
  }
  expect(await seriesOf('a', {})).toBe('a')
  expect(await seriesOf('b', { measurement: 'a' })).toBe('a,godwit_output=b')
  expect(await seriesOf('c', { lines: 'text' }, 'a v=1')).toBe('a,godwit_output=c')
  expect(await seriesOf('c', { lines: 'text' }, 'a v=1 1700000000000000000')).toBe('a')
})

test('configured outputs with one series start, and raise an alarm until one has another', async () => {
  const a = { to: 'influxdb://127.0.0.1:1/d', filter: 't', measurement: 'm' }
  const { node, reload } = await outputNode({ outputs: { a, b: a } })
  const alarms = async () => JSON.stringify(await node.api.call('GET', '/v1/status', undefined))
  await eventually(alarms).toContain('it has the same measurement and tags as a')
  await reload({ outputs: { a, b: { ...a, measurement: 'n' } } })
  await eventually(alarms).not.toContain('it has the same measurement and tags as a')
})

test('the commands and defs create, change and remove outputs', { tags: ['full'] }, async () => {
  const { run } = await startAdministered()
  const files = new AuthFiles()
  const ok = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await run(args)
    expect(code, err).toBe(0)
    return out
  }
  const none = files.write('none.json', await ok('defs', 'export'))
  await ok('outputs', 'add', 'o', files.write('o.yaml', `\ufeffto: topic\r\nfilter: old\r\ntopic: "'b'"\r\n`))
  const changed = (await ok('outputs', 'definition', 'o')).replace('old', 'new')
  await ok('outputs', 'update', 'o', files.write('o.json', changed))
  const one = files.write('one.json', await ok('defs', 'export'))
  await ok('outputs', 'rm', 'o', '--yes')
  expect((await run(['defs', 'diff', one])).out).toContain('storedOutputs')
  await ok('defs', 'import', one)
  expect(await ok('outputs', 'definition', 'o')).toBe(changed)
  const [backup, data] = [await ok('backup', 'create', temporaryFolder()), temporaryFolder()]
  await godwit(['restore', backup.trim(), '--data', data])
  const restored = await startAdministered({}, data)
  expect((await restored.run(['outputs', 'definition', 'o'])).out).toBe(changed)
  await ok('defs', 'import', none, '--prune', '--yes')
  expect(await ok('defs', 'export')).not.toContain('storedOutputs')
})

test('in a cluster, one creation wins, misses no message, and needs all nodes', { tags: ['slow'] }, async () => {
  const { url, connectors, bodies } = await webhook()
  const directory = join(temporaryFolder(), 'identity')
  await initCluster(directory)
  const start = (node: string, seed?: string) =>
    outputNode({ connectors, cluster: { directory, node, listen: '127.0.0.1:0', ...(seed && { join: [seed] }) } })
  const a = await start('a')
  const [b, c] = [await start('b', a.node.cluster!.address), await start('c', a.node.cluster!.address)]
  const nodes = [a, b, c]
  for (const { node } of nodes)
    await eventually(() => node.broker.destinations.outputNodes.reachable(['a', 'b', 'c'])).toHaveLength(3)
  await c.reload({ connectors: {} })
  await expect(a.stored.create('out', definition)).rejects.toThrow('is missing on node c')
  await c.reload({ connectors: { hook: { to: `${url}/other` } } })
  await expect(a.stored.create('out', definition)).rejects.toThrow('differs')
  await c.reload()
  const sent: string[] = []
  const expectDelivery = async (topic: string): Promise<void> => {
    for (const { publish } of nodes) publish(topic, sent[sent.push(`m${sent.length}`) - 1]!)
    await eventually(() => bodies().sort()).toEqual(sent)
    await eventually(() => a.outputs.get('out')).toMatchObject({ lagMessages: 0, dropped: 0 })
  }
  const attempts = nodes.map(({ stored }) => stored.create('out', definition))
  await Promise.any(attempts)
  await expectDelivery('t/a')
  expect((await Promise.allSettled(attempts)).filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
  await b.stored.update('out', { ...definition, filter: 'u/#' })
  await expectDelivery('u/a')
  expect(await c.stored.remove('out')).toEqual({ unsent: 0 })
  await a.stored.create('out', definition)
  await expectDelivery('t/a')
  await c.node.close()
  await expect(a.stored.update('out', definition)).rejects.toThrow('node c')
})
