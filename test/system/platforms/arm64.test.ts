import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { connect, type IClientOptions, type MqttClient } from 'mqtt'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import type { BrokerStatus } from '../../../src/admin/api/status.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { Condition } from '../../support/condition.ts'
import { main, Program, readListeners, root, temporary } from '../../support/program.ts'
import { nodeLibraries, nodeRelease } from './node.ts'
import { debianRoot, outputOf, packTarball, requirePrograms, setupTimeoutMs } from './support.ts'

// The npm tarball and the Debian package on arm64. QEMU emulates the processor, and passes the system calls to the kernel of this machine.

/** The program and the first arguments that run the command line of godwit. */
type Command = readonly [program: string, ...args: string[]]

const x64: Command = [process.execPath, main]
const buildScript = join(root, 'deploy/debian/build.sh')
/** The version that the Debian packages of a release contain. */
const nodeVersion = /^downloaded_node=(.+)$/m.exec(readFileSync(buildScript, 'utf8'))![1]!
const password = 'the password of ann'
const certificates = await makeCertificates()
const project = mkdtempSync(join(tmpdir(), 'godwit-arm64-'))
afterAll(() => rmSync(project, { recursive: true }))

const options = { timeout: setupTimeoutMs }
let installed: Promise<Command> | undefined

test.for([
  { name: 'epoll', env: { GODWIT_THREADS: '0' }, engine: 'epoll', threads: 0 },
  { name: 'epoll in I/O threads', env: { GODWIT_THREADS: '2' }, engine: 'epoll', threads: 2 },
  { name: 'Node.js', env: { GODWIT_THREADS: '0', GODWIT_SOCKET_ENGINE: 'node' }, engine: 'node', threads: 0 },
])('$name: transports, log-in, and a session after a kill', options, async (variant) => {
  const arm64 = await installOnce()
  const config = configuration()
  const env = { GODWIT_SOCKET_ENGINE: 'auto', ...variant.env }
  const first = await start(arm64, config, env)

  // I/O threads start at 64 connections. Many sockets also make one call of epoll return several events.
  const crowd: Client[] = []
  while (crowd.length < (variant.threads > 0 ? 65 : 8)) crowd.push(await Client.connect(first.tcp))
  await Promise.all(crowd.map(({ mqtt }) => mqtt.subscribeAsync('all', { qos: 1 })))
  await crowd[0]?.mqtt.publishAsync('all', 'hello', { qos: 1 })
  for (const client of crowd) expect(await client.received(1)).toEqual([summary('all', 'hello')])

  // The broker silently uses the sockets of Node.js if it cannot load koffi or OpenSSL.
  const listeners = first.urls.map((url) => ({ url, engine: variant.engine }))
  await expect.poll(() => nodesOf(config)).toMatchObject([{ listeners, threads: variant.threads }])

  expect(first.urls.map((url) => new URL(url).protocol)).toEqual(['tcp:', 'tls:', 'ws:', 'wss:'])
  for (const url of first.urls) {
    await expect(Client.connect(url, { password: 'wrong' })).rejects.toMatchObject({ code: 0x86 })
    const client = await Client.connect(url)
    await client.mqtt.subscribeAsync('echo', { qos: 2 })
    const echoed = await publish(client, 'echo', 6)
    expect(await client.received(6)).toEqual(echoed)
    await client.mqtt.endAsync()
  }

  await leaveSession(first.tls)
  const sent = await publish(await Client.connect(first.tls), 'queued', 200)
  await first.program.kill()

  const second = await start(arm64, config, env)
  const returned = await Client.connect(second.tls, session)
  expect(await returned.received(sent.length)).toEqual(sent)
  second.program.signal('SIGTERM')
  expect(await second.program.code).toBe(0)
})

