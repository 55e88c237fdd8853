import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { createServer, type TLSSocket } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { load } from '../../node/config/given.ts'
import { certificateFiles } from '../../system/interop/kit.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { listenerTls } from '../../support/certificates.ts'
import { SeededRandom } from '../../support/random.ts'
import { breakingProxy, eventually, numbers, partsOf, startSite, watch } from './kit.ts'

test.each(['5', '3.1.1'])('MQTT %s: messages pass in both directions once, with prefixes', async (protocol) => {
  const remote = await startSite()
  const local = await startSite({
    url: remote.url,
    protocol,
    both: 'a/#',
    localPrefix: 'l/',
    remotePrefix: 'r/',
    qos: 2,
  })
  const [here, there] = [await watch(local.port), await watch(remote.port)]
  await local.connected()
  for (const qos of [0, 1, 2] as const) local.publish('l/a/out', `${qos}`, { qos })
  await eventually(() => there.got.toSorted()).toEqual(['r/a/out 0', 'r/a/out 1', 'r/a/out 2'])
  remote.publish('r/b', 'not bridged')
  remote.publish('r/a/in', 'x', { qos: 2 })
  await here.has(['l/a/out 0', 'l/a/out 1', 'l/a/out 2', 'l/a/in x'])
  // The client reports a QoS 2 message at its PUBREL, which a later message may overtake.
  await eventually(() => there.got).toContain('r/a/in x')
  local.publish('l/a', 'end')
  await eventually(() => there.got.slice(3)).toEqual(['r/b not bridged', 'r/a/in x', 'r/a end'])
})

test('properties and expiry are kept, and an answer with the properties of its request passes', async () => {
  const remote = await startSite()
  const local = await startSite({ url: remote.url, in: 'ask', out: 'answer' })
  const [here, there] = [await watch(local.port, 'ask'), await watch(remote.port, 'answer')]
  await local.connected()
  const properties = { messageExpiryInterval: 500, contentType: 'text/plain', userProperties: { a: 'b' } }
  await there.client.publishAsync('ask', 'question', { qos: 1, properties })
  await here.has(['ask question'])
  await here.client.publishAsync('answer', 'yes', { qos: 1, properties: here.packets[0]!.properties! })
  await there.has(['answer yes'])
  expect(there.packets[0]!.properties).toMatchObject({
    ...properties,
    messageExpiryInterval: expect.closeTo(450, -2.1) as number,
  })
})

test('retained messages from before the bridge and their deletions pass in both directions', async () => {
  const [local, remote] = [await startSite(), await startSite()]
  local.publish('a/local', '1', { retain: true })
  local.publish('a/both', 'local', { retain: true })
  remote.publish('a/both', 'remote', { retain: true })
  remote.publish('a/remote', '2', { retain: true })
  await local.configure({ url: remote.url, both: 'a/#' })
  const state = () => [local, remote].map(({ retained }) => ['a/local', 'a/remote', 'a/both'].map(retained))
  await eventually(state).toEqual(Array(2).fill(['1', '2', 'local']))
  local.publish('a/remote', '', { retain: true })
  remote.publish('a/local', '', { retain: true })
  await eventually(state).toEqual(Array(2).fill([undefined, undefined, 'local']))
})

test.each(['out', 'in', 'both'])('a message does not circle between brokers that each have `%s`', async (key) => {
  const sites = [await startSite(), await startSite()] as const
  for (const [at, site] of sites.entries()) await site.configure({ url: sites[1 - at]!.url, [key]: 'a/#' })
  for (const site of sites) await site.connected()
  const { got } = await watch(sites[1].port)
  for (const n of numbers(10)) {
    sites[0].publish('a/b', n)
    await eventually(() => got).toContain(`a/b ${n}`)
  }
  expect(got).toEqual(numbers(10).map((n) => `a/b ${n}`))
})

test('a link that breaks again and again causes no loss, repeat or dead letter', async () => {
  const random = new SeededRandom(1)
  const remote = await startSite()
  const proxy = await breakingProxy(remote.port, () => 1000 + random.below(10_000))
  const there = await watch(remote.port)
  const local = await startSite({ url: proxy.url, out: 'a' })
  for (const n of numbers(500)) local.publish('a', n)
  await local.shows({ sent: 500, deadLetters: 0 })
  await there.has(numbers(500).map((n) => `a ${n}`))
  expect(local.log.filter(({ message }) => message === 'the bridge is connected').length).toBeGreaterThan(2)
})

test('a topic that the remote broker denies becomes a dead letter, and the others arrive', async () => {
  const remote = await startSite(undefined, { hooks: { authorizePublish: (_, { topic }) => topic !== 'a/denied' } })
  const there = await watch(remote.port)
  const local = await startSite({ url: remote.url, out: 'a/#' })
  for (const n of numbers(12)) local.publish(Number(n) % 4 === 0 ? 'a/denied' : 'a/b', n)
  await local.shows({ sent: 9, deadLetters: 3, lagMessages: 0 })
  await there.has([1, 2, 3, 5, 6, 7, 9, 10, 11].map((n) => `a/b ${n}`))
})

