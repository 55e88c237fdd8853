import { defaultConnectionRates } from '../../../src/clients/limits/rates/connection-rates.ts'
import { describe, expect, test } from 'vitest'
import { errorText, load, pems } from './given.ts'

const file = (name: string) => ({ file: name, pem: pems[name] })
const tls = (more: string): string =>
  `listeners:\n  - url: tls://127.0.0.1:1\n    tls: { cert: server.pem, key: server.key, ${more} }`

test('reads revocation lists, and certificates by host name', () => {
  const given = tls(
    "ca: /ca.pem, requestCert: true, crl: [/ca.crl], sni: [{ hosts: [A.example, '*.b.example'], cert: /ca.pem, key: server.key }]",
  )
  expect(load({ file: given }).listeners[0]!.tls).toEqual({
    cert: file('etc/server.pem'),
    key: file('etc/server.key'),
    ca: file('/ca.pem'),
    requestCert: true,
    crl: [file('/ca.crl')],
    sni: [{ hosts: ['a.example', '*.b.example'], cert: file('/ca.pem'), key: file('etc/server.key') }],
  })
})

test('an optional certificate is no log-in for a listener that is open to other machines', () => {
  const listener = 'url: tls://0.0.0.0, tls: { cert: server.pem, key: server.key, ca: /ca.pem, requestCert: optional }'
  const auth = 'auth: { certificate: { user: cn } }'
  expect(errorText({ file: `listeners: [{ ${listener} }]` })).toContain('clients do not have to authenticate')
  expect(errorText({ file: `listeners: [{ ${listener}, allowAnonymous: true }]\n${auth}` })).toContain('anonymous')
  for (const file of [`listeners: [{ ${listener} }]\n${auth}`, `listeners: [{ ${listener}, ${auth} }]`])
    expect(load({ file: `${file}\npermissions: stored` }).listeners).toMatchObject([
      { allowAnonymous: false, tls: { requestCert: 'optional' } },
    ])
})

const pair = 'cert: server.pem, key: server.key'
const host = 'must be a host name like mqtt.example.com, or *.example.com'
describe('reports listener errors with their place', () => {
  for (const [given, wanted] of [
    [
      tls('requestCert: optional'),
      'etc/godwit.yaml:3:60: listeners.0.tls.requestCert: requires ca to verify client certificates',
    ],
    [
      tls('requestCert: required'),
      'etc/godwit.yaml:3:60: listeners.0.tls.requestCert: must be true, false or optional, not "required"',
    ],
    [
      tls('crl: [/ca.crl]'),
      'etc/godwit.yaml:3:52: listeners.0.tls.crl: has no effect without requestCert: true or optional',
    ],
    [
      tls('ca: /ca.pem, requestCert: true, crl: []'),
      'etc/godwit.yaml:3:84: listeners.0.tls.crl: must list a file, or be omitted, not []',
    ],
    [
      tls('ca: /ca.pem, requestCert: true, crl: [/ca.crl, /ca.pem]'),
      'etc/godwit.yaml:3:94: listeners.0.tls.crl.1: /ca.pem contains no "-----BEGIN X509 CRL-----"',
    ],
    [
      tls(`sni: [{ hosts: [a], cert: no.pem, key: server.key }]`),
      'etc/godwit.yaml:3:73: listeners.0.tls.sni.0.cert: cannot read etc/no.pem: no such file',
    ],
    [
      tls(`sni: [{ hosts: [a], cert: server.pem, kee: server.key }]`),
      'etc/godwit.yaml:3:53: listeners.0.tls.sni.0.key: is missing: must be a file name\n' +
        'etc/godwit.yaml:3:85: listeners.0.tls.sni.0.kee: unknown key, did you mean "key"?',
    ],
    ...['*', '*.', 'a.*', '*.*.a', 'a b', 'a..b', '.a', ''].map((name) => [
      tls(`sni: [{ hosts: ['${name}'], ${pair} }]`),
      `etc/godwit.yaml:3:63: listeners.0.tls.sni.0.hosts.0: ${host}, not "${name}"`,
    ]),
    [
      tls(`sni: [{ hosts: [a, b], ${pair} }, { hosts: [c, B], ${pair} }]`),
      'etc/godwit.yaml:3:120: listeners.0.tls.sni.1.hosts.1: b is listed twice',
    ],
  ] as const)
    test(wanted, () => expect(errorText({ file: given })).toBe(wanted))
})

test.each([
  ['', 'through a proxy, and clients do not have to authenticate'],
  ['auth: { users: users.yaml }', 'through a proxy, and no ACL rules apply'],
  ['auth: { users: users.yaml }\npermissions: stored', 'no error'],
])('a loopback listener behind a proxy is open to other machines: %j', (more, error) => {
  expect(errorText({ file: `listeners: [{ url: 'ws://127.0.0.1:1', proxy: [127.0.0.1] }]\n${more}` })).toContain(error)
})

