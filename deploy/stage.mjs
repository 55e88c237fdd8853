// node deploy/stage.mjs DIRECTORY [CPU]: copies the built broker to DIRECTORY, with the packages that it needs at run time. These are
// the installed ones, or with CPU (x64 or arm64) those for Linux with glibc on that processor, which npm downloads.
// The image and the Debian package contain this copy, so both have the versions of package-lock.json.
import { execFileSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'

const root = join(import.meta.dirname, '..')
const [target, cpu] = process.argv.slice(2)
if (target === undefined || ![undefined, 'x64', 'arm64'].includes(cpu) || !existsSync(join(root, 'dist/main.js'))) {
  console.error('usage, after npm ci: node deploy/stage.mjs DIRECTORY [x64|arm64]')
  process.exit(2)
}

const { files } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const built = files.filter((path) => path.startsWith('dist/') && path !== 'dist/types')
for (const place of ['package.json', 'LICENSE', ...built]) copy(root, place)
chmodSync(join(target, 'dist/main.js'), 0o755)

const project = cpu === undefined ? root : installPackages()
const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'))
for (const [place, entry] of Object.entries(packages)) {
  if (place === '' || entry.dev) continue
  // Optional packages for other platforms are not installed.
  if (existsSync(join(project, place)) || !(entry.optional || entry.devOptional)) copy(project, place)
  // npm ignores a failed download of an optional package, although the broker cannot run without its binaries.
  else if (isForCpu(entry)) throw new Error(`npm has not installed ${place}`)
}

function isForCpu({ os, cpu: processors, libc = ['glibc'] }) {
  return os?.includes('linux') && processors?.includes(cpu) && libc.includes('glibc')
}

/** @returns a temporary project with the packages for `cpu` */
function installPackages() {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-stage-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  for (const name of ['package.json', 'package-lock.json']) cpSync(join(root, name), join(folder, name))
  const platform = ['--os=linux', `--cpu=${cpu}`, '--libc=glibc']
  const flags = ['--omit=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  // With --prefix, npm would ignore its global npmrc, which may name a registry, a proxy or a CA.
  execFileSync('npm', ['ci', ...platform, ...flags], { cwd: folder, stdio: ['ignore', 'ignore', 'inherit'] })
  return folder
}

function copy(from, place) {
  const source = join(from, place)
  // The lockfile lists nested packages separately.
  const unneeded = /(^|\/)node_modules$|\.(map|d\.[cm]?ts)$/
  cpSync(source, join(target, place), { recursive: true, filter: (path) => !unneeded.test(relative(source, path)) })
}
