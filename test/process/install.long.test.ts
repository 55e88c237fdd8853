import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { Program, root, run, readListeners, temporary } from '../support/program.ts'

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
async function projectWith(source: string): Promise<string> {
  const project = temporary()
  await succeeds(project, 'npm', 'init', '-y')
  await succeeds(project, 'npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', source)
  return project
}

/** Tests the command and the example in README.md, as JavaScript and as TypeScript with the defaults of `tsc --init`. */
async function expectWorks(project: string, typescript: string): Promise<void> {
  const command = join(project, 'node_modules/.bin/godwit')
  const { port } = await readListeners(
    new Program(command, ['start', '--listen', 'tcp://127.0.0.1:0'], { cwd: project }),
  )
  const to = ['-p', String(port), '-t', 'demo/hello']
  await succeeds(project, command, 'pub', ...to, '-m', 'hi', '-r')
  expect(await succeeds(project, command, 'sub', ...to, '-C', '1')).toBe('hi\n')

  const [, example] = /```js\n(import { createBroker }[^]*?)```/.exec(readFileSync(join(root, 'README.md'), 'utf8'))!
  for (const name of ['broker.mjs', 'broker.mts']) writeFileSync(join(project, name), example!)
  expect(await succeeds(project, process.execPath, 'broker.mjs')).toMatch(/^tcp:\/\/127\.0\.0\.1:\d+\n$/)
  const compiler = join(root, 'node_modules', typescript, 'bin/tsc')
  await succeeds(project, process.execPath, compiler, '--init')
  await succeeds(project, process.execPath, compiler, '--noEmit')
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
  expect(paths.filter((path) => /\.map$|^dist\/(prove|fuzz)\/|^(src|test)\//.test(path))).toEqual([])

  await expectWorks(await projectWith(join(folder, filename)), 'typescript')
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
    const needed = Object.entries(manifest.devDependencies).filter(([name]) =>
      /^(typescript-native|rolldown|vite|preact|uplot|@types\/.*)$/.test(name),
    )
    const text = JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(needed) })
    writeFileSync(join(repository, 'package.json'), text)
    await succeeds(repository, 'git', 'init', '-q')
    await succeeds(repository, 'git', 'add', '.')
    const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
    await succeeds(repository, 'git', ...author, 'commit', '-q', '-m', 'Add the sources')

    await expectWorks(await projectWith(`git+${pathToFileURL(repository).href}`), 'typescript-native')
  },
)
