import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { hostname, userInfo } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { parse } from 'yaml'
import { machine } from '../../../src/base/platform/machine.ts'
import { temporary } from '../../support/program.ts'
import { makeCertificate } from '../certificates.ts'
import { godwit } from '../godwit.ts'

let folder: string
/** In `text`, "@" stands for the folder and ";" for a line end. */
const write = (name: string, text: string): void =>
  writeFileSync(join(folder, name), text.replaceAll('@', folder).replaceAll(';', '\r\n'))
beforeEach(() => {
  folder = temporary()
  mkdirSync(join(folder, 'd'))
  for (const name of ['pw', 'acl']) write(name, '')
})

async function convert(text: string, ...flags: string[]): Promise<{ code: number; config: unknown; err: string }> {
  write('m.conf', `\uFEFF${text}`)
  const { code, out, err } = await godwit(['config', 'convert', join(folder, 'm.conf'), ...flags])
  return { code, config: parse(out.replaceAll(folder, '')), err: err.replaceAll(folder, '') }
}

const hasIpv6 = machine.addresses().includes('::1')
const anonymous = { allowAnonymous: true, trustUserNames: true }
const local = ['127.0.0.1', ...(hasIpv6 ? ['[::1]'] : [])].map((host) => ({ url: `tcp://${host}:1883`, ...anonymous }))
const any = hasIpv6 ? '[::]' : '0.0.0.0'
const open = { url: `tcp://${any}:1` }
const withKeys = { url: `tls://${any}:2`, tls: { psk: { file: '/pw', hint: 'a b' } } }
const takeover = { sameClientId: 'takeover' }
const auth = { mosquitto: { password_file: '/pw' }, ...takeover }

/** The keys that decide who may connect. */
function accessOf(config: unknown): object {
  const { listeners, auth, allowPublic } = config as Record<string, unknown>
  const common = ({ rejectControlCharacters, ...rest }: Record<string, unknown>): object => {
    expect(rejectControlCharacters).toBe(true)
    return rest
  }
  return { listeners: (listeners as Record<string, unknown>[]).map(common), auth, allowPublic }
}

test.each([
  ['# nothing', { listeners: local }],
  ['password_file @/pw', { listeners: local, auth }],
  ['psk_file @/pw;password_file @/pw;listener 1;listener 2;psk_hint a b', { listeners: [open, withKeys], auth }],
  [
    'psk_file @/pw;password_file @/pw;allow_anonymous true;listener 2;psk_hint a b;use_identity_as_username true',
    { listeners: [withKeys], auth: { psk: true, ...takeover } },
  ],
  [
    'per_listener_settings true;listener 1;password_file @/pw;psk_file @/acl;listener 2;psk_file @/pw;psk_hint a b;use_identity_as_username true',
    {
      listeners: [
        { ...open, auth },
        { ...withKeys, auth: { psk: true, ...takeover } },
      ],
    },
  ],
  ['listener 1', { listeners: [{ ...open, auth: takeover }] }],
  ['listener 1 # plant;password_file @/pw', { listeners: [open], auth }],
  ['port 1;allow_anonymous true', { listeners: [{ ...open, ...anonymous }], allowPublic: true }],
  ['allow_anonymous true;listener 1;password_file @/pw;allow_anonymous false', { listeners: [open], auth }],
  ['listener 1 0.0.0.0;listener 1 ::;password_file @/pw', { listeners: [{ url: 'tcp://[::]:1' }], auth }],
  ['listener 1;socket_domain ipv4;password_file @/pw', { listeners: [{ url: 'tcp://0.0.0.0:1' }], auth }],
  [
    'listener 1;max_connections 5;use_username_as_clientid true;max_qos 1;retain_available false;password_file @/pw',
    { listeners: [{ ...open, maxConnections: 5, userNameAsClientId: true, maxQos: 1, retainAvailable: false }], auth },
  ],
  [
    'per_listener_settings true;listener 1;password_file @/pw;listener 2 ::1;protocol websockets;allow_anonymous true',
    {
      listeners: [
        { ...open, auth },
        { url: 'ws://[::1]:2', ...anonymous, origins: ['*'], auth: takeover },
      ],
    },
  ],
])('converts %s', async (text, expected) => {
  const { code, config } = await convert(text)
  expect([code, accessOf(config)]).toEqual([0, expected])
})

