import { expect, test } from 'vitest'
import { settingsAlarms } from '../../src/admin/alarms/settings.ts'
import { finish } from '../../src/base/util/steps.ts'
import type { Hooks } from '../../src/clients/connections/hooks.ts'
import type { SettingsExchange } from '../../src/cluster/settings-exchange.ts'
import { comparedSettings } from '../../src/node/compared-settings.ts'
import { assemblyOf } from '../cluster/support/node.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { load } from './config/given.ts'
import { tokenKey } from '../support/auth.ts'
import { passwordLine } from './kit.ts'

const secret = 'a-secret-of-more-than-thirty-two-bytes'
const [ann, bob] = [passwordLine('ann', 'pw'), passwordLine('bob', 'pw')]
const files = {
  '/passwd': ann + bob,
  '/other/passwd': `# reordered\n${bob}${ann}`,
  '/fewer': ann,
  '/changed': ann + passwordLine('bob', 'new'),
  '/acl': 'user ann\ntopic read a\ntopic write b\n',
  '/other/acl': '# reordered\nuser ann\ntopic write b\ntopic read a\n',
  '/wider': 'user ann\ntopic read #\ntopic write b\n',
  '/secret': secret,
  '/other/secret': secret,
  '/second': `${secret}!`,
  '/hooks.mjs': 'export const authorizePublish = () => true\n',
  '/other/hooks.mjs': 'export const authorizePublish = () => true\r\n',
  '/strict.mjs': 'export const authorizePublish = () => false\n',
  '/key.pem': tokenKey,
  '/other.pem': '-----BEGIN CERTIFICATE-----\nothers\n',
}

const logIn = (passwords = '/passwd', acl = '/acl') => ({
  auth: { mosquitto: { password_file: passwords, acl_file: acl } },
})
const jwt = (key: object) => ({ auth: { jwt: { issuer: 'i', audience: 'a', ...key } } })
const rule = (...topics: string[]) => ({ effect: 'allow', who: 'everybody', actions: ['publish'], topics })
const listener = (more: object = {}, url = 'tcp://127.0.0.1:1') => ({ listeners: [{ url, ...more }] })
const tls = (more: object) => listener({ tls: { cert: 'server.pem', key: 'server.key', ...more } }, 'tls://127.0.0.1:1')
const mutual = (ca: string, more = {}) => tls({ requestCert: true, ca, ...more })
const output = (more: object) => ({ outputs: { o: { filter: 't', to: 'postgres://u@db/d', ...more } } })
const bridge = (more: object) => ({ bridges: { b: { url: 'mqtts://remote', out: ['t'], username: 'u', ...more } } })
const attribute = (value: string) => ({ devices: { attributes: { fw: { filter: 't', value } } } })

function settingsOf(config: object, hooks: Hooks = {}) {
  return finish(comparedSettings(load({ file: JSON.stringify(config), files }), hooks))
}

function clusterOf(nodes: readonly string[]) {
  const exchanges = new Map<string, SettingsExchange>()
  const sent: Buffer[] = []
  const cluster = new TestCluster(nodes, {
    stores: 'memory',
    crosses: (_from, _to, bytes) => void sent.push(Buffer.from(bytes)),
    withBroker: (broker, { name }) => void exchanges.set(name, assemblyOf(broker).comparison!.exchange),
  })
  return {
    cluster,
    sent,
    exchanges,
    use: (node: string, config: object, hooks?: Hooks): void => {
      cluster.machine(node).process.enter(() => exchanges.get(node)!.publish(settingsOf(config, hooks)))
      cluster.run(100)
    },
    alarms: (node: string) => settingsAlarms(exchanges.get(node)),
  }
}

