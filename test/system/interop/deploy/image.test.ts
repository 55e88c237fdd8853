import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { announceNode } from '../../../../src/base/platform/process/runtime-directory.ts'
import { variables } from '../../../../src/node/config/overrides.ts'
import { Authority } from '../../../support/authority.ts'
import { freePort, main, Program, temporary } from '../../../support/program.ts'
import { image, output } from './kit.ts'

/** Runs commands with the variables of the image. `ROOT` in files and arguments stands for the container's root. */
async function containerWith(files: Record<string, string>) {
  const root = temporary()
  const rooted = (text: string): string => text.replaceAll('ROOT', root)
  const { cert, key } = await (await Authority.make('ours')).issue('CN=broker')
  for (const [name, text] of Object.entries({ ...files, 'cert.pem': cert.pem, 'key.pem': key.pem }))
    writeFileSync(join(root, name), rooted(text), { mode: 0o600 })
  const paths = Object.entries(image.env).map(([name, path]) => [name, join(root, path)] as const)
  const options = { cwd: temporary(), env: { GODWIT_DATA: '', ...Object.fromEntries(paths) } }
  const godwit = (line: string): Program =>
    new Program(process.execPath, [main, ...line.split(' ').map(rooted)], options)
  const start = async (flags: string): Promise<Program> => {
    const broker = godwit(`start ${flags}`)
    const ended = broker.ended().then(({ err }) => err)
    expect(await Promise.race([broker.out.until('  data: ').then(() => ''), ended])).toBe('')
    return broker
  }
  const health = () => new Program(image.healthcheck[0]!, image.healthcheck.slice(1), options).code
  return { root, godwit, start, health }
}

const tcp = "listeners: [{ url: 'tcp://127.0.0.1:0' }]\n"
const listen = '--listen tcp://127.0.0.1:0'
const admin = '--admin 127.0.0.1:0'
const mosquitto = 'listener 0 ROOT/mqtt.sock\nallow_anonymous true\nuser root\n'

test('no variable of the image overrides a key of the configuration', () => {
  expect(Object.keys(image.env).filter((name) => variables.has(name))).toEqual([])
})

test.for([
  ['no admin listener', `${listen} --admin off`, '', false],
  ['another admin port and address', '-c ROOT/file', `${tcp}admin: { listen: '127.0.0.2:0' }`, true],
  [
    'only TLS',
    '-c ROOT/file --admin off',
    "listeners: [{ url: 'tls://127.0.0.1:0', tls: { cert: cert.pem, key: key.pem } }]",
    false,
  ],
  ['only a Unix socket', '--listen unix://ROOT/mqtt.sock --admin off', '', false],
  ['a mosquitto.conf without persistence', '-c ROOT/file', mosquitto, false],
  [
    'persistence_location',
    `-c ROOT/file ${admin}`,
    `${mosquitto}persistence true\npersistence_location ROOT/m/\n`,
    true,
  ],
  ['data in the file', `-c ROOT/file ${admin}`, `${tcp}data: mounted`, true],
  ['--data', `${listen} ${admin} --data ROOT/other`, '', true],
] as const)('with %s, the health check follows the broker, and commands find it', async ([, flags, file, hasAdmin]) => {
  const { godwit, start, health } = await containerWith({ file })
  const broker = await start(flags)
  expect(await health()).toBe(0)
  if (hasAdmin) await output(godwit('status'))
  await broker.kill()
  expect(await health()).toBe(1)
})

test('the health check fails before the start and after a stop, and passes after a crash and a restart', async () => {
  const { start, health } = await containerWith({})
  const flags = `${listen} --admin off`
  expect(await health()).toBe(1)
  await (await start(flags)).kill()
  const broker = await start(flags)
  // A second broker in the container must not take the socket with it.
  const second = await start(`${flags} --durability memory`)
  second.signal('SIGTERM')
  await output(second)
  expect(await health()).toBe(0)
  broker.signal('SIGTERM')
  await output(broker)
  expect(await health()).toBe(1)
})

test('a cluster node without an admin listener is healthy', async () => {
  const { godwit, start, health } = await containerWith({})
  await output(godwit('cluster init ROOT/cluster'))
  await start(`${listen} --admin off --cluster ROOT/cluster --node a --cluster-listen 127.0.0.1:${await freePort()}`)
  expect(await health()).toBe(0)
})

test.for(['draining', 'evicted', 'left'])('a node in the state %s is unhealthy', async (state) => {
  const { root, health } = await containerWith({})
  const log = { debug() {}, info() {}, warn() {}, error() {} }
  const node = { data: undefined, state: 'serving' }
  onTestFinished(await announceNode(join(root, image.env['GODWIT_RUNTIME_DIRECTORY']!), node, log))
  expect(await health()).toBe(0)
  node.state = state
  expect(await health()).toBe(1)
})

test('a store in /data stops the start if the file names another directory', async () => {
  const { root, godwit, start } = await containerWith({ file: `${tcp}data: mounted` })
  await (await start(`-c ROOT/file --data ROOT/data --admin off`)).kill()
  const { code, err } = await godwit(`start -c ROOT/file ${admin}`).ended()
  expect([code, err]).toEqual([3, expect.stringContaining(`but ${root}/data has a broker's data`)])
  expect(readdirSync(root)).not.toContain('mounted')
})