test.each([
  ['', { durability: 'memory', limits: { queueMessages: 1000, inflightMessages: 20, sharePercent: 100 } }],
  [
    'max_packet_size 900;message_size_limit 0;max_queued_messages 0;persistent_client_expiration 2d;max_qos 2',
    { limits: { packetBytes: 900, queueMessages: 1e9, sessionExpirySeconds: 172_800 } },
  ],
  ['listener 0 @/s;acl_file @/acl', { listeners: [{ socketMode: '770', acceptDeniedWills: true }] }],
  ['memory_limit 1000', { memory: { limitBytes: 2 ** 27 + 1000 } }],
  ['listener 1;max_topic_alias 5;listener 2;max_topic_alias 0', { limits: { topicAliases: 0 } }],
  ['persistence true;persistence_location @/d;persistence_file a.db', { data: '/d/godwit', mosquittoDb: '/d/a.db' }],
  [
    'user ann;log_dest syslog;log_dest file @/a b;log_type error;log_type warning',
    { user: 'ann', logTo: ['syslog', { file: '/a b' }], logLevel: 'warn' },
  ],
  [
    'connection c;address h ::1:7;topic #;topic "a b" IN 2 "" r/ # note;username u;password p #q',
    {
      bridges: {
        c: {
          url: ['mqtt://h:1883', 'mqtt://[::1]:7'],
          out: [{ filter: '#', qos: 0 }],
          in: [{ filter: 'a b', qos: 2, remotePrefix: 'r/' }],
          clientId: `${hostname()}.c`,
          username: 'u',
          password: 'p #q',
          state: 'both',
          protocol: '3.1.1',
        },
      },
    },
  ],
])('converts the settings of "%s"', async (text, expected) => {
  expect(await convert(text)).toMatchObject({ code: 0, config: expected })
})

test.each([
  'plugin p.so',
  'protocol http_api',
  'mount_point a/',
  'bind_interface missing0',
  'psk_hint h',
  'psk_hint h;psk_file @/pw;use_subject_as_username true',
  'psk_hint h;psk_file @/pw;require_certificate true',
  'accept_protocol_versions 4,5',
  'socket_domain ipv6',
  'use_subject_as_username true',
  'use_identity_as_username true',
  'require_certificate true',
  'certfile c;keyfile k;require_certificate true;capath @/d',
])('leaves out a listener with %s', async (lines) => {
  const { code, config, err } = await convert(
    `per_listener_settings true;listener 1;password_file @/pw;listener 2;allow_anonymous true;${lines}`,
  )
  expect([code, accessOf(config)]).toEqual([1, { listeners: [open], auth }])
  expect(err).toContain('port 2 is omitted: ')
})

test.each([
  ['listener 0', 'needs the path of a Unix socket'],
  ['topic a', 'must come after a connection line'],
  ['connection c;topic a', 'needs a line with address'],
  ['plugin_use p', 'no earlier plugin_load'],
  ['allow_anonymous true;listener 1;listener 2;plugin p.so', '/m.conf:4:1: plugin: the listener on port 1 is omitted'],
  ['clientid_prefixes a', 'clientid_prefixes: the listener'],
  ['global_max_clients 9', 'global_max_clients: the listener'],
  ['pasword_file pw', 'unknown option'],
  ['allow_anonymous no', ':1:1: allow_anonymous: must be true or false'],
  ['listener 70000', 'above 65535'],
  ['acl_file', 'needs a value'],
  ['acl_file a;acl_file b', 'already set'],
  ['acl_file a;per_listener_settings true', 'must come before acl_file'],
  ['include_dir @/missing', ':1:1: include_dir: cannot read /missing'],
  ['listener 1;include_dir @/d;require_certificate true', 'follows a listener in another file'],
  ['ann:$7$101$secret', 'is not a Mosquitto option'],
])('writes nothing for %s', async (text, message) => {
  write('d/a.conf', 'listener 2')
  const { code, config, err } = await convert(text)
  expect(err).toContain(message)
  expect([code, config]).toEqual([3, null])
})