test('a mosquitto.conf keeps its anonymous loopback listener behind a proxy', () => {
  const conf = 'listener 1883 127.0.0.1\nenable_proxy_protocol 2\nallow_anonymous true\n'
  const config = load({ flags: { config: 'mosquitto.conf' }, files: { 'mosquitto.conf': conf } })
  expect(config).toMatchObject({ allowPublic: true, listeners: [{ proxy: ['0.0.0.0/0', '::/0'] }] })
})

test('reads trusted proxies, origins and connection rates', () => {
  const config = load({
    file: `
listeners: [{ url: 'ws://127.0.0.1:1', proxy: [10.0.0.7, 10.1.0.0/16, '::1', '2001:db8::/32'], origins: ['https://a.example', 'null'] }]
rates: { connections: { perSecond: 5 } }
allowPublic: true
permissions: allow-all
`,
  })
  expect(config.listeners[0]).toMatchObject({
    proxy: ['10.0.0.7', '10.1.0.0/16', '::1', '2001:db8::/32'],
    origins: ['https://a.example', 'null'],
  })
  expect(config.connectionRates).toEqual({
    ...defaultConnectionRates,
    perSecond: 5,
    burst: 5,
  })
})

const peer = 'must be an address like 10.0.0.1, or a network like 10.0.0.0/8'
const origin = 'must be an origin like https://app.example.com or capacitor://localhost, null, or *'
describe('reports invalid proxies and origins', () => {
  for (const [text, wanted] of [
    ...[
      '10.0.0',
      '10.0.0.1/33',
      '10.0.0.1/',
      '10.0.0.1/8/8',
      '::/129',
      'a.example',
      '*',
      '10.0.0.1/08',
      'fe80::1%1',
    ].map((given) => [`proxy: ['${given}']`, `1:50: listeners.0.proxy.0: "${given}": ${peer}`] as const),
    ['proxy: []', '1:49: listeners.0.proxy: must list a peer, or be omitted, not []'],
    ...['a.example', 'https://a.example/app', '*.example', ''].map(
      (given) => [`origins: ['${given}']`, `1:52: listeners.0.origins.0: "${given}": ${origin}`] as const,
    ),
    ['proxies: []', '1:42: listeners.0.proxies: unknown key'],
  ] as const)
    test(text, () =>
      expect(errorText({ file: `listeners: [{ url: 'ws://127.0.0.1:1/a', ${text} }]` })).toBe(
        `etc/godwit.yaml:${wanted}`,
      ),
    )

  test('refuses origins for listeners without WebSocket', () =>
    expect(errorText({ file: "listeners: [{ url: 'tcp://127.0.0.1:1', origins: ['*'] }]" })).toBe(
      'etc/godwit.yaml:1:50: listeners.0.origins: tcp://127.0.0.1:1 is not a WebSocket address: only WebSockets have origins',
    ))

  for (const [text, wanted] of [
    ['atOnce: 0', '1:33: rates.connections.atOnce: must be a whole number from 1 to 1000000, not 0'],
    ['per: 1', '1:25: rates.connections.per: unknown key'],
  ] as const)
    test(`rates.connections: ${text}`, () =>
      expect(errorText({ file: `rates: { connections: { ${text} } }` })).toContain(`etc/godwit.yaml:${wanted}`))
})

describe('an encrypted key', () => {
  const key = '-----BEGIN ENCRYPTED PRIVATE KEY-----\nours\n'
  const listener = (more = ''): string =>
    `listeners: [{ url: 'tls://127.0.0.1:1', tls: { cert: server.pem, key: encrypted.key${more} } }]`
  const files = { 'etc/encrypted.key': key, 'etc/passphrase': '\uFEFFa b \r\n', 'etc/empty': '\n' }

  test('reads its passphrase from a file', () => {
    expect(load({ file: listener(', passphraseFile: passphrase'), files }).listeners[0]!.tls).toMatchObject({
      key: { pem: key },
      passphrase: 'a b ',
    })
  })

  for (const [more, wanted] of [
    ['', 'tls.key: etc/encrypted.key is encrypted: provide its passphrase with passphraseFile: FILE'],
    [', passphraseFile: nowhere.txt', 'tls.passphraseFile: cannot read etc/nowhere.txt: no such file'],
    [', passphraseFile: empty', 'tls.passphraseFile: etc/empty contains no passphrase'],
  ] as const)
    test(more, () => expect(errorText({ file: listener(more), files })).toContain(wanted))
})
