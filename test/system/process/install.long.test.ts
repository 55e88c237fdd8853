import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { connect } from '../../library/support.ts'
import { pages } from '../../support/markdown.ts'
import { freePort, Program, root, run, readListeners, temporary } from '../../support/program.ts'

// Installs the package in an empty project.

interface Manifest {
  readonly devDependencies: Record<string, string>
}

async function succeeds(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { code, out, err } = await run(command, args, { cwd })
  if (code !== 0) throw new Error(`${command} ${args.join(' ')} ended with ${code}: ${out}${err}`)
  return out
}

/** A new project with the package as its only dependency. */
async function projectWith(source: string, ...flags: string[]): Promise<string> {
  const project = temporary()
  await succeeds(project, 'npm', 'init', '-y')
  await succeeds(project, 'npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', ...flags, source)
  return project
}

/** Uses each entry point. Without the declarations behind them, the types would be `any`, and the expected errors would be missing. */
const entryPoints = `
  import { createBroker, type BrokerStatus } from 'godwit'
  import * as aedes from 'godwit/aedes'
  import * as client from 'godwit/client'
  import * as testing from 'godwit/testing'
  // @ts-expect-error
  export const wrong: BrokerStatus = 1
  // @ts-expect-error
  export const wrongField: BrokerStatus['version'] = 1
  export const names = [{ createBroker }, aedes, client, testing].map((entry) => Object.keys(entry).length)`

/** Bytes as a file system with blocks of 4 KiB stores them. */
function bytesOnDisk(folder: string): number {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => Math.ceil(lstatSync(join(folder, name)).size / 4096) * 4096)
    .reduce((sum, bytes) => sum + bytes)
}

/**
 * Tests the command with both kinds of threads, a store of format 3, metrics and certificates, all entry points, and the example
 * in README.md, as JavaScript and as TypeScript with the defaults of `tsc --init`.
 */
async function expectWorks(project: string, typescript: string): Promise<void> {
  const command = join(project, 'node_modules/.bin/godwit')
  cpSync(join(root, 'test/store/golden/format-3'), join(project, 'data'), { recursive: true })
  writeFileSync(join(project, 'password'), 'correct horse battery')
  writeFileSync(join(project, 'godwit.yaml'), 'auth: { users: users.yaml }\n')
  await succeeds(project, command, 'users', 'add', 'ann', '--password-file', 'password')
  const admin = `127.0.0.1:${await freePort()}`
  const start = [
    'start',
    '--admin',
    admin,
    '--config',
    'godwit.yaml',
    '--data',
    'data',
    '--listen',
    'tcp://127.0.0.1:0',
  ]
  const { port } = await readListeners(new Program(command, start, { cwd: project, env: { GODWIT_THREADS: '2' } }))
  const to = ['-p', String(port), '-u', 'ann', '-P', 'correct horse battery', '-t', 'demo/hello']
  await succeeds(project, command, 'pub', ...to, '-m', 'hi', '-r')
  expect(await succeeds(project, command, 'sub', ...to, '-C', '1')).toBe('hi\n')
  const headers = { authorization: `Bearer ${readFileSync(join(project, 'data/admin-token'), 'utf8').trim()}` }
  expect(await (await fetch(`http://${admin}/metrics`, { headers })).text()).toContain('# TYPE godwit_')
  await succeeds(project, command, 'cluster', 'init', 'cluster')

  const [, example] = /```js\n(import { createBroker }[^]*?)```/.exec(readFileSync(join(root, 'README.md'), 'utf8'))!
  for (const name of ['broker.mjs', 'broker.mts']) writeFileSync(join(project, name), example!)
  expect(await succeeds(project, process.execPath, 'broker.mjs')).toMatch(/^tcp:\/\/127\.0\.0\.1:\d+\n$/)
  writeFileSync(join(project, 'entries.mts'), entryPoints)
  const compiler = join(root, 'node_modules', typescript, 'bin/tsc')
  await succeeds(project, process.execPath, compiler, '--init')
  await succeeds(project, process.execPath, compiler, '--outDir', 'out')
  const count = `console.log((await import('./out/entries.mjs')).names.filter(Boolean).length)`
  expect(await succeeds(project, process.execPath, '--input-type=module', '-e', count)).toBe('4\n')
}

/** Type-checks and runs the programs of the guide, and bundles the first one. */
async function expectGuideWorks(project: string): Promise<void> {
  for (const name of ['mqtt', 'ws', '@types/ws'])
    if (!existsSync(join(project, 'node_modules', name)))
      symlinkSync(join(root, 'node_modules', name), join(project, 'node_modules', name))
  const { examples } = pages().find(({ name }) => name === 'docs/guides/library.md')!
  // The hooks module imports nothing. test/node/hooks-module.test.ts runs it.
  const programs = examples.filter(({ language, text }) => language === 'js' && text.includes('import '))
  const files = programs.map((_, at) => `guide-${at}.mts`)
  for (const [at, { text }] of programs.entries()) writeFileSync(join(project, files[at]!), text)
  const node = (...args: string[]): Promise<string> => succeeds(project, process.execPath, ...args)
  rmSync(join(project, 'tsconfig.json'))
  const options = ['--strict', '--module', 'nodenext', '--types', 'node', '--skipLibCheck']
  await node(join(root, 'node_modules/typescript/bin/tsc'), ...options, ...files)

  expect(await node('guide-0.mjs')).toBe('meter-1 has 1 subscriptions\n')
  expect(await node('guide-1.mjs')).toBe('sensors/hall: 21.5 °C\n')
  const port = await freePort()
  const server = new Program(process.execPath, ['guide-2.mjs'], { cwd: project, env: { PORT: String(port) } })
  await server.out.until('listening')
  const withCookie = (cookie: string) => connect(`ws://127.0.0.1:${port}`, { wsOptions: { headers: { cookie } } })
  await withCookie('session=secret')
  await expect(withCookie('session=guessed')).rejects.toThrow('Not authorized')

  const bundler = join(root, 'node_modules/rolldown/bin/cli.mjs')
  await node(bundler, 'guide-1.mjs', '--platform', 'node', '--external', 'godwit', '--file', 'bundle.mjs')
  expect(await node('bundle.mjs')).toBe('sensors/hall: 21.5 °C\n')
}