test('deny rules apply to incoming messages, which need no allow rule', async () => {
  const remote = await startSite()
  const local = await startSite({ url: remote.url, in: 'a/#' })
  const { broker } = local.node
  const here = await watch(local.port)
  await local.connected()
  const who = { everybody: true } as const
  const rules = compileRules([
    { effect: 'allow', who, actions: ['subscribe', 'receive'], topics: ['#'] },
    { effect: 'deny', who, actions: ['publish'], topics: ['a/denied', 'a/exempt'] },
    { effect: 'deny', who, actions: ['retain'], topics: ['a/live'] },
    { effect: 'deny', who: { users: ['ann'] }, actions: ['publish'], topics: ['#'] },
    { effect: 'allow', who: { users: ['$bridge:b'] }, actions: ['publish'], topics: ['a/exempt'], priority: 1 },
  ])
  broker.replacePermissions({ policies: [rules], named: (user) => ({ user }) })
  remote.publish('a/live', 'retained', { retain: true })
  for (const topic of ['denied', 'exempt', 'live', 'other']) remote.publish(`a/${topic}`, 'x')
  await here.has(['a/exempt x', 'a/live x', 'a/other x'])
  const { items } = await adminMethods(() => local.node.api).deadLetters.list()
  expect(items.map(({ topic }) => topic).sort()).toEqual(['a/denied', 'a/live'])
  expect(local.retained('a/live')).toBeUndefined()
})

test('incoming messages wait on the remote broker while the bridge is stopped', async () => {
  const remote = await startSite()
  const bridge = { url: remote.url, in: 'a' }
  const first = await startSite(bridge)
  await first.connected()
  await first.node.close()
  remote.publish('a', 'later', { retain: false })
  const second = await startSite(undefined, { data: first.data })
  const here = await watch(second.port)
  await second.configure(bridge)
  await here.has(['a later'])
})

test('incoming messages wait while a queue is full', async () => {
  const remote = await startSite()
  const { destinations } = partsOf({ queues: { jobs: { filter: 'a', maxMessages: 2 } } })
  const local = await startSite({ url: remote.url, in: 'a' }, { config: { destinations } })
  await local.connected()
  for (const n of numbers(4)) remote.publish('a', n)
  await local.shows({ warning: expect.stringMatching(/^incoming messages are waiting: .*jobs is full/) as string })
  const worker = await watch(local.port, '$queue/jobs')
  await worker.has(numbers(4).map((n) => `a ${n}`))
})

test('a tenant’s bridge has only its topics', async () => {
  const remote = await startSite()
  const local = await startSite({ url: remote.url, both: '#', tenant: 'north' })
  const there = await watch(remote.port)
  await local.connected()
  local.publish('a', 'outside')
  local.publish('$tenant/north/a', 'inside')
  await there.has(['a inside'])
  remote.publish('b', 'x', { retain: true })
  await eventually(() => ['b', '$tenant/north/b'].map(local.retained)).toEqual([undefined, 'x'])
})

test('the limit of a tenant for retained messages holds for its bridge', async () => {
  const remote = await startSite()
  const { tenants } = load({ file: 'tenants: { north: { retainedMessages: 2 } }' })
  const local = await startSite({ url: remote.url, in: 'r/#', tenant: 'north' }, { config: { tenants } })
  await local.connected()
  for (const topic of ['r/1', 'r/2', 'r/3']) remote.publish(topic, 'x', { retain: true })
  await eventually(() => local.node.broker.ledger.notRetained).toBe(1)
})

test('the state is published on both brokers', async () => {
  const remote = await startSite()
  const proxy = await breakingProxy(remote.port, () => Infinity)
  const local = await startSite({ url: proxy.url, out: 'a', state: 'both', stateTopic: 'state' })
  const watchers = [await watch(local.port), await watch(remote.port)]
  for (const { got } of watchers) await eventually(() => got.at(-1)).toBe('state 1')
  proxy.cut()
  for (const { got } of watchers) await eventually(() => got.slice(-3)).toEqual(['state 1', 'state 0', 'state 1'])
})

test('WebSocket, TLS with a client certificate, and a fallback address', async () => {
  const files = await certificateFiles(temporaryFolder())
  const [cert, key] = [readFileSync(files.cert, 'utf8'), readFileSync(files.key, 'utf8')]
  const remote = await startSite(undefined, { tls: listenerTls({ ...files, cert, key }, true) })
  const tls = { ca: files.cert, cert: files.clientCert, key: files.clientKey }
  const there = await watch(remote.port)
  const local = await startSite()
  const dead = await breakingProxy(remote.port, () => 0)
  const cases = [{ url: [dead.url, remote.ws] }, { url: remote.tls, tls }, { url: remote.wss, tls }]
  for (const [n, settings] of [
    ...cases,
    { url: remote.tls, tls: { ...tls, serverName: 'other', verifyHost: false } },
  ].entries()) {
    await local.configure({ ...settings, out: 'a' })
    local.publish('a', String(n))
    await eventually(() => there.got.at(-1)).toBe(`a ${n}`)
    await local.shows({ lagMessages: 0 })
  }
  for (const [wrong, why] of [
    [{ ...tls, serverName: 'other' }, /Host: other/],
    [{}, /self.signed/],
  ] as const) {
    await local.configure({ url: remote.tls, tls: wrong, out: 'a' })
    await eventually(async () => (await local.outputs.get('b'))?.lastError ?? '').toMatch(why)
  }
})

test('TLS sends the server name and ALPN', async () => {
  const { cert, key } = await certificateFiles(temporaryFolder())
  const server = createServer({ cert: readFileSync(cert), key: readFileSync(key), ALPNProtocols: ['x-mqtt'] })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const accepted = once(server, 'secureConnection')
  const tls = { ca: cert, serverName: 'iot.example', alpn: 'x-mqtt', verifyHost: false }
  await startSite({ url: `mqtts://127.0.0.1:${(server.address() as AddressInfo).port}`, out: 'a', tls })
  const [socket] = (await accepted) as [TLSSocket]
  expect(socket.on('error', () => {}).resume()).toMatchObject({ servername: 'iot.example', alpnProtocol: 'x-mqtt' })
})
