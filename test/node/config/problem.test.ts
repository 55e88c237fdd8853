import { describe, expect, test } from 'vitest'
import type { Environment } from '../../../src/node/config/overrides.ts'
import { shown } from '../../../src/node/config/problem.ts'
import { errorText, type Given } from './given.ts'

const opens =
  'is open to other machines, and clients do not have to authenticate (auth, or GODWIT_FIRST_USER). To open it anyway,'
const publicCases: readonly [string, Given, string][] = [
  [
    'every address',
    { flags: { listen: ['tcp://0.0.0.0:1883'] } },
    `--listen: tcp://0.0.0.0:1883 ${opens} add: --allow-public`,
  ],
  ['IPv6', { flags: { listen: ['ws://[::]:80'] } }, `--listen: ws://[::]:80/mqtt ${opens} add: --allow-public`],
  [
    'a name that only looks local',
    { flags: { listen: ['tcp://127.0.0.1.example.org'] } },
    `--listen: tcp://127.0.0.1.example.org:1883 ${opens} add: --allow-public`,
  ],
  [
    'the environment',
    { env: { GODWIT_LISTEN: 'tcp://0.0.0.0' } },
    `GODWIT_LISTEN: tcp://0.0.0.0:1883 ${opens} set: GODWIT_ALLOW_PUBLIC=true`,
  ],
  [
    'the file',
    { file: 'listeners:\n  - url: tcp://10.0.0.1\npermissions: stored' },
    `etc/godwit.yaml:2:10: listeners.0.url: tcp://10.0.0.1:1883 ${opens} add this line to etc/godwit.yaml: allowPublic: true`,
  ],
  [
    'a variable closes what the file opens',
    {
      file: 'listeners:\n  - url: tcp://10.0.0.1\nallowPublic: true\npermissions: stored',
      env: { GODWIT_ALLOW_PUBLIC: '0' },
    },
    `etc/godwit.yaml:2:10: listeners.0.url: tcp://10.0.0.1:1883 ${opens} add this line to etc/godwit.yaml: allowPublic: true`,
  ],
  ['--allow-public', { flags: { listen: ['tcp://0.0.0.0'], allowPublic: true } }, 'no error'],
  ['GODWIT_ALLOW_PUBLIC', { flags: { listen: ['tcp://0.0.0.0'] }, env: { GODWIT_ALLOW_PUBLIC: 'true' } }, 'no error'],
  [
    'allowPublic in the file',
    { flags: { listen: ['tcp://0.0.0.0'] }, file: 'allowPublic: true\npermissions: stored' },
    'no error',
  ],
  ['loopback', { flags: { listen: ['tcp://127.9.9.9', 'tcp://[::1]', 'tcp://localhost:1'] } }, 'no error'],
]
describe('refuses a public listener without a confirmation', () => {
  for (const [name, given, wanted] of publicCases) test(name, () => expect(errorText(given)).toBe(wanted))
})

