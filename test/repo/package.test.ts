import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { page } from '../support/markdown.ts'

// Compares the libraries in the built package with those that npm installs beside it.

interface LockEntry {
  readonly dev?: boolean
  readonly dependencies?: Record<string, string>
}

const textOf = (file: string): string => readFileSync(file, 'utf8')
const { packages } = JSON.parse(textOf('package-lock.json')) as { packages: Record<string, LockEntry> }
const { dependencies } = JSON.parse(textOf('package.json')) as Required<LockEntry>

/** The bundlers write a notice for each library that they include. */
function bundledIn(folder: string): { name: string; version: string; notice: string }[] {
  const notices = textOf(`dist/${folder}/licenses.txt`).matchAll(/^#+ (\S+) (?:- )?(\d\S+) \(.+\)$(?=\s*(.*))/gm)
  return Array.from(notices, ([, name, version, notice]) => ({ name: name!, version: version!, notice: notice! }))
}

test('no bundled library is also installed, except mqtt.js, which programs pass to godwit/client', () => {
  const ofMqtt = new Set(['mqtt'])
  // mqtt.js can have its own version of a library, with other dependencies.
  for (const name of ofMqtt)
    for (const folder of ['node_modules', 'node_modules/mqtt/node_modules'])
      for (const needed of Object.keys(packages[`${folder}/${name}`]?.dependencies ?? {})) ofMqtt.add(needed)
  const twice = bundledIn('command')
    .map(({ name }) => name)
    .filter((name) =>
      Object.entries(packages).some(([place, { dev }]) => !dev && place.endsWith(`node_modules/${name}`)),
    )
  expect(twice).toContain('mqtt')
  expect(twice.filter((name) => !ofMqtt.has(name))).toEqual([])
})

test.each([
  ['dist/command', '.js', 'koffi'],
  ['dist/types', '.d.ts', 'mqtt'],
])('%s imports only libraries that are installed', (folder, ending, example) => {
  const imports =
    /(?:^(?:import|export) .*from |(?<![\w#.])(?:import|loadPackage|loadModule)\()['"]((?:@[\w-]+\/)?\w[\w.:-]*)/gm
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(ending))
    .flatMap((file) => Array.from(textOf(join(folder, file)).matchAll(imports), ([, name]) => name!))
  expect(names).toContain(example)
  expect(names.filter((name) => !isBuiltin(name) && !(name in dependencies))).toEqual([])
})

test.each(['command', 'dashboard'])(
  'each library in dist/%s has its licence, and is in the bill of materials',
  (folder) => {
    const sbom = execFileSync(process.execPath, ['scripts/sbom.mjs'], { encoding: 'utf8' })
    const { components } = JSON.parse(sbom) as { components: { name: string; version: string }[] }
    const listed = components.map(({ name, version }) => `${name} ${version}`)
    const bundled = bundledIn(folder)
    expect(bundled).not.toEqual([])
    for (const { name, version, notice } of bundled) {
      expect(listed).toContain(`${name} ${version}`)
      expect(notice, name).toMatch(/licen[cs]e|copyright|^\/\*/i)
    }
  },
)

test('each link in the installed manual leads to a file of the package', { tags: ['slow'] }, () => {
  // Without --ignore-scripts, npm would rebuild `dist` while other tests use it.
  const packed = execFileSync('npm', ['pack', '--dry-run', '--ignore-scripts', '--json'], { encoding: 'utf8' })
  const [{ files }] = JSON.parse(packed) as [{ files: { path: string }[] }]
  const paths = files.map(({ path }) => path)
  const manual = paths.filter((path) => path.endsWith('.md')).map(page)
  const broken = manual.flatMap(({ name, links }) =>
    links.filter((link) => !paths.includes(link.replace(/#.*/, ''))).map((link) => `${name}: ${link}`),
  )
  expect(manual.length).toBeGreaterThan(50)
  expect(broken).toEqual([])
})
