import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { parse } from 'yaml'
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

const local = { url: 'tcp://127.0.0.1:1883' }
const open = { url: 'tcp://0.0.0.0:1' }
const auth = { mosquitto: { password_file: '/pw' } }

test.each([
  ['# nothing', { listeners: [local] }],
  ['password_file @/pw', { listeners: [local], auth }],
  ['listener 1 # plant;password_file @/pw', { listeners: [open], auth }],
  ['port 1;allow_anonymous true', { listeners: [open], allowPublic: true }],
  ['allow_anonymous true;listener 1;password_file @/pw;allow_anonymous false', { listeners: [open], auth }],
  [
    'per_listener_settings true;listener 1;password_file @/pw;listener 2 ::1;protocol websockets;allow_anonymous true',
    { listeners: [open, { url: 'ws://[::1]:2', allowAnonymous: true }], auth },
  ],
  ['acl_file @/acl', { listeners: [{ ...local, allowAnonymous: true }], auth: { mosquitto: { acl_file: '/acl' } } }],
  [
    'persistence false;max_packet_size 900;message_size_limit 0;max_queued_messages 0;persistent_client_expiration 2d;max_qos 2',
    {
      listeners: [local],
      durability: 'memory',
      limits: { packetBytes: 900, queueMessages: 1e9, sessionExpirySeconds: 172_800 },
    },
  ],
])('converts %s', async (text, expected) => {
  const { code, config } = await convert(text)
  expect([code, config]).toEqual([0, expected])
})

test.each([
  'plugin p.so',
  'mount_point a/',
  'bind_interface lo',
  'psk_hint h',
  'tls_version tlsv1.3',
  'socket_domain ipv6',
  'use_username_as_clientid true',
  'use_identity_as_username true',
  'require_certificate true',
  'certfile c;keyfile k;require_certificate true;capath d',
  'password_file other',
  'acl_file other',
  'allow_anonymous false',
])('leaves out a listener with %s', async (lines) => {
  const { code, config, err } = await convert(
    `per_listener_settings true;listener 1;password_file @/pw;acl_file @/acl;listener 2;allow_anonymous true;${lines}`,
  )
  expect([code, config]).toEqual([
    1,
    { listeners: [open], auth: { mosquitto: { ...auth.mosquitto, acl_file: '/acl' } } },
  ])
  expect(err).toContain(':2 is left out: ')
})

test.each([
  ['listener 1', 'no client can log in'],
  ['listener 0 /run/m;allow_anonymous true', 'Unix sockets'],
  ['allow_anonymous true;listener 1;listener 2;plugin p.so', 'without plugin at /m.conf:4'],
  ['clientid_prefixes a', 'without clientid_prefixes'],
  ['retain_available false', 'without retain_available'],
  ['pasword_file pw', 'unknown option'],
  ['allow_anonymous no', ':1:1: allow_anonymous: must be true or false'],
  ['listener 70000', 'above 65535'],
  ['acl_file', 'needs a value'],
  ['acl_file a;acl_file b', 'already set'],
  ['acl_file a;per_listener_settings true', 'must come before acl_file'],
  ['include_dir @/missing', '/missing: cannot be read'],
  ['listener 1;include_dir @/d;require_certificate true', 'follows a listener of another file'],
  ['ann:$7$101$secret', 'is not an option'],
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
  const text = 'include_dir @/d;;password_file @/pw;remote_password secret;max_packet_size 5'
  const { code, config, err } = await convert(text)
  expect([code, config]).toEqual([1, { listeners: [open], auth }])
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
    '/m.conf:4 remote_password unsupported',
    '/m.conf:5 max_packet_size unsupported',
    '4 converted, 2 ignored, 2 unsupported',
  ])
  const json = (await convert(text, '--json')).config
  expect(json).toHaveProperty('lines.6.result', 'unsupported')
  expect(err + JSON.stringify(json)).not.toContain('secret')
})

test('a certificate does not replace a password, and the new file passes config check', async () => {
  const { cert, key } = await makeCertificate(folder)
  const tls = `certfile ${cert};keyfile ${key};cafile ${cert};require_certificate true`
  const output = join(folder, 'godwit.yaml')
  const { err } = await convert(
    `password_file @/pw;listener 1;${tls};use_identity_as_username true;listener 2;${tls}`,
    '-o',
    output,
  )
  expect(err).toContain('tls://0.0.0.0:2 is left out')
  expect((await convert('', '-o', output)).err).toContain('it exists already')
  expect(parse(readFileSync(output, 'utf8'))).toMatchObject({
    listeners: [{ url: 'tls://0.0.0.0:1', tls: { cert, key, ca: cert, requestCert: true } }],
    auth: { order: ['certificate', 'mosquitto'], certificate: { user: 'cn' } },
  })
  expect((await godwit(['config', 'check', output])).code).toBe(0)
})

test('keeps the name of a missing file, and reports it', async () => {
  const { code, config, err } = await convert('password_file @/missing')
  expect([code, config]).toMatchObject([3, { auth: { mosquitto: { password_file: '/missing' } } }])
  expect(err).toContain('cannot read /missing')
})