test('a store that was written on x64 opens completely', options, async () => {
  expect(process.arch, 'the processor that writes the store').toBe('x64')
  const arm64 = await installOnce()
  const config = configuration()
  const queued: string[] = []
  const retained: string[] = []
  // A stop moves the state into the index. After a kill, the newest state is only in the log.
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    const { program, tcp } = await start(x64, config)
    if (queued.length === 0) await leaveSession(tcp)
    const publisher = await Client.connect(tcp)
    queued.push(...(await publish(publisher, `queued/${signal}`, 200)))
    for (let count = 0; count < 50; count++)
      retained.push(...(await publish(publisher, `state/${signal}/${count}`, 1, true)))
    program.signal(signal)
    await program.code
  }

  for (const directory of [join(config, '../data'), join(root, 'test/store/golden/state-10/broker')]) {
    const verify = ['store', 'verify', '--json', directory]
    const report: unknown = JSON.parse(await output(arm64, verify))
    expect(report).toMatchObject({ sound: true, damage: [] })
    expect(report).toEqual(JSON.parse(await output(x64, verify)))
  }

  // The start ignores this password, because the user exists. So clients log in by the hash that x64 has stored.
  const { tcp } = await start(arm64, config, { GODWIT_FIRST_PASSWORD: 'another password' })
  const returned = await Client.connect(tcp, session)
  expect(await returned.received(queued.length)).toEqual(queued)
  const reader = await Client.connect(tcp)
  await reader.mqtt.subscribeAsync('state/#', { qos: 1 })
  expect((await reader.received(retained.length)).toSorted()).toEqual(retained.toSorted())
})

test('the Debian package that is built on x64 runs with its own Node.js', options, async () => {
  requirePrograms('curl', 'dpkg-deb')
  const folder = temporary()
  const env = { NODEJS_ORG_MIRROR: await nodeMirror(), DPKG_DEB_COMPRESSOR_TYPE: 'none' }
  const file = (await outputOf('bash', [buildScript, folder, 'arm64'], { env })).trim()
  const depends = await outputOf('dpkg-deb', ['--field', file, 'Depends'])
  for (const library of nodeLibraries) expect(depends).toContain(library)
  await outputOf('dpkg-deb', ['--extract', file, join(folder, 'root')])

  const lib = join(folder, 'root/usr/lib/godwit')
  const godwit: Command = [...(await emulate(join(lib, 'node'))), join(lib, 'dist/main.js')]
  const config = configuration()
  const { program, urls, tls } = await start(godwit, config, { GODWIT_SOCKET_ENGINE: 'auto' })
  await expect.poll(() => nodesOf(config)).toMatchObject([{ listeners: urls.map((url) => ({ url, engine: 'epoll' })) }])
  const client = await Client.connect(tls)
  await client.mqtt.subscribeAsync('echo', { qos: 2 })
  const echoed = await publish(client, 'echo', 6)
  expect(await client.received(6)).toEqual(echoed)
  program.signal('SIGTERM')
  expect(await program.code).toBe(0)
})

/** Returns the URL of a directory that has the files of nodejs.org for arm64. */
async function nodeMirror(): Promise<string> {
  const release = await nodeRelease('arm64', nodeVersion)
  const mirror = temporary()
  const cwd = join(mirror, `v${nodeVersion}`)
  const archive = `${basename(release)}.tar.gz`
  mkdirSync(cwd)
  await outputOf('tar', ['-I', 'gzip -1', '-cf', archive, '-C', dirname(release), basename(release)], { cwd })
  writeFileSync(join(cwd, 'SHASUMS256.txt'), await outputOf('sha256sum', [archive], { cwd }))
  return pathToFileURL(mirror).href
}

/** Not a hook, because the helpers that run programs work only inside a test. */
function installOnce(): Promise<Command> {
  return (installed ??= install())
}

/** Returns the command that runs a Node.js for arm64 with the libraries of Debian 13. */
async function emulate(node: string): Promise<Command> {
  requirePrograms('qemu-aarch64-static')
  const system = await debianRoot({
    suite: 'trixie',
    architecture: 'arm64',
    variant: 'extract',
    packages: nodeLibraries,
  })
  // Programs name their loader in /lib, and a system that is only unpacked lacks this link.
  if (!existsSync(join(system, 'lib'))) symlinkSync('usr/lib', join(system, 'lib'))
  // The processor of a Raspberry Pi 4. The default one has newer instructions, which would hide their use and are slow to emulate.
  const emulated = ['-cpu', 'cortex-a72', '-L', system, node]
  expect(await outputOf('qemu-aarch64-static', [...emulated, '-p', 'process.arch'])).toBe('arm64\n')
  return ['qemu-aarch64-static', ...emulated]
}

