// npm run build: compiles src/ into dist/, unless dist/ was built from the same sources. npm also runs it as `prepare`: after
// `npm ci`, before `npm pack`, and to install from a git URL.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, relative, sep } from 'node:path'

process.chdir(join(import.meta.dirname, '..'))

/** The hash of the sources that dist/ was built from. */
const stamp = join('dist', '.sources')
const sources = hashOfSources()
if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== sources) build()

function build() {
  const compiler = findProgram('typescript', 'bin/tsc')
  const rolldown = findProgram('rolldown', 'bin/cli.mjs')
  const vite = findProgram('vite', 'bin/vite.js')
  if (compiler === undefined || rolldown === undefined || vite === undefined) {
    console.error(
      'dist/ is not up to date, and cannot be built without TypeScript and Vite: run npm ci, without --omit=dev',
    )
    // `npm ci --omit=dev` runs this script too, and must not fail because of it. `npm pack` fails in `prepack`.
    if (process.env.npm_lifecycle_event !== 'prepare') process.exitCode = 1
    return
  }
  console.error(existsSync(stamp) ? 'The sources have changed: building dist/ …' : 'Building dist/ …')
  rmSync(stamp, { force: true })
  for (const folder of ['command', 'types']) rmSync(join('dist', folder), { recursive: true, force: true })
  try {
    // `npm run ok` checks the types.
    execFileSync(process.execPath, [compiler, '-p', 'tsconfig.build.json', '--noCheck'], { stdio: 'inherit' })
    const client = ['src/library/client/index.ts', '--platform', 'neutral', '--file', 'dist/library/client/index.js']
    // Its stdout lists all files.
    for (const args of [['-c', 'scripts/command.config.mjs'], client])
      execFileSync(process.execPath, [rolldown, ...args], { stdio: ['ignore', 'ignore', 'inherit'] })
    // With another NODE_ENV, Vite would include debugging code and the paths of the sources.
    const env = { ...process.env, NODE_ENV: 'production' }
    execFileSync(process.execPath, [vite, 'build', 'src/admin/web'], { stdio: 'inherit', env })
  } catch ({ status }) {
    process.exitCode = status || 1
    return
  }
  copyPublicTypes()
  writeFileSync(stamp, sources)
}

/**
 * Copies the declarations that the entry points need to dist/types/. The others are not in the package. Many public types are
 * inferred from schemas, and zod is not installed with godwit, so its declarations are copied too.
 */
function copyPublicTypes() {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8'))
  const needed = new Set(Object.values(exports).map(({ types }) => relative('dist/types', types)))
  // The loop also visits the files that it adds.
  for (const file of needed) {
    const source = join(file.startsWith(`zod${sep}`) ? 'node_modules' : 'dist', file)
    const text = readFileSync(source, 'utf8')
      // No public type needs zod's translations, which are most of its files.
      .replace(/^export \* as locales from .*\n/m, '')
      .replace(
        /(?<=(?:from |import\()['"])zod(\/[^'"]*)?(?=['"])/g,
        (name) => `./${relative(dirname(file), name).replaceAll(sep, '/')}/index.js`,
      )
    mkdirSync(join('dist/types', dirname(file)), { recursive: true })
    writeFileSync(join('dist/types', file), text)
    const imports = text.matchAll(/(?:from |import[ (])['"](\.[^'"]*)\.[jt]s['"]/g)
    for (const [, path] of imports) needed.add(join(file, '..', `${path}.d.ts`))
  }
}

function filesBelow(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .sort()
}

function hashOfSources() {
  const hash = createHash('sha256')
  for (const file of [
    'tsconfig.json',
    'tsconfig.build.json',
    'package-lock.json',
    'scripts/build.mjs',
    'scripts/command.config.mjs',
    'scripts/v8-plugins.mjs',
    ...filesBelow('src'),
  ])
    hash.update(`${file}\0`).update(createHash('sha256').update(readFileSync(file)).digest())
  return hash.digest('hex')
}

function findProgram(name, path) {
  try {
    return join(createRequire(import.meta.url).resolve(`${name}/package.json`), '..', path)
  } catch {
    return undefined
  }
}
