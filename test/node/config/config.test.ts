import { describe, expect, test } from 'vitest'
import { defaultConnectionRates } from '../../../src/clients/limits/rates/connection-rates.ts'
import { noTenants } from '../../../src/clients/limits/tenants.ts'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import { automatic } from '../../../src/sessions/queue-limits.ts'
import { defaultClusterSettings } from '../../../src/cluster/cluster.ts'
import type { Config } from '../../../src/node/config/config.ts'
import { variableOf } from '../../../src/node/config/overrides.ts'
import { fields } from '../../../src/node/config/schema.ts'
import { defaultStore } from '../../../src/node/config/store.ts'
import { errorText, type Given, load, pems } from './given.ts'

const clusterNumberNames = Object.entries(fields.cluster).flatMap(([name, field]) =>
  field.safeParse(1000).success ? name : [],
)

const urls = (config: Config): string[] => config.listeners.map(({ url }) => url)

test('default: listens on loopback, with the default limits', () => {
  const config = load({})
  expect(urls(config)).toEqual(['tcp://127.0.0.1:1883', 'ws://127.0.0.1:8083/mqtt'])
  expect(config).toMatchObject({ data: './godwit-data', logLevel: 'info', allowPublic: false, limits: defaultLimits })
  expect(config).toMatchObject({ durability: 'fsync', durabilityByTopic: [], overflow: 'drop-newest' })
  expect(config.store).toEqual(defaultStore)
  expect(config.listeners[0]).toEqual({
    transport: 'tcp',
    host: '127.0.0.1',
    port: 1883,
    path: '',
    url: 'tcp://127.0.0.1:1883',
    allowAnonymous: false,
    durability: 'fsync',
  })
})

test.each([
  { file: '', groupMiB: 128, cacheMiB: 3 },
  { file: '', groupMiB: 1024, cacheMiB: 16 },
  { file: 'memory: { limitBytes: 256M }', groupMiB: 1024, cacheMiB: 8 },
  { file: 'store: { cacheBytes: 32M }', groupMiB: 128, cacheMiB: 32 },
])(
  'the cache of the store has $cacheMiB MiB in a group of $groupMiB MiB with $file',
  ({ file, groupMiB, cacheMiB }) => {
    const { store } = load({ file, memory: { bytes: groupMiB * 2 ** 20, isGroupLimit: true } })
    expect(store?.cacheBytes).toBe(cacheMiB * 2 ** 20)
  },
)

test('memory: limited by the file, the control group or the machine; the limits of dead letters and retained messages follow', () => {
  const mebibyte = 2 ** 20
  const of = (more: Partial<Given>) => {
    const { memory, limits } = load(more)
    return [memory?.limitBytes, limits.deadLetterBytes, limits.retainedBytes].map((bytes) => bytes && bytes / mebibyte)
  }
  expect(of({})).toEqual([undefined, 1024, 256])
  expect(of({ memory: { bytes: 1000 * mebibyte, isGroupLimit: true } })).toEqual([850, 212.5, 147.375])
  expect(of({ memory: { bytes: 24_000 * mebibyte, isGroupLimit: false } })).toEqual([12_000, 3000, 2238])
  const file = 'memory: { limitBytes: 268435456 }'
  expect(of({ file, memory: { bytes: 2 ** 40, isGroupLimit: false } })).toEqual([256, 64, 36])
  expect(of({ file: `${file}\nlimits: { deadLetterBytes: 1048576 }` })).toEqual([256, 1, 36])
  for (const [bad, why] of [
    [
      '{ limitBytes: 1000 }',
      '1:23: memory.limitBytes: must be a number of bytes or a size like 500M, from 128M to 1T, not 1000',
    ],
    ['{ limitByte: 1000 }', '1:11: memory.limitByte: unknown key, did you mean "limitBytes"?'],
    ['5', '1:9: memory: must be a map with limitBytes, not 5'],
  ] as const)
    expect(errorText({ file: `memory: ${bad}` })).toBe(`etc/godwit.yaml:${why}`)
})

test('an empty file, or one with only comments, gives the defaults', () => {
  for (const file of ['', '# nothing yet\n', '---\n'])
    expect(load({ file })).toEqual({ ...load({}), data: 'etc/godwit-data' })
})