test.for<[string, object, object, string[]]>([
  ['paths and order in files', logIn(), logIn('/other/passwd', '/other/acl'), []],
  ['addresses', logIn(), { ...logIn(), ...listener({}, 'tcp://10.0.0.2:9'), data: '/d' }, []],
  ['the path of a secret', jwt({ secretFile: '/secret' }), jwt({ secretFile: '/other/secret' }), []],
  [
    'the order of rules',
    { permissions: [rule('a', 'b'), rule('c')] },
    { permissions: [rule('c'), rule('b', 'a')] },
    [],
  ],
  [
    'a written default',
    { queues: { q: {} }, ...output({}) },
    { queues: { q: { ackSeconds: 30 } }, ...output({ onConflict: 'reject' }) },
    [],
  ],
  ['the password of an output', output({ to: `postgres://u:${secret}@db/d` }), output({ passwordFile: '/secret' }), []],
  [
    'the files of a bridge',
    bridge({ password: secret }),
    bridge({ passwordFile: '/secret', tls: { ca: '/ca.pem' } }),
    [],
  ],
  ['no log-in', logIn(), {}, ['node-open log-in', 'node-open permissions']],
  ['allowAnonymous', logIn(), { ...logIn(), ...listener({ allowAnonymous: true }) }, ['node-open log-in']],
  ['a further user', logIn(), logIn('/fewer'), ['node-open log-in']],
  ['a password', logIn(), logIn('/changed'), ['settings-differ log-in']],
  ['a secret', jwt({ secretFile: '/secret' }), jwt({ secretFile: '/second' }), ['node-open log-in']],
  ['a key', jwt({ secretFile: '/secret' }), jwt({ key: '/key.pem' }), ['node-open log-in']],
  ['client certificates', mutual('/ca.pem'), tls({}), ['node-open log-in']],
  ['optional ones', mutual('/ca.pem'), mutual('/ca.pem', { requestCert: 'optional' }), ['node-open log-in']],
  ['their authority', mutual('/ca.pem'), mutual('/other.pem'), ['node-open log-in']],
  ['a revocation list', mutual('/ca.pem'), mutual('/ca.pem', { crl: ['/ca.crl'] }), ['node-open log-in']],
  ['a rule', { permissions: [rule('a')] }, { permissions: [rule('#')] }, ['node-open permissions']],
  [
    'the address of a rule',
    { permissions: [{ ...rule('a'), who: { address: '10.0.0.0/8' } }] },
    { permissions: [{ ...rule('a'), who: { address: '0.0.0.0/0' } }] },
    ['node-open permissions'],
  ],
  ['the acl_file', logIn(), logIn('/passwd', '/wider'), ['node-open permissions']],
  ['the acl_file of a listener', listener(logIn()), listener(logIn('/passwd', '/wider')), ['node-open permissions']],
  ['a copy of the hooks', { hooks: '/hooks.mjs' }, { hooks: '/other/hooks.mjs' }, []],
  ['other hooks', { hooks: '/hooks.mjs' }, { hooks: '/strict.mjs' }, ['settings-differ permissions']],
  ['a missing Kafka listener', listener({}, 'kafka://127.0.0.1:1'), {}, ['settings-differ listeners']],
  ['the addresses of Kafka listeners', listener({}, 'kafka://127.0.0.1:1'), listener({}, 'kafka://127.0.0.2:2'), []],
  ['a missing stream', { streams: { s: {} } }, {}, ['settings-differ queues']],
  ['a queue', { queues: { q: {} } }, { queues: { q: { ackSeconds: 5 } } }, ['settings-differ queues']],
  ['the default strategy', { sharedSubscriptions: { groups: { g: { strategy: 'balanced' } } } }, {}, []],
  ['a strategy', { sharedSubscriptions: { strategy: 'hash-topic' } }, {}, ['settings-differ queues']],
  [
    'the strategy of a group',
    { sharedSubscriptions: { groups: { g: { strategy: 'hash-client' } } } },
    {},
    ['settings-differ queues'],
  ],
  ['the table of an output', output({}), output({ table: 'other' }), ['settings-differ outputs']],
  ['the destination of an output', output({}), output({ to: 'postgres://u@db2/d' }), ['settings-differ outputs']],
  ['a bridge', bridge({}), bridge({ in: ['x'] }), ['settings-differ outputs']],
  ['the defaults of devices', { devices: { silentAfter: '24h', groups: {} } }, {}, []],
  ['the silence of devices', { devices: { silentAfter: '1h' } }, {}, ['settings-differ devices']],
  ['a group of devices', { devices: { groups: { g: { listed: false } } } }, {}, ['settings-differ devices']],
  ['an attribute', attribute('payload.fw'), attribute('payload.version'), ['settings-differ devices']],
  ['the address of the replica', { replica: 'postgres://u@one/d' }, { replica: 'postgres://u@other/d' }, []],
  ['a missing replica', { replica: 'postgres://u@one/d' }, {}, ['settings-differ replica']],
])('both nodes compare %s', ([, first, second, wanted]) => {
  const { use, alarms, sent } = clusterOf(['a', 'b'])
  use('a', first)
  use('b', second)
  for (const node of ['a', 'b'])
    expect(
      alarms(node)
        .map(({ alarm, reason }) => `${alarm} ${reason}`)
        .sort(),
    ).toEqual(wanted)
  for (const text of [secret, ann.split('$').at(-1)!.trim()]) expect(Buffer.concat(sent).includes(text)).toBe(false)
})

test('a release that does not compare devices or the replica is no difference', () => {
  const { cluster, exchanges, use, alarms } = clusterOf(['a', 'old'])
  const earlier = settingsOf({}).filter(({ section }) => !['devices', 'replica'].includes(section))
  cluster.machine('old').process.enter(() => exchanges.get('old')!.publish(earlier))
  use('a', attribute('payload.fw'))
  expect([alarms('a'), alarms('old')]).toEqual([[], []])
})

test('all nodes name the open one until it is corrected', () => {
  const { cluster, use, alarms } = clusterOf(['a', 'b', 'c'])
  const hooks = { authenticate: () => true }
  for (const node of ['a', 'b', 'c']) use(node, {}, hooks)
  const texts = () => ['a', 'b', 'c'].flatMap((node) => alarms(node).map(({ text }) => text))
  expect(texts()).toEqual([])
  use('b', {})
  const open = Array.from({ length: 4 }, () => expect.stringContaining('log-in: only b accepts anonymous') as string)
  expect(texts()).toEqual(open)
  cluster.breakLinks('a', 'b')
  cluster.run(5000)
  expect(texts()).toEqual(open)
  use('b', {}, hooks)
  expect(texts()).toEqual([])
})
