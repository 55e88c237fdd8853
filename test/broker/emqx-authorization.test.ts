import { createServer, type IncomingHttpHeaders } from 'node:http'
import { expect, test } from 'vitest'
import { advanceClock, join } from '../conformance/kit.ts'
import { as, mayPublish, nodeOf } from '../node/kit.ts'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../support/broker.ts'
import { listen } from '../support/own-servers.ts'
import { connectPacket, RawClient } from '../support/raw.ts'
import { send, topicsOf } from './publish/admission/site.ts'

const acl = [{ permission: 'allow', action: 'all', topic: 'tank/${clientid}/#' }]
const permissions = [
  { effect: 'allow', who: { users: ['backend'] }, actions: ['read', 'write'], topics: ['#'], priority: 1 },
  { effect: 'deny', who: 'everybody', actions: ['read', 'write', 'shared'], topics: ['#'] },
]

function configOf(isOn: boolean, jwt = {}) {
  const files = new AuthFiles()
  files.write('key.pem', tokenKey)
  const written = { auth: { jwt: { key: 'key.pem', issuer: 'i', audience: 'a', ...jwt } }, permissions }
  const config = files.config(JSON.stringify({ ...written, emqxAuthorization: isOn }))
  return { auth: config.auth, permissions: config.permissions, emqxAuthorization: config.emqxAuthorization }
}

async function logIn(claims: object = { acl }) {
  const exp = Math.floor(Date.now() / 1000) + 3600
  return { username: 'x', password: Buffer.from(await token({ exp, ...claims })) }
}

async function backendOf(broker: TestBroker): Promise<RawClient> {
  const backend = await join(broker, 'backend', 5, await logIn({ sub: 'backend' }))
  await backend.subscribe('#')
  return backend
}

async function codeOf(broker: TestBroker, connect: object): Promise<unknown> {
  return (await (await RawClient.open(broker)).send(connectPacket(5, connect)).expect('connack')).reasonCode
}

test('an acl grants only with emqxAuthorization, which a reload applies to connected clients', async () => {
  const broker = await startBroker({ config: configOf(false) })
  const tank = await join(broker, '1', 5, await logIn())
  const allowed = async () => [await mayPublish(tank, 'tank/1/level'), await mayPublish(tank, 'tank/2/level')]
  expect(await allowed()).toEqual([false, false])
  await broker.reload(undefined, { emqxAuthorization: true })
  expect(await allowed()).toEqual([true, false])
  await broker.reload(undefined, { emqxAuthorization: false })
  expect(await allowed()).toEqual([false, false])
})

test.for(['tank/1/set', '$share/g/tank/1/#'])('an acl grants the subscription %s and its messages', async (filter) => {
  const broker = await startBroker({ config: configOf(true) })
  const tank = await join(broker, '1', 5, await logIn())
  expect([await tank.subscribe(filter), await tank.subscribe('tank/#')]).toEqual([0, 0x87])
  await send(await join(broker, 'backend', 5, await logIn({ sub: 'backend' })), 'tank/1/set')
  expect(await topicsOf(tank)).toEqual(['tank/1/set'])
})

test('a denial names the allow rule that grants nothing because of its QoS', async () => {
  const broker = await startBroker({ config: { ...configOf(true), permissions: [] } })
  const tank = await join(broker, '1', 5, await logIn({ acl: [{ ...acl[0], qos: [1] }] }))
  expect(await send(tank, 'tank/1/level')).toBe(0x87)
  expect(JSON.stringify(broker.log)).toContain('acl[0].qos cannot be applied')
})

test('a denied will is dropped, and rejects its client only without emqxAuthorization', async () => {
  const broker = await startBroker({ config: configOf(true) })
  const backend = await backendOf(broker)
  const withWill = async (topic: string) => ({ ...(await logIn()), will: { topic, payload: Buffer.from('x') } })
  for (const topic of ['tank/2/gone', 'tank/1/gone'])
    await (await join(broker, '1', 5, await withWill(topic))).disconnect(4)
  expect(await topicsOf(backend)).toEqual(['tank/1/gone'])
  await broker.reload(undefined, { emqxAuthorization: false })
  expect(await codeOf(broker, await withWill('tank/2/gone'))).toBe(0x87)
})

test.for([
  [true, ['tank/1/gone']],
  [false, []],
] as const)('after a restart with emqxAuthorization: %s, the wills of an acl are %j', async ([isOn, expected]) => {
  const data = temporaryFolder()
  const before = await startBroker({ data, config: configOf(true) })
  for (const id of ['1', '2']) {
    const will = { topic: 'tank/1/gone', payload: Buffer.from('x'), properties: { willDelayInterval: 100 } }
    const kept = { will, clean: false, properties: { sessionExpiryInterval: 1000 } }
    await (await join(before, id, 5, { ...(await logIn()), ...kept })).disconnect(4)
  }
  await before.node.close()
  const after = await startBroker({ data, config: configOf(isOn) })
  const backend = await backendOf(after)
  advanceClock(101)
  await expect.poll(() => [...after.node.broker.sessions.values()].some(({ will }) => will)).toBe(false)
  expect(await topicsOf(backend)).toEqual(expected)
})

test.for([
  [{}, 0x86, 0x86],
  [{ issuer: false }, 0, 0x86],
  [{ audience: false }, 0x86, 0],
] as const)('with %j, tokens without issuer and without audience get %i and %i', async ([jwt, ...codes]) => {
  const broker = await startBroker({ config: configOf(false, jwt) })
  const without = async (claim: string) => codeOf(broker, await logIn({ [claim]: undefined }))
  expect([await without('iss'), await without('aud')]).toEqual(codes)
})

test('an HTTP service gets the fixed headers, and its acl grants access', async () => {
  const seen: IncomingHttpHeaders[] = []
  const service = createServer((request, response) => {
    seen.push(request.headers)
    request.resume().on('end', () => response.end(JSON.stringify({ result: 'allow', acl })))
  })
  const files = new AuthFiles()
  const headers = { 'X-Source': 'EMQX', 'Content-Type': 'application/json; charset=utf-8' }
  const headersFile = files.write('headers', 'Authorization: Basic YTpi\r\n')
  const auth = { http: { url: `http://127.0.0.1:${await listen(service)}/`, headers, headersFile } }
  const yaml = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nemqxAuthorization: true
auth: ${JSON.stringify(auth)}\npermissions: ${JSON.stringify(permissions)}`
  const tank = await (await nodeOf(files, yaml)).connect(0, { clientId: '1', ...as('tank', 'secret') })
  expect(await mayPublish(tank, 'tank/1/level')).toBe(true)
  expect(seen).toMatchObject([
    { 'x-source': 'EMQX', 'content-type': headers['Content-Type'], authorization: 'Basic YTpi' },
  ])
})
