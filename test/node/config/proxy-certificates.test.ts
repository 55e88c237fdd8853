import { expect, test } from 'vitest'
import { needsRestart } from '../../../src/node/config/settings.ts'
import { AuthFiles } from '../../support/auth.ts'

const byName = (user: string) => ({ auth: { certificate: { user } } })
const tls = { cert: 'cert', key: 'key' }

function load(listener: object, more: object = {}) {
  const files = new AuthFiles()
  files.write('cert', '-----BEGIN CERTIFICATE-----')
  files.write('key', '-----BEGIN PRIVATE KEY-----')
  files.write('keys', `proxy:${'ab'.repeat(16)}\n`)
  const listeners = [{ url: 'tcp://127.0.0.1:0', proxy: ['10.0.0.1'], proxyCertificates: true, ...listener }]
  return files.config(JSON.stringify({ listeners, allowPublic: true, permissions: 'allow-all', ...more }))
}

test.each([
  [{}, {}],
  [{}, byName('cn')],
  [byName('cn'), {}],
  [byName('cn'), byName('dns')],
  [{ url: 'tls://127.0.0.1:0', tls }, byName('cn')],
])('%j with %j is accepted', (listener, more) => {
  expect(load(listener, more).listeners).toMatchObject([{ proxyCertificates: true }])
})

test.each([
  [{ proxy: undefined }, {}, 'requires the addresses of the proxies'],
  [{}, byName('dns'), 'a PROXY header carries only the common name, so auth.certificate.user must be cn, not dns'],
  [byName('subject'), byName('cn'), 'a PROXY header carries only the common name'],
  [{ url: 'tls://127.0.0.1:0', tls: { ...tls, ca: 'cert', requestCert: true } }, {}, 'cannot be combined'],
  [{ url: 'tls://127.0.0.1:0', tls: { ...tls, ca: 'cert', requestCert: 'optional' } }, {}, 'cannot be combined'],
  [{ url: 'tls://127.0.0.1:0', tls: { psk: { file: 'keys' } } }, {}, 'cannot be combined with tls.psk'],
])('%j with %j is refused', (listener, more, why) => {
  expect(() => load(listener, more)).toThrow(`listeners.0.proxyCertificates: ${why}`)
})

test('it needs no restart', () => expect(needsRestart('listeners.0.proxyCertificates')).toBe(false))