const at = (place: string): string => `etc/godwit.yaml:${place}: `
const fileCases: readonly [file: string, errorText: string][] = [
  ['listners: []', `${at('1:1')}listners: unknown key, did you mean "listeners"?`],
  [
    'a: 1\nlimits:\n  pakcetBytes: 1',
    `${at('1:1')}a: unknown key\n${at('3:3')}limits.pakcetBytes: unknown key, did you mean "packetBytes"?`,
  ],
  ['__proto__: { logLevel: warn }', `${at('1:1')}__proto__: unknown key`],
  [
    'listeners:\n  - ulr: tcp://127.0.0.1',
    `${at('2:5')}listeners.0.url: is missing: must be an address like tcp://127.0.0.1:1883\n${at('2:5')}listeners.0.ulr: unknown key, did you mean "url"?`,
  ],
  ['listeners:\n  - tcp://127.0.0.1', `${at('2:5')}listeners.0: must be a map with a url, not "tcp://127.0.0.1"`],
  ['listeners: tcp://127.0.0.1', `${at('1:12')}listeners: must be a list, not "tcp://127.0.0.1"`],
  ['listeners: []', `${at('1:12')}listeners: must list a listener, or be omitted, not []`],
  [
    'listeners: [{ url: 1883 }]',
    `${at('1:20')}listeners.0.url: must be an address like tcp://127.0.0.1:1883, not 1883`,
  ],
  ['logLevel: loud', `${at('1:11')}logLevel: must be debug, info, warn, error, silent, not "loud"`],
  [
    'limits:\n  receiveMaximum: 65536',
    `${at('2:19')}limits.receiveMaximum: must be a whole number from 1 to 65535, not 65536`,
  ],
  [
    'limits: { queueBytes: 16min }',
    `${at('1:23')}limits.queueBytes: must be a number of bytes or a size like 500M, from 0 to 1T, not "16min"`,
  ],
  [
    'limits: { queueBytes: 1.5 }',
    `${at('1:23')}limits.queueBytes: must be a number of bytes or a size like 500M, from 0 to 1T, not 1.5`,
  ],
  ['limits:', `${at('1:8')}limits: must be a map of limits, not null`],
  ['allowPublic: yes', `${at('1:14')}allowPublic: must be true or false, not "yes"`],
  ['data: ""', `${at('1:7')}data: must be a directory name, not ""`],
  ['durability: disk', `${at('1:13')}durability: must be replicated, fsync, os, memory, not "disk"`],
  ['overflow: drop', `${at('1:11')}overflow: must be drop-oldest, drop-newest, reject, not "drop"`],
  [
    'listeners:\n  - url: tcp://127.0.0.1\n    durabilty: os',
    `${at('3:5')}listeners.0.durabilty: unknown key, did you mean "durability"?`,
  ],
  ['durabilityByTopic: a/b', `${at('1:20')}durabilityByTopic: must be a list, not "a/b"`],
  [
    'durabilityByTopic:\n  - filtr: a\n    durability: os',
    `${at('2:5')}durabilityByTopic.0.filter: is missing: must be a topic filter\n${at('2:5')}durabilityByTopic.0.filtr: unknown key, did you mean "filter"?`,
  ],
  [
    'durabilityByTopic:\n  - { filter: a/b#, durability: none }',
    `${at('2:15')}durabilityByTopic.0.filter: "a/b#": "#" must be the whole last level in "a/b#"\n${at('2:33')}durabilityByTopic.0.durability: must be replicated, fsync, os, memory, not "none"`,
  ],
  [
    'durabilityByTopic: [{ filter: $share/g/a, durability: os }]',
    `${at('1:31')}durabilityByTopic.0.filter: "$share/g/a": must not be a shared subscription: omit $share/<group>/`,
  ],
  ['store: ./data', `${at('1:8')}store: must be a map of store settings, not "./data"`],
  ['store: { segmentByte: 1 }', `${at('1:10')}store.segmentByte: unknown key, did you mean "segmentBytes"?`],
  [
    'store: { segmentBytes: 64 }',
    `${at('1:24')}store.segmentBytes: must be a number of bytes or a size like 500M, from 1M to 1G, not 64`,
  ],
  ['- url: tcp://127.0.0.1', `${at('1:1')}must be a map with keys such as listeners and data, not a list`],
  [
    'a: [1,\nb: 2',
    `${at('2:1')}YAML: Flow sequence in block collection must be sufficiently indented and end with a ]`,
  ],
  ['data: a\ndata: b', `${at('2:1')}YAML: Map keys must be unique`],
  ['data: !secret a', `${at('1:7')}YAML: Unresolved tag`],
  ['data: a\n---\ndata: b', `${at('2:1')}YAML: Source contains multiple documents`],
  ['data: *d', `${at('1:1')}YAML: Unresolved alias (the anchor must be set before the alias)`],
  [
    'x: &x loud\nlogLevel: *x',
    `${at('1:1')}x: unknown key\n${at('2:11')}logLevel: must be debug, info, warn, error, silent, not "loud"`,
  ],
  [
    'listeners:\n  - url: tcp://127.0.0.1\n  - url: ws://127.0.0.1:1883',
    `${at('3:10')}listeners.1.url: ws://127.0.0.1:1883/mqtt uses the same port as tcp://127.0.0.1:1883`,
  ],
  [
    'listeners:\n  - url: tls://localhost',
    `${at('2:10')}listeners.0.url: tls://localhost:8883 needs a certificate, which can only be set in a configuration file: tls: { cert: FILE, key: FILE }`,
  ],
  [
    'listeners:\n  - url: ws://localhost\n    tls: { cert: server.pem, key: server.key }',
    `${at('3:10')}listeners.0.tls: ws://localhost:8083/mqtt does not use TLS: change its url to wss://`,
  ],
  [
    'listeners:\n  - url: wss://localhost\n    tls: { cert: server.key, key: gone.key }',
    `${at('3:18')}listeners.0.tls.cert: etc/server.key contains no "-----BEGIN CERTIFICATE-----"\n${at('3:35')}listeners.0.tls.key: cannot read etc/gone.key: no such file`,
  ],
  [
    'listeners:\n  - url: wss://localhost\n    tls: { cert: server.pem, key: server.key, requestCert: true }',
    `${at('3:60')}listeners.0.tls.requestCert: requires ca to verify client certificates`,
  ],
]
describe('an invalid file', () => {
  for (const [file, wanted] of fileCases) test(JSON.stringify(file), () => expect(errorText({ file })).toBe(wanted))
})

