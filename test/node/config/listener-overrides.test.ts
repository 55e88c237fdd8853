import { describe, expect, test } from 'vitest'
import { errorText, type Given, load } from './given.ts'

const files = { 'etc/a.acl': 'topic read a/#\n', 'etc/b.acl': 'topic read b/#\n' }
const own = (acl: string): string => `auth: { mosquitto: { acl_file: ${acl}.acl } }`
const pair = 'cert: server.pem, key: server.key'
const mutual = `tls: { ${pair}, ca: /ca.pem, requestCert: true }`
const optional = mutual.replace('true', 'optional')
const yaml = (...listeners: string[]): string =>
  `auth: { users: users.yaml }\npermissions: allow-all\nlisteners: [${listeners.map((one) => `{ url: ${one} }`).join(', ')}]`

const twoOwn = yaml(`tcp://127.0.0.1:1, ${own('a')}`, `tcp://127.0.0.1:2, ${own('b')}`)
const anonymous = yaml('tcp://127.0.0.1:1, allowAnonymous: true')
const certificates = yaml(`tls://127.0.0.1:1, ${mutual}`)

describe.for([
  ['--listen', (url: string): Given => ({ flags: { listen: [url] } })],
  ['GODWIT_LISTEN', (url: string): Given => ({ env: { GODWIT_LISTEN: url } })],
] as const)('%s', ([source, given]) => {
  test.for([
    [twoOwn, 'tcp://127.0.0.1:2', { authName: 'tcp://127.0.0.1:2' }],
    [twoOwn, 'tcp://0.0.0.0:1', { authName: 'tcp://127.0.0.1:1' }],
    [yaml(`tcp://127.0.0.1:1, ${own('a')}, name: plant`), 'ws://127.0.0.1:9', { authName: 'plant' }],
    [yaml(`ws://127.0.0.1:1, ${own('a')}`, 'tcp://127.0.0.1:2'), 'ws://[::1]:0', { authName: 'ws://127.0.0.1:1/mqtt' }],
    [certificates, 'wss://0.0.0.0:9', { tls: { requestCert: true, ca: { file: '/ca.pem' } } }],
    [yaml(`tls://127.0.0.1:1, tls: { ${pair} }, maxQos: 1`), 'tcp://127.0.0.1:9', { maxQos: 1 }],
    [yaml('tcp://127.0.0.1:1, userNameAsClientId: true'), 'tcp://127.0.0.1:9', { userNameAsClientId: true }],
    [yaml("unix:///a, socketMode: '600'"), 'unix:///b', { socketMode: 0o600 }],
    [anonymous, 'tcp://127.0.0.1:9', { allowAnonymous: true }],
    [anonymous, 'tcp://0.0.0.0:1', { allowAnonymous: false }],
    [yaml("unix:///a, socketMode: '600', allowAnonymous: true"), 'tcp://127.0.0.1:9', { allowAnonymous: false }],
    [yaml('tcp://127.0.0.1:1, allowAnonymous: true', 'tcp://127.0.0.2:2'), 'tcp://[::1]:9', { allowAnonymous: false }],
  ] as const)('keeps the restrictions, case %#', ([file, url, wanted]) => {
    const { listeners, listenerAuth } = load({ ...given(url), file, files })
    expect(listeners).toMatchObject([wanted])
    if ('authName' in wanted) expect(listenerAuth?.get(wanted.authName)?.acl).toBeDefined()
  })

  test.for([
    [twoOwn, 'tcp://127.0.0.1:9', 'which differ'],
    [twoOwn, 'ws://127.0.0.1:0', 'which differ'],
    [yaml(`tcp://127.0.0.1:1, ${own('a')}`, 'tcp://127.0.0.1:2'), 'tcp://127.0.0.1:9', 'which differ'],
    [yaml('tcp://127.0.0.1:1', `tls://127.0.0.1:2, ${mutual}`), 'tcp://127.0.0.1:2', 'which differ'],
    [yaml(`tls://127.0.0.1:1, tls: { ${pair} }`, `tls://127.0.0.1:2, ${mutual}`), 'tls://[::1]:9', 'which differ'],
    [yaml(`tls://127.0.0.1:1, ${optional}`, `tls://127.0.0.1:2, ${mutual}`), 'tls://[::1]:9', 'which differ'],
    [certificates, 'tcp://127.0.0.1:1', 'without its client certificates'],
    [yaml('tcp://127.0.0.1:1, auth: {}, allowAnonymous: true'), 'tcp://0.0.0.0:1', 'to more unauthenticated clients'],
  ] as const)('is refused, case %#', ([file, url, why]) => {
    expect(errorText({ ...given(url), file, files })).toMatch(new RegExp(`^${source}: .*${why}`))
  })
})

test('several addresses can replace one listener', () => {
  const { listeners } = load({ flags: { listen: ['tcp://127.0.0.1:1', 'tcp://[::1]:1'] }, file: twoOwn, files })
  expect(listeners.map(({ authName }) => authName)).toEqual(['tcp://127.0.0.1:1', 'tcp://127.0.0.1:1'])
})

test('--allow-public moves anonymous access to a public address', () => {
  const flags = { listen: ['tcp://0.0.0.0:1'], allowPublic: true }
  expect(load({ flags, file: anonymous }).listeners).toMatchObject([{ allowAnonymous: true }])
})

test('a reload keeps the log-ins of a moved listener', () => {
  const given = { flags: { listen: ['tcp://[::1]:1'] }, files }
  const config = load({ ...given, file: twoOwn })
  const running = { config, open: config.listeners }
  expect(errorText({ ...given, running, file: twoOwn })).toBe('no error')
  expect(errorText({ ...given, running, file: yaml('tcp://127.0.0.1:1') })).toContain('requires a restart')
})

describe('mosquitto.conf', () => {
  const conf = (text: string, url: string): Given => ({
    flags: { config: '/m.conf', listen: [url] },
    files: { '/m.conf': `per_listener_settings true\n${text}`, '/a.acl': 'topic read a/#\n', '/passwd': '' },
  })
  const open = 'listener 1 127.0.0.1\nallow_anonymous true\n'

  test('an address gets the files of the listener with its port', () => {
    const text = `${open}listener 2 127.0.0.1\npassword_file /passwd\nacl_file /a.acl\n`
    const { listeners, listenerAuth } = load(conf(text, 'tcp://0.0.0.0:2'))
    expect(listeners).toMatchObject([{ allowAnonymous: false }])
    expect(listenerAuth?.get(listeners[0]!.authName!)).toMatchObject({ order: ['mosquitto'], acl: {} })
    expect(errorText(conf(text, 'tcp://127.0.0.1:3'))).toContain('which differ')
  })

  test('an address does not open a listener that is omitted', () => {
    const text = `${open}listener 2 127.0.0.1\nplugin /auth.so\n`
    expect(errorText(conf(text, 'tcp://127.0.0.1:2'))).toContain('a listener that is omitted')
    expect(errorText(conf(text, 'tcp://127.0.0.1:1'))).toBe('no error')
  })
})