async function install(): Promise<Command> {
  const node = await emulate(join(await nodeRelease('arm64', nodeVersion), 'bin/node'))
  const platform = ['--cpu=arm64', '--os=linux', '--libc=glibc']
  const flags = ['--ignore-scripts', '--no-audit', '--no-fund']
  await outputOf('npm', ['install', '--prefix', project, ...platform, ...flags, await packTarball(project)])
  return [...node, join(project, 'node_modules/godwit/dist/main.js')]
}

/** Writes a configuration with a listener for each transport, and returns its path. */
function configuration(): string {
  const folder = temporary()
  writeFileSync(join(folder, 'broker.pem'), certificates.cert)
  writeFileSync(join(folder, 'broker.key'), certificates.key, { mode: 0o600 })
  const tls = { cert: 'broker.pem', key: 'broker.key' }
  const listeners = [
    { url: 'tcp://127.0.0.1:0' },
    { url: 'tls://127.0.0.1:0', tls },
    { url: 'ws://127.0.0.1:0' },
    { url: 'wss://127.0.0.1:0', tls },
  ]
  const file = join(folder, 'godwit.yaml')
  writeFileSync(file, JSON.stringify({ listeners }))
  return file
}

async function start([name, ...args]: Command, config: string, variables: Record<string, string> = {}) {
  const data = join(config, '../data')
  const env = { GODWIT_DATA: data, GODWIT_FIRST_USER: 'ann', GODWIT_FIRST_PASSWORD: password, ...variables }
  const program = new Program(name, [...args, 'start', '-c', config, '--admin', '127.0.0.1:0'], { env })
  const { urls } = await readListeners(program)
  const [tcp = '', tls = ''] = urls
  return { program, urls, tcp, tls }
}

function output([name, ...first]: Command, args: readonly string[]): Promise<string> {
  return outputOf(name, [...first, ...args])
}

async function nodesOf(config: string): Promise<BrokerStatus['nodes']> {
  return (JSON.parse(await output(x64, ['status', '--json', '--data', join(config, '../data')])) as BrokerStatus).nodes
}

const session = { clientId: 'offline', clean: false, properties: { sessionExpiryInterval: 3600 } }

async function leaveSession(url: string): Promise<void> {
  const { mqtt } = await Client.connect(url, session)
  await mqtt.subscribeAsync('queued/#', { qos: 1 })
  await mqtt.endAsync()
}

/** Publishes with QoS 1 and 2 in turn. The second message is larger than a TLS record and than one read from a socket. */
async function publish({ mqtt }: Client, topic: string, count: number, retain = false): Promise<string[]> {
  const sent: string[] = []
  for (let at = 0; at < count; at++) {
    const payload = Buffer.alloc(at === 1 ? 200_000 : 100, `${topic} ${at} `)
    await mqtt.publishAsync(topic, payload, { qos: at % 2 === 0 ? 1 : 2, retain })
    sent.push(summary(topic, payload))
  }
  return sent
}

function summary(topic: string, payload: Buffer | string): string {
  return `${topic} ${createHash('sha256').update(payload).digest('hex')}`
}

/** Records messages from before CONNACK on, because those of a session follow it at once. */
class Client {
  readonly #messages: string[] = []
  readonly #changed = new Condition()
  readonly mqtt: MqttClient

  private constructor(mqtt: MqttClient) {
    this.mqtt = mqtt
    mqtt.on('message', (topic, payload) => {
      this.#messages.push(summary(topic, payload))
      this.#changed.notifyAll()
    })
  }

  static connect(url: string, settings: IClientOptions = {}): Promise<Client> {
    const login = { username: 'ann', password, ca: certificates.cert }
    const mqtt = connect(url, { protocolVersion: 5, reconnectPeriod: 0, keepalive: 0, ...login, ...settings })
    onTestFinished(() => void mqtt.end(true))
    const client = new Client(mqtt)
    return new Promise((resolve, reject) => {
      mqtt.on('connect', () => resolve(client))
      mqtt.on('error', reject)
      mqtt.on('close', () => reject(new Error(`${url} has closed the connection`)))
    })
  }

  /** Resolves with all messages as soon as there are `count`. */
  async received(count: number): Promise<string[]> {
    await this.#changed.until(
      () => this.#messages.length >= count,
      () => `${count} messages, of which ${this.#messages.length} have arrived`,
    )
    return this.#messages
  }
}
