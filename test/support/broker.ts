import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished } from 'vitest'
import { defaultConnectionRates } from '../../src/clients/limits/rates/connection-rates.ts'
import type { Hooks } from '../../src/clients/connections/hooks.ts'
import type { Observer } from '../../src/clients/monitoring/observer.ts'
import { defaultLimits, type Limits } from '../../src/clients/limits/limits.ts'
import { noTenants } from '../../src/clients/limits/tenants.ts'
import type { Config } from '../../src/node/config/config.ts'
import type { Listener, TlsSettings } from '../../src/node/config/listener.ts'
import { defaultStore } from '../../src/node/config/store.ts'
import type { Log, PasswordHasher } from '../../src/base/host.ts'
import type { OpenHasher } from '../../src/node/access.ts'
import type { RunningNode } from '../../src/node/node.ts'
import { PasswordPool } from '../../src/base/platform/passwords/password-pool.ts'
import { ownServers } from './own-servers.ts'
import { root } from './program.ts'

// test/broker/without-fleet.test.ts sets the variable.
const { startNode } = await (process.env['TEST_NODE'] === 'core'
  ? import('./core-node.ts')
  : import('../../src/node/node.ts'))

export interface LogLine {
  readonly level: 'debug' | 'info' | 'warn' | 'error'
  readonly fields: Record<string, unknown>
  readonly message: string
}

export interface TestBroker {
  readonly node: RunningNode
  /** Port of the TCP listener. */
  readonly port: number
  /** URL of the WebSocket listener. */
  readonly ws: string
  /** URLs of the TLS listeners; empty when the test gave no `tls`. */
  readonly tls: string
  readonly wss: string
  /** The configuration that it was started with. */
  readonly config: Config
  /** All log lines, except those of alarms. */
  readonly log: readonly LogLine[]
  /** A timer writes these, so they would come between the lines that a test expects. */
  readonly alarmLog: readonly LogLine[]
  /** Reloads the configuration, with other TLS settings or other parts if given. */
  reload(tls?: TlsSettings, parts?: Partial<Config>): Promise<void>
}

/** After every test, the counters must account for each message and each copy. */
function expectBalance({ ledger, pending }: RunningNode['broker']): void {
  const { published, unmatched, matched, refused, copies, delivered, undelivered } = ledger
  expect({ published, copies }).toEqual({
    published: unmatched + matched + refused,
    copies: delivered + pending + undelivered,
  })
}

export interface TestBrokerOptions {
  readonly limits?: Partial<Limits>
  readonly hooks?: Hooks
  readonly observer?: Observer
  readonly tls?: TlsSettings
  /** The data directory; it makes the default durability class fsync. */
  readonly data?: string
  /** For every listener. */
  readonly listener?: Partial<Pick<Listener, 'host' | 'anyPath' | 'proxy' | 'proxyCertificates' | 'origins'>>
  readonly config?: Partial<Omit<Config, 'data' | 'limits' | 'logLevel'>>
  /** Makes the listeners accept anonymous clients even though authentication is configured. */
  readonly allowAnonymous?: boolean
  /** Replaces the threads that compute password hashes. */
  readonly hasher?: PasswordHasher
}

/** `TEST_STORE=disk` runs all tests on the disk store. */
const onDisk = process.env['TEST_STORE'] === 'disk'

/** Starts a broker on free loopback ports: TCP and WebSocket, and with `tls` also TLS. It closes when the test ends. */
export async function startBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  const data = options.data ?? (onDisk ? temporaryFolder() : undefined)
  const durability = options.config?.durability ?? (data === undefined ? 'memory' : 'fsync')
  const listener = {
    host: '127.0.0.1',
    port: 0,
    allowAnonymous: options.allowAnonymous ?? false,
    durability,
    ...options.listener,
  } as const
  const lines: LogLine[] = []
  const alarmLog: LogLine[] = []
  const at =
    (level: LogLine['level']) =>
    (fields: object, message: string): void =>
      void ('alarm' in fields ? alarmLog : lines).push({ level, fields: fields as Record<string, unknown>, message })
  const log: Log = { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') }
  const config = (tls: TlsSettings | undefined, parts?: Partial<Config>): Config => ({
    listeners: [
      { ...listener, transport: 'tcp', path: '', url: 'tcp://127.0.0.1:0' },
      { ...listener, transport: 'ws', path: '/mqtt', url: 'ws://127.0.0.1:0/mqtt' },
      ...(tls
        ? ([
            { ...listener, tls, transport: 'tls', path: '', url: 'tls://127.0.0.1:0' },
            { ...listener, tls, transport: 'wss', path: '/mqtt', url: 'wss://127.0.0.1:0/mqtt' },
          ] as const)
        : []),
    ],
    data: data ?? '',
    store: data === undefined ? undefined : defaultStore,
    durability,
    durabilityByTopic: [],
    auth: undefined,
    audit: undefined,
    permissions: undefined,
    rates: undefined,
    tenants: noTenants,
    memory: undefined,
    connectionRates: defaultConnectionRates,
    overflow: 'drop-newest',
    threads: process.env['GODWIT_THREADS'] ? Number(process.env['GODWIT_THREADS']) : 'auto',
    logLevel: 'debug',
    // $SYS messages would mix with the messages that a test expects, so they are off by default.
    limits: { ...defaultLimits, sysSeconds: 0, ...options.limits },
    growsWindow: options.limits?.inflightMessages === undefined,
    allowPublic: false,
    cluster: undefined,
    admin: undefined,
    // Tests read the reason codes of MQTT 5.
    temporaryRefusals: 'auto',
    ...options.config,
    ...parts,
  })
  const first = config(options.tls)
  const hasher: OpenHasher = options.hasher
    ? { hash: (work) => options.hasher!.hash(work), close: () => Promise.resolve() }
    : new PasswordPool({ script: pathToFileURL(join(root, 'dist/base/platform/passwords/password-worker.js')) })
  const node = await startNode(first, log, { hooks: options.hooks, observer: options.observer, hasher })
  onTestFinished(async () => {
    await node.close()
    expectBalance(node.broker)
  })
  const [tcp = '', ws = '', tls = '', wss = ''] = node.listeners.map(({ url }) => url)
  // test/library/handle-conformance.test.ts sets the variable.
  const plain =
    process.env['TEST_LISTENERS'] === 'handle'
      ? await ownServers((stream, request) => node.handle(stream, request))
      : { tcp, ws }
  return {
    node,
    port: Number(new URL(plain.tcp).port),
    ws: plain.ws,
    tls,
    wss,
    config: first,
    log: lines,
    alarmLog,
    reload: (next, parts) => node.reload(config(next ?? options.tls, parts)),
  }
}

/** A folder that is removed when the test ends. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-test-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}
