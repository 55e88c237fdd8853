import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { SignJWT } from 'jose'
import { expect, onTestFinished, test } from 'vitest'
import { JwtAuthenticator } from '../../../src/clients/access/login/jwt.ts'
import { RemoteKeys } from '../../../src/clients/access/login/remote-keys.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { getJwks } from '../../../src/node/log-ins.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker } from '../../support/broker.ts'
import { RawClient } from '../../support/raw.ts'
import { CountingHasher, credentialsOf } from './kit.ts'

const pairs = { a: generateKeyPairSync('ed25519'), b: generateKeyPairSync('ed25519') }
type Kid = keyof typeof pairs
const secret = { kty: 'oct', k: 'A'.repeat(64) }
const jwks = (...kids: Kid[]): string =>
  JSON.stringify({
    keys: [secret, 7, ...kids.map((kid) => ({ ...pairs[kid].publicKey.export({ format: 'jwk' }), kid }))],
  })
const signed = (kid: Kid): Promise<string> =>
  new SignJWT({ iss: 'i', aud: 'a', sub: kid })
    .setExpirationTime('1h')
    .setProtectedHeader({ alg: 'EdDSA', kid })
    .sign(pairs[kid].privateKey)
const configOf = (url: string): string => `auth: { jwt: { jwks: '${url}', issuer: i, audience: a } }`

async function startProvider(body: string) {
  const provider = { url: '', status: 200, body, requests: 0 }
  const server = createServer(({ method }, response) => {
    provider.requests++
    response.writeHead(method === 'GET' ? provider.status : 405, { location: '/moved' }).end(provider.body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  provider.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/keys?sesame`
  return provider
}

async function started() {
  const provider = await startProvider(jwks('a'))
  let [nowMs, tick] = [0, (): void => {}]
  const every = (_: number, run: () => void) => {
    tick = run
    return () => {}
  }
  const warnings: object[] = []
  const log = { debug() {}, info() {}, error() {}, warn: (fields: object) => void warnings.push(fields) }
  const keys = new RemoteKeys({ now: () => nowMs, every }, log, getJwks)
  const settings = new AuthFiles().auth(configOf(provider.url))!.jwt!
  const authenticator = new JwtAuthenticator(settings, () => new Date(), undefined, keys)
  keys.use(settings.source)
  const logIn = async (kid: Kid): Promise<string> => {
    const answer = await authenticator.authenticate(credentialsOf(undefined, await signed(kid)))
    return typeof answer === 'string' || 'identity' in answer ? 'accepted' : answer.busy ? 'busy' : 'denied'
  }
  const pass = (seconds: number): void => {
    nowMs += seconds * 1000
    tick()
  }
  expect(await logIn('a')).toBe('accepted')
  return { provider, keys, warnings, logIn, pass }
}

test('an unknown key id fetches the keys again, at most once in 10 s', async () => {
  const { provider, logIn, pass } = await started()
  expect([await logIn('b'), await logIn('b'), provider.requests]).toEqual(['busy', 'busy', 1])
  pass(10)
  expect([await logIn('a'), await logIn('b'), provider.requests]).toEqual(['accepted', 'denied', 2])
  provider.body = jwks('a', 'b')
  pass(10)
  expect(await Promise.all([logIn('b'), logIn('b')])).toEqual(['accepted', 'accepted'])
  expect(provider.requests).toBe(3)
})

test.each([
  [503, jwks('b'), 'status 503'],
  [302, jwks('b'), 'redirect'],
  [200, '<html>', 'is not JSON'],
  [200, jwks(), 'has no key'],
  [200, jwks('b').padEnd(70_000), 'more than 65536 bytes'],
])('a failed request keeps the last keys (%#)', async (status, body, why) => {
  const { provider, keys, warnings, logIn, pass } = await started()
  Object.assign(provider, { status, body })
  pass(300)
  expect([await keys.refresh(), await logIn('a'), await logIn('b'), provider.requests]).toEqual([
    false,
    'accepted',
    'busy',
    2,
  ])
  expect(warnings).toEqual([{ host: new URL(provider.url).host, why: expect.stringContaining(why) as string, kept: 1 }])
  Object.assign(provider, { status: 200, body: jwks('b') })
  pass(10)
  await expect.poll(() => keys.keys.map(({ kid }) => kid)).toEqual(['b'])
})

test('a reload keeps the keys during an outage, and a removed key disconnects its clients', async () => {
  const provider = await startProvider(jwks('a', 'b'))
  const auth = new AuthFiles().auth(configOf(provider.url))
  const broker = await startBroker({ hasher: new CountingHasher(), config: { auth } })
  const enter = async (kid: Kid) =>
    RawClient.connect(broker, 5, { clientId: kid, username: kid, password: Buffer.from(await signed(kid)) })
  const a = await enter('a')
  provider.status = 500
  await broker.reload()
  const b = await enter('b')
  await a.expectQuiet()
  Object.assign(provider, { status: 200, body: jwks('b') })
  await broker.reload()
  await a.expectDisconnect(Reason.notAuthorized)
  await b.expectQuiet()
})

test.each([
  ['http://id.example/keys', 'must be https://'],
  ['file:///keys', 'must be https://'],
  ['https://a:b@id.example/', 'must not contain a password'],
])('the configuration refuses %s', (url, why) => {
  expect(() => new AuthFiles().config(configOf(url))).toThrow(`auth.jwt.jwks: ${why}`)
})
