import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createBroker, Denied, Reason } from '../../src/index.ts'
import { connect, start } from '../library/support.ts'
import { AuthFiles } from '../support/auth.ts'
import { pages } from '../support/markdown.ts'
import { freePort, godwit, startGodwit, temporary } from '../support/program.ts'

const tcp = { url: 'tcp://127.0.0.1:0' }
const deniesThief = "(client) => client.id !== 'thief'"

/** @returns the configuration file */
function filesWith(module: string | undefined, settings: object = {}, name = 'my hooks #1.mjs'): string {
  const folder = temporary()
  if (module !== undefined) writeFileSync(join(folder, name), module)
  const config = join(folder, 'godwit.yaml')
  writeFileSync(config, JSON.stringify({ hooks: name, data: 'data', listeners: [tcp], ...settings }))
  return config
}

const startWith = async (config: string) => {
  const { program, urls } = await startGodwit([
    '--config',
    config,
    '--data',
    join(config, '../data'),
    '--admin',
    `127.0.0.1:${await freePort()}`,
  ])
  return { program, url: urls[0]! }
}

test.each(['ann', 'of-tenant'])(
  'the example of docs/guides/library.md rejects invalid JSON from %s',
  async (username) => {
    const { examples } = pages().find(({ name }) => name === 'docs/guides/library.md')!
    const files = new AuthFiles()
    await files.users({ ann: { password: 'x' }, 'of-tenant': { password: 'x', tenant: 'north' } })
    const settings = { auth: { users: join(files.folder, 'users.yaml') }, tenants: { north: {} } }
    const { url } = await startWith(
      filesWith(examples.find(({ text }) => text.includes('authorizePublish'))!.text, settings),
    )
    const client = await connect(url, { username, password: 'x' })
    await client.publishAsync('readings/1', '{}', { qos: 1 })
    await client.publishAsync('other', '{', { qos: 1 })
    await expect(client.publishAsync('readings/1', '{', { qos: 1 })).rejects.toMatchObject({
      code: Reason.notAuthorized,
    })
  },
)

test.each([
  ['named exports', 'hooks.mjs', `\ufeffexport const authenticate = ${deniesThief}\r\n`],
  ['a default export', 'hooks.mjs', `export default { authenticate: ${deniesThief} }`],
  ['CommonJS', 'hooks.cjs', `module.exports = { authenticate: ${deniesThief} }`],
  ['compiled CommonJS', 'hooks.cjs', `exports.__esModule = true; exports.authenticate = ${deniesThief}`],
])('a module with %s decides', async (_form, name, module) => {
  const { url } = await startWith(filesWith(module, {}, name))
  await connect(url, { clientId: 'sensor' })
  await expect(connect(url, { clientId: 'thief' })).rejects.toMatchObject({ code: Reason.notAuthorized })
})

test('a module chooses a reason code without importing godwit', async () => {
  const module = `export function authenticate() { throw Object.assign(new Error('no database'), { reason: 0x88 }) }`
  await expect(connect((await startWith(filesWith(module))).url)).rejects.toMatchObject({ code: 0x88 })
})

test.each([
  [undefined, 'no such file'],
  ['export const authenticate = (', 'cannot be loaded: SyntaxError'],
  ["throw new Error('no database')", 'cannot be loaded: Error: no database'],
  ["import 'not-installed'", 'not-installed'],
  ['', 'exports none of the hooks'],
  ['export const authorisePublish = () => false', 'did you mean "authorizePublish"'],
  ['export const authenticate = () => true, pool = {}', 'exports "pool", which is not a hook'],
  ['export const authenticate = true', 'must be a function'],
  ['export const authenticate = (client, user, password, done) => {}', 'instead of calling back'],
  ['export default class { authenticate() {} }', 'exports "default"'],
])('the module %j stops the start, and fails the check', { tags: ['slow'] }, async (module, text) => {
  const config = filesWith(module)
  const commands = [
    ['start', '--admin', 'off', '--config'],
    ['config', 'check'],
  ]
  for (const { code, err } of await Promise.all(commands.map((args) => godwit([...args, config]).ended()))) {
    expect(code).not.toBe(0)
    for (const part of ['godwit.yaml:1:', 'my hooks #1.mjs', text]) expect(err).toContain(part)
  }
})

test('a timer of the module keeps neither the check nor a stopped broker running', { tags: ['slow'] }, async () => {
  const config = filesWith('setInterval(() => {}, 1000); export const authenticate = () => true')
  const checked = godwit(['config', 'check', config]).code
  const { program } = await startWith(config)
  program.signal('SIGTERM')
  expect([await checked, await program.code]).toEqual([0, 0])
})

test.each([
  [['authenticate', 'authorizePublish'], {}, true],
  [['authenticate'], { permissions: 'allow-all' }, true],
  [['authenticate'], {}, false],
  [['authorizePublish'], {}, false],
])('with %j and %j, a listener may accept other machines: %s', async (hooks, settings, isValid) => {
  const module = hooks.map((hook) => `export const ${hook} = () => true`).join('\n')
  const config = filesWith(module, { ...settings, listeners: [{ url: 'tcp://0.0.0.0:1883' }] })
  const { code, err } = await godwit(['config', 'check', config]).ended()
  expect([code === 0, err.includes('open to other machines')]).toEqual([isValid, !isValid])
})

test('a reload keeps the module, and says that a change needs a restart', async () => {
  const config = filesWith(`export const authenticate = ${deniesThief}`, {}, 'hooks.mjs')
  const { url, program } = await startWith(config)
  writeFileSync(join(config, '../hooks.mjs'), 'export const authenticate = () => true')
  const { out, err } = await godwit(['config', 'reload', '--data', join(config, '../data')]).ended()
  expect(out + err).toContain('hooks: the module has changed')
  await program.err.until('"settings":["hooks"]')
  await expect(connect(url, { clientId: 'thief' })).rejects.toMatchObject({ code: Reason.notAuthorized })
})

test('no variable names a module', async () => {
  const { code, err } = await godwit(['config', 'check'], { env: { GODWIT_HOOKS: 'hooks.mjs' } }).ended()
  expect([code === 0, err]).toEqual([false, expect.stringContaining('GODWIT_HOOKS: unknown variable')])
})

test('a program adds its hooks to those of the module, but cannot replace one', async () => {
  const config = filesWith(`export const authenticate = ${deniesThief}`, {}, 'hooks.mjs')
  await expect(createBroker({ config, listen: [], authenticate: () => true })).rejects.toThrow(
    'also an option of createBroker',
  )
  const { broker } = await start({ config, authorizePublish: () => false })
  await expect(connect(broker, { clientId: 'thief' })).rejects.toMatchObject({ code: Reason.notAuthorized })
  await expect((await connect(broker)).publishAsync('t', '', { qos: 1 })).rejects.toMatchObject({
    code: Reason.notAuthorized,
  })
})

test.each([new Error('no'), Promise.resolve(new Denied())])('a hook that returns %o denies', async (answer) => {
  const { broker } = await start({ authenticate: () => answer as never })
  await expect(connect(broker)).rejects.toMatchObject({ code: Reason.notAuthorized })
})

test('a hook with the callback of Aedes is refused as an option too', async () => {
  const authorizePublish = (_client: unknown, _packet: unknown, done: () => void): unknown => setImmediate(done)
  await expect(createBroker({ listen: [], authorizePublish: authorizePublish as never })).rejects.toThrow(
    'instead of calling back',
  )
})