const addressCases: readonly [url: string, errorText: string][] = [
  ['1883', 'the address must start with tcp://, tls://, ws:// or wss://: use the form tcp://127.0.0.1:1883'],
  ['tcp://:1883', 'not a listener address: use the form tcp://127.0.0.1:1883'],
  ['tcp://::1', 'an IPv6 address must be in brackets: tcp://[::1]:1883'],
  ['tcp://[127.0.0.1]:1', '[127.0.0.1] is not an IPv6 address'],
  ['tcp://a b', 'not a listener address: use the form tcp://127.0.0.1:1883'],
  ['tcp://127.0.0.1:65536', 'port 65536 is above 65535'],
  ['tcp://127.0.0.1/mqtt', 'a tcp:// address has no path'],
  ['', 'the address must start with tcp://, tls://, ws:// or wss://: use the form tcp://127.0.0.1:1883'],
]
describe('an invalid address', () => {
  for (const [url, wanted] of addressCases)
    test(url, () => expect(errorText({ flags: { listen: [url] } })).toBe(`--listen: ${JSON.stringify(url)}: ${wanted}`))
})

const environmentCases: readonly [env: Environment, errorText: string][] = [
  [{ GODWIT_LISTN: 'x' }, 'GODWIT_LISTN: unknown variable, did you mean "GODWIT_LISTEN"?'],
  [
    { GODWIT_LIMITS_PACKET_BYTE: '1' },
    'GODWIT_LIMITS_PACKET_BYTE: unknown variable, did you mean "GODWIT_LIMITS_PACKET_BYTES"?',
  ],
  [{ GODWIT_TURBO: 'x' }, 'GODWIT_TURBO: unknown variable'],
  [{ GODWIT_LOG_LEVEL: 'loud' }, 'GODWIT_LOG_LEVEL: must be debug, info, warn, error, silent, not "loud"'],
  [{ GODWIT_ALLOW_PUBLIC: 'constructor' }, 'GODWIT_ALLOW_PUBLIC: must be true or false, not "constructor"'],
  [{ GODWIT_ALLOW_PUBLIC: 'yes' }, 'GODWIT_ALLOW_PUBLIC: must be true or false, not "yes"'],
  [
    { GODWIT_LIMITS_TOPIC_ALIASES: '-1' },
    'GODWIT_LIMITS_TOPIC_ALIASES: must be a whole number from 0 to 65535, not "-1"',
  ],
  [
    { GODWIT_LIMITS_TOPIC_ALIASES: '65536' },
    'GODWIT_LIMITS_TOPIC_ALIASES: must be a whole number from 0 to 65535, not 65536',
  ],
  [
    { GODWIT_LISTEN: 'tcp://127.0.0.1,' },
    'GODWIT_LISTEN: "": the address must start with tcp://, tls://, ws:// or wss://: use the form tcp://127.0.0.1:1883',
  ],
  [{ GODWIT_DURABILITY: 'sync' }, 'GODWIT_DURABILITY: must be replicated, fsync, os, memory, not "sync"'],
  [{ GODWIT_OVERFLOW: 'drop' }, 'GODWIT_OVERFLOW: must be drop-oldest, drop-newest, reject, not "drop"'],
  [
    { GODWIT_STORE_CACHE_BYTES: '16min' },
    'GODWIT_STORE_CACHE_BYTES: must be a number of bytes or a size like 500M, from 1M to 64G, not "16min"',
  ],
  [
    { GODWIT_STORE_CACHEBYTES: '1' },
    'GODWIT_STORE_CACHEBYTES: unknown variable, did you mean "GODWIT_STORE_CACHE_BYTES"?',
  ],
  [{ OTHER: 'x' }, 'no error'],
  [
    { GODWIT_PORT: 'tcp://10.0.0.1:1883', GODWIT_SERVICE_HOST: '10.0.0.1', GODWIT_SERVICE_PORT_MQTT: '1883' },
    'no error',
  ],
  [{ GODWIT_USERS_FILE: 'users.yaml' }, 'no error'],
  [{ GODWIT_PORT_1883_TCP: 'tcp://10.0.0.1:1883', GODWIT_MQTT_PORT_1883_TCP_ADDR: '10.0.0.1' }, 'no error'],
]
const node = 'this node needs a name: --node NAME, GODWIT_CLUSTER_NODE or cluster.node'
const listen =
  'this node needs an address for connections from other nodes: --cluster-listen HOST:PORT, GODWIT_CLUSTER_LISTEN or cluster.listen'