test('a file has all settings, and its paths are relative to its folder', () => {
  const config = load({
    file: `
listeners:
  - url: tls://[::]:8883
    tls: { cert: server.pem, key: ./server.key, ca: /ca.pem, requestCert: true }
  - url: WS://localhost:0
    allowAnonymous: true
    durability: memory
data: ./data
durability: os
durabilityByTopic: [{ filter: alarm/+, durability: fsync }, { filter: '#', durability: memory }]
overflow: reject
store: { segmentBytes: 1048576 }
logLevel: debug
limits: { packetBytes: 1000, sysSeconds: 0 }
allowPublic: true
permissions: allow-all
cluster:
  directory: ../cluster
  node: a
  listen: '[::]:7001'
  advertise: 10.0.0.1:7001
  join: ['10.0.0.2:7001', 'c.example:7001']
  clientAddress: 10.0.0.1:8883
  absentOwner: fresh
  handoffMessages: 10
admin: { listen: '0.0.0.0:80', allowPublic: true, tokenFile: token, tokens: [{ file: grafana, scope: metrics }] }
`,
  })
  expect(config).toEqual({
    listeners: [
      {
        transport: 'tls',
        host: '::',
        port: 8883,
        path: '',
        url: 'tls://[::]:8883',
        allowAnonymous: false,
        durability: 'os',
        tls: {
          cert: { file: 'etc/server.pem', pem: pems['etc/server.pem'] },
          key: { file: 'etc/server.key', pem: pems['etc/server.key'] },
          ca: { file: '/ca.pem', pem: pems['/ca.pem'] },
          requestCert: true,
        },
      },
      {
        transport: 'ws',
        host: 'localhost',
        port: 0,
        path: '/mqtt',
        anyPath: true,
        url: 'ws://localhost:0/mqtt',
        allowAnonymous: true,
        durability: 'memory',
      },
    ],
    data: 'etc/data',
    deadLetters: { filters: ['#'], messages: 100_000, seconds: 30 * 86_400 },
    store: { ...defaultStore, segmentBytes: 1_048_576 },
    durability: 'os',
    durabilityByTopic: [
      { filter: 'alarm/+', durability: 'fsync' },
      { filter: '#', durability: 'memory' },
    ],
    overflow: 'reject',
    temporaryRefusals: 'close',
    threads: 'auto',
    logLevel: 'debug',
    limits: { ...defaultLimits, packetBytes: 1000, sysSeconds: 0 },
    growsWindow: true,
    allowPublic: true,
    allowsAll: true,
    cluster: {
      directory: 'etc/../cluster',
      joinToken: undefined,
      node: 'a',
      listen: { host: '::', port: 7001 },
      advertise: '10.0.0.1:7001',
      join: ['10.0.0.2:7001', 'c.example:7001'],
      clientAddress: '10.0.0.1:8883',
      settings: { ...defaultClusterSettings, absentOwner: 'fresh', handoffMessages: 10 },
    },
    admin: {
      host: '0.0.0.0',
      port: 80,
      chosen: true,
      tokenFile: 'etc/token',
      tokens: [{ file: 'etc/grafana', scope: 'metrics' }],
    },
    connectionRates: defaultConnectionRates,
    tenants: noTenants,
  })
})

describe('flags override the environment, which overrides the file', () => {
  const file = `
listeners: [{ url: tcp://127.0.0.1:1 }]
data: file
logLevel: warn
durability: memory
overflow: reject
limits: { queueMessages: 1, queueBytes: 1 }
store: { cacheBytes: 1048576, reserveBytes: 1048576 }
`
  const env = {
    GODWIT_LISTEN: 'tcp://127.0.0.1:2, ws://127.0.0.1:3/a',
    GODWIT_DATA: 'env',
    GODWIT_LOG_LEVEL: 'error',
    GODWIT_DURABILITY: 'os',
    GODWIT_OVERFLOW: 'drop-oldest',
    GODWIT_LIMITS_QUEUE_MESSAGES: '2',
    GODWIT_STORE_CACHE_BYTES: '2097152',
  }
  const flags = { listen: ['tcp://127.0.0.1:4'], data: 'flag', logLevel: 'silent', durability: 'fsync' }
  for (const [name, given, wanted] of [
    ['file', { file }, [['tcp://127.0.0.1:1'], 'etc/file', 'warn', 'memory', 'reject', 1, 1]],
    [
      'environment',
      { file, env },
      [['tcp://127.0.0.1:2', 'ws://127.0.0.1:3/a'], 'env', 'error', 'os', 'drop-oldest', 2, 1],
    ],
    ['flags', { file, env, flags }, [['tcp://127.0.0.1:4'], 'flag', 'silent', 'fsync', 'drop-oldest', 2, 1]],
  ] as const)
    test(name, () => {
      const config = load(given)
      const { queueMessages, queueBytes } = config.limits
      const { data, logLevel, durability, overflow } = config
      expect([urls(config), data, logLevel, durability, overflow, queueMessages, queueBytes]).toEqual(wanted)
    })
  test('reads each store setting', () => {
    const store = { ...defaultStore, cacheBytes: 2_097_152, reserveBytes: 1_048_576 }
    expect(load({ file, env }).store).toEqual(store)
  })
})

