import { expect, onTestFinished, test, vi } from 'vitest'
import { ProxyHeader } from '../../../../src/base/platform/net/proxy-header.ts'
import { AuthFiles } from '../../../support/auth.ts'
import { startBroker } from '../../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../../support/certificates.ts'
import { field, headerWith, nameField, sslField } from '../../../support/proxy-headers.ts'
import { caseCount, givenSeed } from '../../../support/size.ts'
import { fuzzProxy } from '../../../system/fuzz/proxy.ts'
import { greeted, transports } from './kit.ts'

const meter = nameField('meter')
const named = (CN?: string) => ({ certificate: { isProxied: true, authorized: true, subject: { CN } } })
const failed = (code: number) => ({ certificateFault: `the proxy reports the verification error ${code}` })
const withoutFlags = { certificateFault: 'the PROXY header has a name, but not the flags of a certificate' }
const wrongLengths = 'a PROXY header with invalid lengths in PP2_TYPE_SSL'

test.each([
  ['a verified certificate', [field(2, 'a.example'), sslField(7, 0, field(0x21, 'TLSv1.3'), meter)], named('meter')],
  ['a resumed session', [sslField(5, 0, meter)], named('meter')],
  ['only the flag of the connection', [sslField(3, 0, meter)], named('meter')],
  ['a name is not changed', [sslField(7, 0, nameField('\uFEFFZähler '))], named('\uFEFFZähler ')],
  ['no name', [sslField(7, 0)], named()],
  ['a failed verification', [sslField(7, 21, meter)], failed(21)],
  ['a resumed session of a failed verification', [sslField(5, 21, meter)], failed(21)],
  ['an error in the highest byte', [sslField(7, 2 ** 31, meter)], failed(2 ** 31)],
  ['a name without a certificate', [sslField(1, 0, meter)], withoutFlags],
  ['a certificate without TLS', [sslField(6, 0, meter)], withoutFlags],
  ['TLS without a certificate', [sslField(1, 0)], undefined],
  ['no TLS', [sslField(0, 1)], undefined],
  ['a name outside of PP2_TYPE_SSL', [meter], undefined],
  ['no room for verify', [field(0x20, Buffer.from([7, 0, 0, 0]))], wrongLengths],
  ['a name that is cut off', [sslField(7, 0, meter.subarray(0, -1))], wrongLengths],
  ['two fields', [sslField(1, 0), sslField(7, 0, meter)], 'a PROXY header with several PP2_TYPE_SSL fields'],
  ['two names', [sslField(7, 0, meter, meter)], 'a PROXY header with several common names'],
  ['Latin-1', [sslField(7, 0, nameField(Buffer.from([0xe4])))], 'a PROXY header with a common name that is not UTF-8'],
])('%s', (_, fields, expected) => {
  const reading = new ProxyHeader(true).receive(headerWith(...fields))
  expect(reading.kind === 'read' ? reading.tls : reading.kind === 'fault' && reading.why).toEqual(expected)
  expect(new ProxyHeader().receive(headerWith(...fields))).toMatchObject({ kind: 'read', tls: undefined })
})

test('a health check of the proxy has no certificate', () => {
  const local = headerWith(sslField(7, 0, meter)).fill(0x20, 12, 13)
  expect(new ProxyHeader(true).receive(local)).toEqual({ kind: 'read', rest: Buffer.alloc(0) })
})

test('odd and damaged headers give only verified names, and no exception', () => {
  const { fault, outcomes } = fuzzProxy(caseCount(2000, 100_000), givenSeed ?? 1)
  expect(fault).toBeUndefined()
  expect([...outcomes]).toEqual(expect.arrayContaining(['a name', 'certificateFault', 'no certificate', wrongLengths]))
})

test.each([
  ['auto', 0],
  ['auto', 1],
  ['node', 0],
])('with the engine %s and %i threads, each transport logs in only a verified name', async (engine, threads) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const listener = { proxy: ['127.0.0.1'], proxyCertificates: true }
  const { auth } = new AuthFiles().config(
    JSON.stringify({
      listeners: [{ url: 'tcp://127.0.0.1:0', ...listener }],
      auth: { certificate: { user: 'cn' } },
      permissions: 'allow-all',
    }),
  )
  const users: unknown[] = []
  const observer = { connected: ({ username }: { username?: unknown }) => void users.push(username) }
  const tls = listenerTls(await makeCertificates())
  const broker = await startBroker({ tls, listener, observer, config: { auth, threads } })
  let clients = 0
  const usersOf = async (...fields: Buffer[]) => {
    for (const transport of transports) {
      const first = headerWith(...fields)
      // Failed log-ins would delay the next ones from the same address.
      first[19] = ++clients
      ;(await greeted(broker, transport, { first }))?.()
    }
    return users.splice(0)
  }
  expect(await usersOf(sslField(7, 0, meter))).toEqual(transports.map(() => 'meter'))
  for (const [ssl, logged] of [
    [sslField(7, 21, meter), 'the proxy reports the verification error 21'],
    [sslField(7, 0), 'the PROXY header has no common name'],
    [sslField(7, 0, nameField('meter\0.example')), 'its cn is not a valid user name'],
    [sslField(7, 0, meter.subarray(0, -1)), wrongLengths],
  ] as const) {
    expect(await usersOf(ssl)).toEqual([])
    expect(JSON.stringify(broker.log)).toContain(logged)
  }
  for (const change of [{ proxyCertificates: false }, { proxy: ['192.0.2.9'] }]) {
    await broker.reload(undefined, { listeners: broker.config.listeners.map((one) => ({ ...one, ...change })) })
    expect(await usersOf(sslField(7, 0, meter))).toEqual([])
  }
})