test('reports each line in the order of Mosquitto, without secrets', async () => {
  write('d/B.conf', 'allow_anonymous false;include_dir @')
  write('d/a.conf', 'listener 1;allow_anonymous true')
  write('d/c.conf.old', 'allow_anonymous true')
  const text = 'include_dir @/d;;password_file @/pw;http_dir secret;upgrade_outgoing_qos true'
  const { code, config, err } = await convert(text)
  expect([code, accessOf(config)]).toEqual([1, { listeners: [open], auth }])
  expect(
    err
      .trim()
      .split('\n')
      .map((line) => line.split(': ', 3).join(' ')),
  ).toEqual([
    '/m.conf:1 include_dir converted',
    '/d/a.conf:1 listener converted',
    '/d/a.conf:2 allow_anonymous ignored',
    '/d/B.conf:1 allow_anonymous converted',
    '/d/B.conf:2 include_dir ignored',
    '/m.conf:3 password_file converted',
    '/m.conf:4 http_dir unsupported',
    '/m.conf:5 upgrade_outgoing_qos unsupported',
    '4 converted, 2 ignored, 2 unsupported',
  ])
  const json = (await convert(text, '--json')).config
  expect(json).toHaveProperty('lines.6.result', 'unsupported')
  expect(err + JSON.stringify(json)).not.toContain('secret')
})

const bridge = 'connection cloud;address 127.0.0.1:1;topic # out 1'

test.each([
  ['upgrade_outgoing_qos true', 'upgrade_outgoing_qos'],
  ['upgrade_outgoing_qos false', undefined],
  ['check_retain_source true;acl_file @/acl', 'check_retain_source'],
  ['check_retain_source false;acl_file @/acl', undefined],
  ['check_retain_source true', undefined],
  ['global_plugin /lib/mosquitto_persist_sqlite.so', 'global_plugin'],
  [`${bridge};bridge_psk 00`, 'bridge_psk'],
  [`${bridge};bridge_bind_address 127.0.0.1`, 'bridge_bind_address'],
  [`${bridge};bridge_require_ocsp false`, undefined],
  ['max_inflight_bytes 1000;allow_duplicate_messages true', undefined],
])('with %s, the start is stopped by %s', async (text, option) => {
  write('m.conf', `user ${userInfo().username};${text}`)
  const { code, err } = await godwit(['config', 'check', join(folder, 'm.conf')])
  expect([code, /(\w+): [^:]*To start without this option/.exec(err)?.[1]]).toEqual([option ? 3 : 0, option])
})

test('queue_qos0_messages is converted', async () => {
  expect(await convert('queue_qos0_messages true')).toMatchObject({ code: 0, config: { queueQos0Messages: true } })
})

test('a certificate does not replace a password, and the new file passes config check', async () => {
  const { cert, key } = await makeCertificate(folder)
  const tls = `certfile ${cert};keyfile ${key};cafile ${cert};require_certificate true`
  const output = join(folder, 'godwit.yaml')
  await convert(
    `password_file @/pw;listener 8883;${tls};use_identity_as_username true;listener 8884;${tls}`,
    '-o',
    output,
  )
  expect((await convert('', '-o', output)).err).toContain('it already exists')
  const files = { cert, key, ca: cert, ciphers: 'DEFAULT', requestCert: true }
  expect(accessOf(parse(readFileSync(output, 'utf8')))).toEqual({
    listeners: [
      { url: `tls://${any}:8883`, tls: files, auth: { certificate: { user: 'cn' }, ...takeover } },
      { url: `tls://${any}:8884`, tls: files, auth: { mosquitto: { password_file: join(folder, 'pw') }, ...takeover } },
    ],
  })
  expect((await godwit(['config', 'check', output])).code).toBe(0)
})

test('keeps the name of a missing file, and reports it', async () => {
  const { code, config, err } = await convert('password_file @/missing')
  expect([code, config]).toMatchObject([3, { auth: { mosquitto: { password_file: '/missing' } } }])
  expect(err).toContain('cannot read /missing')
})

test.each([
  ['listener 1;password_file @/pw', 'allow-all'],
  ['listener 1 127.0.0.1;password_file @/pw', undefined],
  ['listener 1;password_file @/pw;acl_file @/acl', undefined],
  [
    'per_listener_settings true;listener 1;password_file @/pw;acl_file @/acl;listener 2;password_file @/pw',
    'allow-all',
  ],
])('a public listener without an acl_file stays open: %s', async (text, permissions) => {
  const { code, config } = await convert(text)
  expect([code, (config as { permissions?: string }).permissions]).toEqual([0, permissions])
})