const whole = { cluster: 'dir', node: 'a', clusterListen: '127.0.0.1:7001' }
const clusterCases: readonly [Given, string][] = [
  [{ flags: { cluster: 'dir' } }, `--cluster: ${node}\n--cluster: ${listen}`],
  [{ flags: { cluster: 'dir', node: 'a' } }, `--cluster: ${listen}`],
  [{ flags: { join: ['127.0.0.1:1'] } }, `--join: ${node}\n--join: ${listen}`],
  [
    { env: { GODWIT_CLUSTER_DIRECTORY: 'dir' } },
    `GODWIT_CLUSTER_DIRECTORY: ${node}\nGODWIT_CLUSTER_DIRECTORY: ${listen}`,
  ],
  [{ file: 'cluster: {}' }, `${at('1:10')}cluster: ${node}\n${at('1:10')}cluster: ${listen}`],
  [{ file: 'cluster: { node: a }' }, `${at('1:18')}cluster.node: ${listen}`],
  [{ file: 'cluster: { nod: a }' }, `${at('1:12')}cluster.nod: unknown key, did you mean "node"?`],
  [{ file: 'cluster: a' }, `${at('1:10')}cluster: must be a map of cluster settings, not "a"`],
  [
    { file: 'cluster: { node: a, listen: 127.0.0.1:1, join: 127.0.0.1:1 }' },
    `${at('1:48')}cluster.join: must be a list of addresses, not "127.0.0.1:1"`,
  ],
  [
    { file: 'cluster: { node: a, listen: 7001 }' },
    `${at('1:29')}cluster.listen: must be an address like 127.0.0.1:7001, not 7001`,
  ],
  [
    { file: 'cluster: { node: a, listen: 127.0.0.1:1, barrierMs: -1 }' },
    `${at('1:53')}cluster.barrierMs: must be a number of milliseconds or a time like 500ms, in whole milliseconds from 0s to 1m, not -1`,
  ],
  [
    { flags: { ...whole, join: ['10.0.0.1', '10.0.0.2:0', '10.0.0.3:65536', '[10.0.0.4]:1'] } },
    [
      '--join: "10.0.0.1": expected HOST:PORT, such as 127.0.0.1:7001',
      '--join: "10.0.0.2:0": port 0 is not allowed here: other machines must know the port',
      '--join: "10.0.0.3:65536": port 65536 is above 65535',
      '--join: "[10.0.0.4]:1": [10.0.0.4] is not an IPv6 address',
    ].join('\n'),
  ],
  ...['A', 'a_b', '-a', 'a-', 'a.b', '', 'x'.repeat(64)].map((name): [Given, string] => [
    { flags: { ...whole, node: name } },
    `--node: must be up to 63 lowercase letters, digits and "-", and must not start or end with "-", not ${JSON.stringify(name)}\n--cluster: ${node}`,
  ]),
  [
    { flags: { ...whole, clusterListen: '0.0.0.0:7001' } },
    '--cluster-listen: other nodes cannot connect to 0.0.0.0:7001: set the address at which they reach this node: --cluster-advertise HOST:PORT, GODWIT_CLUSTER_ADVERTISE or cluster.advertise',
  ],
  [
    { flags: { ...whole, joinToken: 't' }, env: { GODWIT_CLUSTER_JOIN: '127.0.0.1:1' } },
    `--join-token: a join token is only for a machine without the cluster directory: remove one of the two`,
  ],
  [
    { flags: { ...whole, cluster: undefined, joinToken: 't' } },
    '--join-token: the join token needs the address of a cluster node: --join HOST:PORT, GODWIT_CLUSTER_JOIN or cluster.join',
  ],
  [
    { flags: whole, env: { GODWIT_CLUSTER_ABSENT_OWNER: 'never', GODWIT_CLUSTER_HANDOFF_BYTES: '1Gbit' } },
    'GODWIT_CLUSTER_ABSENT_OWNER: must be wait, fresh, not "never"\nGODWIT_CLUSTER_HANDOFF_BYTES: must be a number of bytes or a size like 500M, from 0 to 1T, not "1Gbit"',
  ],
  [{ flags: whole }, 'no error'],
]
describe('invalid cluster settings', () => {
  for (const [given, wanted] of clusterCases) test(JSON.stringify(given), () => expect(errorText(given)).toBe(wanted))
})

