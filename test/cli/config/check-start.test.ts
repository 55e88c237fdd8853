// @run slow alone
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { format } from '../../../src/base/platform/files/store-format.ts'
import { isPortDenied } from '../../../src/base/platform/net/local-addresses.ts'
import { asUser } from '../../../src/base/platform/process/system-user.ts'
import { freePort, main } from '../../support/program.ts'
import { Godwit, godwit } from '../godwit.ts'

const env = { GODWIT_DURABILITY: 'fsync' }
const [service, stranger] = [61_883, 61_884]
const anyPort = { url: 'tcp://127.0.0.1:0' }

type At = (name: string) => string
/** Prepares the files. @returns the configuration, in which `ENV` has further variables */
type Setup = (at: At, port: number) => object | Promise<object>

function write(file: string, text: string): object {
  fs.mkdirSync(join(file, '..'), { recursive: true })
  fs.writeFileSync(file, text, { mode: 0o600 })
  return {}
}

const token = (file: string): object => ({ admin: { listen: '127.0.0.1:0', tokens: [{ file, scope: 'command' }] } })
const listen = (...urls: string[]): object => ({
  allowPublic: true,
  permissions: 'allow-all',
  listeners: urls.map((url) => ({ url })),
})
const node = (more: object): object => ({ cluster: { node: 'a', listen: '127.0.0.1:0', ...more } })

async function prepare(setup: Setup): Promise<{ at: At; file: string; variables: Record<string, string> }> {
  const folder = fs.mkdtempSync('/tmp/godwit-check-')
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  fs.chmodSync(folder, 0o755)
  const at: At = (name) => join(folder, name)
  const { ENV, ...values } = (await setup(at, await freePort())) as { ENV?: object }
  const config = { data: at('data'), listeners: [anyPort], admin: { listen: '127.0.0.1:0' }, ...values }
  fs.writeFileSync(at('godwit.yaml'), JSON.stringify(config), { mode: 0o644 })
  return { at, file: at('godwit.yaml'), variables: { ...env, ...ENV } }
}

function snapshot(at: At): unknown {
  const names = ['.', ...fs.readdirSync(at('.'), { recursive: true, encoding: 'utf8' })]
  return names.map((name) => [name, fs.lstatSync(at(name)).ctimeMs])
}

/** Creates the cluster directory, and a data directory of this node. */
async function member(at: At, name: string): Promise<void> {
  await godwit(['cluster', 'init', at('keys')])
  const config = { data: at('data'), listeners: [anyPort], ...node({ node: name, directory: at('keys') }) }
  write(at('earlier.yaml'), JSON.stringify({ ...config, admin: { listen: 'off' } }))
  const start = new Godwit(['start', '-c', at('earlier.yaml')], { env })
  await Promise.race([start.out.until('Try it'), start.code])
  start.signal('SIGTERM')
  expect(await start.code, start.err.text).toBe(0)
}

// The second column is a part of the check's error, or undefined if the broker starts.
test.for<[string, string | undefined, Setup]>([
  ['defaults', undefined, () => ({})],
  ['a new token', undefined, () => token('token')],
  ['a token in the new data directory', undefined, () => token('data/token')],
  ['a token in a missing directory', 'create the token', () => token('missing/token')],
  ['a damaged token', 'no API token', (at) => (write(at('token'), 'x'), token('token'))],
  [
    'a damaged default token',
    'no API token',
    async (at) => (await member(at, 'a'), write(at('data/admin-token'), 'x')),
  ],
  ['a data directory with new parents', undefined, (at) => ({ data: at('new/data') })],
  ['a file as data directory', 'data directory', (at) => write(at('data'), '')],
  ['a foreign data directory', 'not a godwit data directory', (at) => write(at('data/photo'), '')],
  ['a newer store', 'newer version', (at) => write(at('data/store.json'), '{"store":"godwit","format":999}')],
  ['a damaged store.json', 'corrupt', (at) => write(at('data/store.json'), '{')],
  ['a log file', undefined, () => ({ logTo: [{ file: 'log' }] })],
  ['a log in a missing directory', 'write the log', () => ({ logTo: [{ file: 'missing/log' }] })],
  ['a log in the new data directory', 'write the log', () => ({ logTo: [{ file: 'data/log.txt' }] })],
  ['a directory as log', 'write the log', () => ({ logTo: [{ file: '.' }] })],
  ['syslog without logger', 'logger', (at) => ({ logTo: ['syslog'], ENV: { PATH: at('.') } })],
  ['an audit log in the new data directory', undefined, (at) => ({ audit: { file: at('data/audit') } })],
  ['an audit log in a missing directory', 'audit log', () => ({ audit: { file: 'missing/audit' } })],
  ['a Unix socket', undefined, (at) => listen(`unix://${at('socket')}`)],
  ['a socket in a missing directory', 'create the socket', (at) => listen(`unix://${at('missing/socket')}`)],
  ['a file as socket', 'not a socket', (at) => (write(at('socket'), ''), listen(`unix://${at('socket')}`))],
  ['a missing users file', 'no such file', () => ({ auth: { users: 'missing' } })],
  ['a missing ACL file', 'no such file', () => ({ auth: { mosquitto: { acl_file: 'missing' } } })],
  [
    'a hooks module that throws',
    'broken',
    (at) => (write(at('h.mjs'), 'throw new Error("broken")'), { hooks: 'h.mjs' }),
  ],
  [
    'a damaged certificate',
    'pem',
    (at) => (write(at('pem'), 'x'), { listeners: [{ url: 'tls://127.0.0.1:0', tls: { cert: 'pem', key: 'pem' } }] }),
  ],
  ['a fixed port', undefined, (_, port) => listen(`tcp://127.0.0.1:${port}`)],
  ['an address of another machine', 'no such address', () => listen('tcp://192.0.2.1:0')],
  [
    'a port under two names',
    'also listens',
    (_, port) => listen(`tcp://localhost:${port}`, `ws://127.0.0.1:${port}`, `ws://[::1]:${port}`),
  ],
  [
    'a client port as admin port',
    'also listens',
    (_, port) => ({ ...listen(`tcp://127.0.0.1:${port}`), admin: { listen: `127.0.0.1:${port}` } }),
  ],
  ['a cluster member', undefined, async (at) => (await member(at, 'a'), node({ directory: 'keys' }))],
  ['the data of another node', 'belongs to node b', async (at) => (await member(at, 'b'), node({ directory: 'keys' }))],
  ['a missing cluster directory', 'keys', () => node({ directory: 'keys' })],
  [
    'a replica that was removed',
    'replica has changed',
    async (at) => (await member(at, 'a'), write(at('data/replica-handover'), '{}'), node({ directory: 'keys' })),
  ],
  [
    'an import on a joining node',
    'cannot be imported',
    async (at) => {
      await godwit(['cluster', 'init', at('keys')])
      write(at('mosquitto.db'), 'x')
      return { mosquittoDb: 'mosquitto.db', ...node({ directory: 'keys', join: ['127.0.0.1:1'] }) }
    },
  ],
  ['a first user without a password', 'GODWIT_FIRST_PASSWORD', () => ({ ENV: { GODWIT_FIRST_USER: 'ann' } })],
])('config check agrees with start on %s', async ([, error, setup]) => {
  const { at, file, variables } = await prepare(setup)
  const check = () => godwit(['config', 'check', file], { env: variables })
  const before = snapshot(at)
  const checked = await check()
  expect(snapshot(at)).toEqual(before)
  expect(checked).toMatchObject({ code: error ? 3 : 0, err: expect.stringContaining(error ?? 'is valid') as string })

  const start = new Godwit(['start', '-c', file], { env: variables })
  const starts = await Promise.race([start.out.until('Try it').then(() => true), start.code.then(() => false)])
  const whileRunning = starts ? await check() : checked
  start.signal('SIGTERM')
  await start.code
  expect([starts, whileRunning.code], start.err.text).toEqual([error === undefined, checked.code])
})