describe('uses the disk when any setting needs it', () => {
  const store = 'store: { cacheBytes: 1048576 }'
  for (const [name, given, onDisk, listener] of [
    ['nothing given', {}, true, 'fsync'],
    ['--durability memory', { flags: { durability: 'memory' } }, false, 'memory'],
    ['GODWIT_DURABILITY=memory', { env: { GODWIT_DURABILITY: 'memory' } }, false, 'memory'],
    ['settings of a store alone ask for nothing', { file: `durability: memory\n${store}` }, false, 'memory'],
    ['os', { file: 'durability: os' }, true, 'os'],
    [
      'a listener that asks for more',
      { file: 'durability: memory\nlisteners: [{ url: tcp://127.0.0.1, durability: os }]' },
      true,
      'os',
    ],
    [
      'listeners that ask for less leave what comes through none',
      { file: 'listeners: [{ url: tcp://127.0.0.1, durability: memory }]' },
      true,
      'memory',
    ],
    [
      'a topic that asks for more',
      { file: 'durability: memory\ndurabilityByTopic: [{ filter: a, durability: fsync }]' },
      true,
      'memory',
    ],
    [
      'a topic that asks for as little',
      { file: 'durability: memory\ndurabilityByTopic: [{ filter: a, durability: memory }]' },
      false,
      'memory',
    ],
    [
      'the default by flag, the listener by file',
      { flags: { durability: 'memory' }, file: 'listeners: [{ url: tcp://127.0.0.1, durability: fsync }]' },
      true,
      'fsync',
    ],
  ] as const)
    test(name, () => {
      const config = load(given)
      expect([config.store !== undefined, config.listeners[0]?.durability]).toEqual([onDisk, listener])
    })
})

test('GODWIT_CONFIG names the file, and --config overrides it', () => {
  expect(load({ file: 'logLevel: warn', env: { GODWIT_CONFIG: 'etc/godwit.yaml' } }).logLevel).toBe('warn')
  expect(errorText({ env: { GODWIT_CONFIG: 'etc/godwit.yaml' }, flags: { config: 'no.yaml' } })).toBe(
    '--config: cannot read no.yaml: no such file',
  )
  expect(errorText({ env: { GODWIT_CONFIG: 'no.yaml' } })).toBe('GODWIT_CONFIG: cannot read no.yaml: no such file')
})

test('ignores empty variables', () => {
  const env = { GODWIT_LISTEN: '', GODWIT_DATA: '', GODWIT_CONFIG: '', GODWIT_LOG_LEVEL: '', GODWIT_OTHER: '' }
  expect(load({ env })).toEqual(load({}))
})

describe('every number has a variable, and a default within its limits', () => {
  for (const [map, names, defaults] of [
    ['limits', Object.keys(fields.limits), defaultLimits],
    ['store', Object.keys(fields.store), { ...defaultStore, segmentBytes: 2 ** 26, reserveBytes: 2 ** 25 }],
  ] as const)
    test(map, () => {
      const values = Object.entries(defaults) as [string, number][]
      expect(new Set<string>(names)).toEqual(new Set(values.map(([name]) => name)))
      const given = values.filter(([, value]) => value !== automatic)
      const env = Object.fromEntries(given.map(([name, value]) => [variableOf(map, name), String(value)]))
      const wanted = { ...load({}), [map]: defaults, growsWindow: map !== 'limits' }
      expect(load({ env })).toEqual(wanted)
      expect(load({ file: `${map}: ${JSON.stringify(Object.fromEntries(given))}` })).toEqual({
        ...wanted,
        data: 'etc/godwit-data',
      })
    })
  test('the node name', () => {
    expect(variableOf('limits', 'packetBytesBeforeConnect')).toBe('GODWIT_LIMITS_PACKET_BYTES_BEFORE_CONNECT')
    expect(variableOf('store', 'segmentBytes')).toBe('GODWIT_STORE_SEGMENT_BYTES')
  })
})