const open =
  'is open to other machines, and the API token would cross the network unencrypted. To open it only to your local network, use lan:1 instead. To open it to everyone:'
const adminCases: readonly [Given, string][] = [
  [{ flags: { admin: 'on' } }, '--admin: must be an address like 127.0.0.1:18083, lan, lan:PORT or off, not "on"'],
  [{ env: { GODWIT_ADMIN_LISTN: 'off' } }, 'GODWIT_ADMIN_LISTN: unknown variable, did you mean "GODWIT_ADMIN_LISTEN"?'],
  [
    { file: 'admin: off' },
    `${at('1:8')}admin: must be a map with listen, publicUrl, tokenFile, tokens, groups or proxy, not "off"`,
  ],
  [
    { file: 'admin: { tokens: [{ file: t, scope: write }] }' },
    `${at('1:37')}admin.tokens.0.scope: must be metrics, read, inspect, command, operate, admin, not "write"`,
  ],
  [
    { flags: { admin: '0.0.0.0:1' } },
    `--admin: 0.0.0.0:1 ${open} admin: { allowPublic: true } or GODWIT_ADMIN_ALLOW_PUBLIC=true`,
  ],
  [
    { file: 'durability: memory\nadmin: { listen: 127.0.0.1:1 }' },
    `${at('2:18')}admin.listen: the REST API keeps its API token in the data directory, but there is none with durability memory. Set a token file with GODWIT_ADMIN_TOKEN_FILE or admin.tokenFile, or choose durability os or fsync`,
  ],
]
describe('an invalid admin listener', () => {
  for (const [given, wanted] of adminCases) test(JSON.stringify(given), () => expect(errorText(given)).toBe(wanted))
})

describe('an invalid variable', () => {
  for (const [env, wanted] of environmentCases) test(JSON.stringify(env), () => expect(errorText({ env })).toBe(wanted))
})

test('an invalid flag', () => {
  expect(errorText({ flags: { durability: 'disk' } })).toBe(
    '--durability: must be replicated, fsync, os, memory, not "disk"',
  )
})

test('reports all errors at once', () => {
  const given = { flags: { logLevel: 'loud' }, env: { GODWIT_X: '1' }, file: 'allowPublic: 1\ndata: ""' }
  expect(errorText(given).split('\n')).toEqual([
    '--log-level: must be debug, info, warn, error, silent, not "loud"',
    'GODWIT_X: unknown variable',
    `${at('1:14')}allowPublic: must be true or false, not 1`,
    `${at('2:7')}data: must be a directory name, not ""`,
  ])
})

test('truncates long values', () => {
  expect(errorText({ file: `logLevel: ${'x'.repeat(1000)}` }).length).toBeLessThan(200)
})

test('shows values that have no JSON form', () => {
  const circular: unknown[] = []
  circular.push(circular)
  expect([() => 1, Symbol('s'), 10n, circular].map((value) => shown(value))).toEqual([
    'a value of type function',
    'a value of type symbol',
    'a value of type bigint',
    'a list',
  ])
  expect(errorText({ file: 'data: &a [*a]' })).toContain('must be a directory name')
})