describe.runIf(process.platform === 'linux' && process.geteuid?.() === 0)('a service with its own user', () => {
  /** Runs the built program until it ends, or has started. */
  async function run(uid: number, args: readonly string[]): Promise<boolean> {
    const child = spawn(process.execPath, [main, ...args], { uid, gid: uid, env, stdio: 'pipe' })
    child.stdout.on('data', (chunk: Buffer) => chunk.includes('Try it') && child.kill())
    child.stderr.resume()
    return (await once(child, 'close'))[0] === 0
  }

  const ownFile = (file: string, text: string): void => (write(file, text), fs.chownSync(file, service, service))
  const secret = 's'.repeat(40)
  const isPrivileged = (): boolean => asUser(service, service, () => isPortDenied(1))

  /** As in the guide for three nodes, the service can read the keys, but the directory belongs to root. */
  const readOnlyKeys: Setup = async (at) => {
    await godwit(['cluster', 'init', at('keys')])
    fs.chmodSync(at('keys'), 0o755)
    for (const name of fs.readdirSync(at('keys'))) fs.chownSync(at(`keys/${name}`), service, service)
    return node({ directory: 'keys' })
  }

  // The columns: whether the broker starts, and whether the check of root passes.
  test.for<[string, boolean, boolean, Setup]>([
    ['a token in its data directory', true, true, () => token('data/token')],
    ['its own token', true, true, (at) => (ownFile(at('token'), secret), token('token'))],
    ['an audit log that moves to the data directory', true, true, () => ({ audit: { file: 'audit' } })],
    ['a token in a read-only directory', false, false, () => token('token')],
    ['a token of root', false, false, (at) => (write(at('token'), secret), token('token'))],
    ['a log in a read-only directory', false, false, () => ({ logTo: [{ file: 'log' }] })],
    ['an audit log in a read-only directory', false, false, (at) => ({ audit: { file: at('audit') } })],
    ['a socket in a read-only directory', false, false, (at) => listen(`unix://${at('socket')}`)],
    ['a lock directory of root', false, false, (at) => (fs.mkdirSync(at('data/lock'), { recursive: true }), {})],
    ['a first start with a read-only cluster directory', true, true, readOnlyKeys],
    // Root cannot know the capabilities of the service.
    ['a privileged port', false, true, () => listen('tcp://127.0.0.1:1')],
  ])('%s', async ([name, starts, passesForRoot, setup], { skip }) => {
    if (name === 'a privileged port' && !isPrivileged()) skip()
    const { at, file } = await prepare(setup)
    ownFile(at('data/store.json'), JSON.stringify({ store: 'godwit', format, id: 1 }))
    fs.chownSync(at('data'), service, service)
    fs.chmodSync(at('data'), 0o700)
    const before = snapshot(at)
    const [own, root, other] = await Promise.all(
      [service, 0, stranger].map((uid) => run(uid, ['config', 'check', file])),
    )
    expect(snapshot(at)).toEqual(before)
    const start = await run(service, ['start', '-c', file])
    expect({ start, own, root, other }).toEqual({ start: starts, own: starts, root: passesForRoot, other: true })
  })
})