describe('the cluster', () => {
  const settings = defaultClusterSettings
  const alone = { joinToken: undefined, advertise: undefined, join: [], clientAddress: undefined, settings }

  test('is disabled by default', () => expect(load({}).cluster).toBeUndefined())

  test('is configured by flags', () => {
    const flags = { cluster: 'dir', node: 'a', clusterListen: '127.0.0.1:7001' }
    const wanted = { ...alone, directory: 'dir', node: 'a', listen: { host: '127.0.0.1', port: 7001 } }
    expect(load({ flags }).cluster).toEqual(wanted)
    const more = { ...flags, cluster: undefined, clusterListen: '0.0.0.0:0', clusterAdvertise: '[fd00::1]:7001' }
    expect(load({ flags: { ...more, join: ['10.0.0.1:1', '[::1]:2'], joinToken: 'token' } }).cluster).toEqual({
      ...alone,
      directory: undefined,
      node: 'a',
      listen: { host: '0.0.0.0', port: 0 },
      advertise: '[fd00::1]:7001',
      join: ['10.0.0.1:1', '[::1]:2'],
      joinToken: 'token',
    })
  })

  test('every key has a variable', () => {
    const given: Record<string, string> = {
      directory: 'dir',
      node: 'a',
      listen: '127.0.0.1:7001',
      advertise: '10.0.0.1:7001',
      clientAddress: '[::1]:1',
      join: '10.0.0.2:7001, 10.0.0.3:7001',
      absentOwner: 'fresh',
      ...Object.fromEntries(clusterNumberNames.map((name) => [name, '1000'])),
    }
    expect([...Object.keys(given), 'joinToken'].sort()).toEqual(Object.keys(fields.cluster).sort())
    const env = Object.fromEntries(Object.entries(given).map(([name, value]) => [variableOf('cluster', name), value]))
    expect(load({ env }).cluster).toEqual({
      directory: 'dir',
      joinToken: undefined,
      node: 'a',
      listen: { host: '127.0.0.1', port: 7001 },
      advertise: '10.0.0.1:7001',
      join: ['10.0.0.2:7001', '10.0.0.3:7001'],
      clientAddress: '[::1]:1',
      settings: { absentOwner: 'fresh', ...Object.fromEntries(clusterNumberNames.map((name) => [name, 1000])) },
    })
    const { directory: _, ...rest } = { ...env, directory: undefined }
    const token = { ...rest, GODWIT_CLUSTER_DIRECTORY: '', GODWIT_CLUSTER_JOIN_TOKEN: 'token' }
    expect(load({ env: token }).cluster).toMatchObject({ directory: undefined, joinToken: 'token' })
  })

  test('flags override the environment, which overrides the file; lists are replaced', () => {
    const file = 'cluster: { directory: dir, node: f, listen: 127.0.0.1:1, join: [127.0.0.1:9], barrierMs: 1 }'
    const env = { GODWIT_CLUSTER_NODE: 'e', GODWIT_CLUSTER_JOIN: '127.0.0.1:8', GODWIT_CLUSTER_LISTEN: '127.0.0.1:2' }
    expect(load({ file, env, flags: { clusterListen: '127.0.0.1:3' } }).cluster).toMatchObject({
      directory: 'etc/dir',
      node: 'e',
      listen: { port: 3 },
      join: ['127.0.0.1:8'],
      settings: { ...settings, barrierMs: 1 },
    })
    expect(load({ file, flags: { cluster: 'dir' } }).cluster?.directory).toBe('dir')
  })
})

describe('the admin listener', () => {
  const plain = { host: '127.0.0.1', port: 18_083, chosen: false, tokenFile: undefined }
  const memory = { durability: 'memory' }
  for (const [name, given, wanted] of [
    ['by itself', {}, plain],
    ['a token elsewhere', { env: { GODWIT_ADMIN_TOKEN_FILE: 'token' } }, { ...plain, tokenFile: 'token' }],
    ['off by flag', { flags: { admin: 'off' } }, undefined],
    ['off by file', { file: 'admin: { listen: off }' }, undefined],
    ['a flag turns on what the file has off', { flags: { admin: '[::1]:0' }, file: 'admin: { listen: off }' }, '::1 0'],
    ['a variable', { env: { GODWIT_ADMIN_LISTEN: 'localhost:1' } }, 'localhost 1'],
    ['open to others', { flags: { admin: '10.0.0.1:1', allowPublic: true } }, '10.0.0.1 1'],
    ['the local network', { flags: { admin: 'lan' } }, { ...plain, host: '0.0.0.0', chosen: true, lan: true }],
    ['the local network by variable', { env: { GODWIT_ADMIN_LISTEN: 'lan:81' } }, '0.0.0.0 81'],
    ['the local network by file', { file: 'admin:\n  listen: lan:81' }, '0.0.0.0 81'],
    ['nothing is kept on disk', { flags: memory }, undefined],
    [
      'nothing but the token',
      { flags: { ...memory, admin: '127.0.0.1:1' }, env: { GODWIT_ADMIN_TOKEN_FILE: 't' } },
      '127.0.0.1 1',
    ],
  ] as const)
    test(name, () => {
      const { admin } = load(given)
      if (typeof wanted !== 'string') return expect(admin).toEqual(wanted)
      expect([`${admin?.host} ${admin?.port}`, admin?.chosen]).toEqual([wanted, true])
    })
})