/** Follows the guide for backends, with a broker on other ports. */
async function expectBackendWorks(project: string): Promise<void> {
  const { examples } = pages().find(({ name }) => name === 'docs/guides/backend.md')!
  const command = join(project, 'node_modules/.bin/godwit')
  const cwd = join(project, 'backend')
  mkdirSync(cwd)
  const admin = `127.0.0.1:${await freePort()}`
  const start = ['start', '--admin', admin, '--listen', 'tcp://127.0.0.1:0']
  const { port } = await readListeners(new Program(command, start, { cwd, env: { GODWIT_DATA: '' } }))
  for (const { text } of examples.filter(({ language }) => language === 'ts')) {
    const file = /^\/\/ (\S+)\n/.exec(text)?.[1] ?? 'billing.test.mts'
    writeFileSync(join(cwd, file), text.replace('127.0.0.1:18083', admin).replace(':1883', `:${port}`))
  }
  const lines = examples.flatMap(({ language, text }) => (language === 'sh' ? text.split('\n') : []))
  const shell = (start: string, program: string): Promise<string> =>
    succeeds(cwd, 'sh', '-c', lines.find((line) => line.startsWith(start))!.replace(start, `GODWIT_DATA= "${program}"`))

  new Program(process.execPath, ['meter.mts'], { cwd })
  await new Program(process.execPath, ['readings.mts'], { cwd }).out.until('devices/meter-1/telemetry: {"kwh":21.4}')
  const env = { GODWIT_TOKEN: await shell('godwit', command) }
  expect(await run(process.execPath, ['billing.mts'], { cwd, env })).toEqual({
    code: 0,
    out: 'meter-1 21.5\n',
    err: '',
  })
  expect(await succeeds(cwd, process.execPath, '--test', 'billing.test.mts')).toMatch(/^\S+ pass 1$/m)
  await shell('npx tsc', join(root, 'node_modules/.bin/tsc'))
}

test('the package works when installed from a tarball', async () => {
  const folder = temporary()
  // Without --ignore-scripts, npm would rebuild `dist` while other tests use it.
  const packed = await succeeds(root, 'npm', 'pack', '--ignore-scripts', '--json', '--pack-destination', folder)
  const [{ filename, files }] = JSON.parse(packed) as [{ filename: string; files: { path: string }[] }]
  const paths = files.map(({ path }) => path)
  expect(paths).toEqual(
    expect.arrayContaining(['LICENSE', 'README.md', 'docs/reference/configuration.md', 'dist/main.js']),
  )
  expect(paths).toEqual(expect.arrayContaining(['dist/dashboard/index.html', 'dist/dashboard/licenses.txt']))
  expect(paths).toContain('dist/command/licenses.txt')
  expect(paths.filter((path) => /^dist\/.*\.map$|^dist\/(prove|fuzz|broker)\/|^(src|test)\//.test(path))).toEqual([])

  const project = await projectWith(join(folder, filename), '--engine-strict')
  expect(bytesOnDisk(join(project, 'node_modules'))).toBeLessThan(53.5e6)
  await expectWorks(project, 'typescript')
  await expectGuideWorks(project)
  await expectBackendWorks(project)
}, 300_000)

test(
  'the package works when installed from a git URL, where npm builds it',
  { tags: ['full'], timeout: 300_000 },
  async () => {
    const repository = temporary()
    for (const name of ['src', 'scripts', 'tsconfig.json', 'tsconfig.build.json', 'package-lock.json'])
      cpSync(join(root, name), join(repository, name), { recursive: true })
    const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest
    // Only the devDependencies that the build needs, because installing all of them is slow.
    const bundled = readFileSync(join(root, 'dist/command/licenses.txt'), 'utf8')
    const needed = Object.entries(manifest.devDependencies).filter(
      ([name]) => /^(typescript|rolldown|vite|preact|uplot|@types\/.*)$/.test(name) || bundled.includes(`# ${name} `),
    )
    const text = JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(needed) })
    writeFileSync(join(repository, 'package.json'), text)
    await succeeds(repository, 'git', 'init', '-q')
    await succeeds(repository, 'git', 'add', '.')
    const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
    await succeeds(repository, 'git', ...author, 'commit', '-q', '-m', 'Add the sources')

    await expectWorks(await projectWith(`git+${pathToFileURL(repository).href}`), 'typescript')
  },
)
