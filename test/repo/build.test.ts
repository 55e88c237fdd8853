import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root, run, temporary } from '../support/program.ts'

/** A project with the build script, and without the tools that it runs. */
function project(): string {
  const folder = temporary()
  for (const name of [
    'scripts/build.mjs',
    'scripts/command.config.mjs',
    'scripts/v8-plugins.mjs',
    'package-lock.json',
    'tsconfig.json',
    'tsconfig.build.json',
  ])
    cpSync(join(root, name), join(folder, name))
  mkdirSync(join(folder, 'src'))
  const { name, version, scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Record<
    string,
    unknown
  >
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ name, version, scripts, exports: {}, files: [] }))
  return folder
}

test('builds again when the sources have changed, and says so', async () => {
  const folder = project()
  // A fake compiler and fake bundlers, to save time.
  for (const [name, program] of Object.entries({ typescript: 'tsc', rolldown: 'cli.mjs', vite: 'vite.js' })) {
    const tool = join(folder, 'node_modules', name)
    mkdirSync(join(tool, 'bin'), { recursive: true })
    writeFileSync(join(tool, 'package.json'), '{}')
    writeFileSync(
      join(tool, 'bin', program),
      `import('node:fs').then((fs) => fs.mkdirSync('dist/${name === 'rolldown' ? 'command' : name}', { recursive: true }))\n`,
    )
  }
  const built = async (): Promise<string> => {
    const { code, err } = await run(process.execPath, ['scripts/build.mjs'], { cwd: folder })
    expect(code).toBe(0)
    return err
  }
  writeFileSync(join(folder, 'src/a.ts'), 'export const a = 1\n')
  expect(await built()).toBe('Building dist/ …\n')
  expect(readdirSync(join(folder, 'dist')).sort()).toEqual(['.sources', 'command', 'typescript', 'vite'])
  expect(await built()).toBe('')
  writeFileSync(join(folder, 'src/a.ts'), 'export const a = 2\n')
  expect(await built()).toBe('The sources have changed: building dist/ …\n')
  expect(await built()).toBe('')
})

test('without the tools of the build, npm pack fails, but the installation of a clone does not', async () => {
  const cwd = project()
  const { code, err } = await run('npm', ['pack'], { cwd })
  expect([code, err]).toEqual([1, expect.stringContaining('run npm ci, without --omit=dev')])
  expect(readdirSync(cwd).filter((name) => name.endsWith('.tgz'))).toEqual([])
  expect(await run('npm', ['run', 'prepare'], { cwd })).toMatchObject({ code: 0 })
})

/** Bundles the files of a folder `src` as the command is bundled, and runs its main.ts. */
async function outputOfBundle(files: Record<string, string>) {
  const folder = temporary()
  mkdirSync(join(folder, 'src/mqtt'), { recursive: true })
  writeFileSync(join(folder, 'package.json'), '{ "type": "module", "dependencies": {} }')
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, 'src', name), text)
  const bundle = [join(root, 'node_modules/rolldown/bin/cli.mjs'), '-c', join(root, 'scripts/command.config.mjs')]
  expect(await run(process.execPath, [...bundle, '--input', 'src/main.ts'], { cwd: folder })).toMatchObject({ code: 0 })
  const { out } = await run(process.execPath, ['--allow-natives-syntax', 'dist/main.js'], { cwd: folder })
  return out
}

test('in the command, the first change of a field keeps the optimized code that reads it', async () => {
  const out = await outputOfBundle({
    'mqtt/door.ts': `// Größe ─▶ positions behind such characters must be right.
    class Base {
      #opened = 0
      constructor(readonly name: string) {}
      get opened(): number { return this.#opened }
      open(): void { this.#opened++ }
    }
    export class Door extends Base { isLocked = false }`,
    'main.ts': `import { Door } from './mqtt/door.ts'
    const native = (name: string) => new Function('f', 'return %' + name + '(f)')
    const describe = (door: Door) => door.name + door.opened + door.isLocked
    const door = new Door('front')
    native('PrepareFunctionForOptimization')(describe)
    describe(door)
    native('OptimizeFunctionOnNextCall')(describe)
    describe(door)
    door.open()
    door.isLocked = true
    console.log(describe(door), native('ActiveTierIsTurbofan')(describe))`,
  })
  expect(out).toBe('front1true true\n')
})

test('in the command, private methods, imports and functions behave as in the source', async () => {
  const out = await outputOfBundle({
    'mqtt/base.ts': `export class DoorError extends Error {}
    export const early = twice(2)
    function twice(count: number): number { return count > 0 ? same(2) + twice(count - 1) : 0 }
    function same(value: number): number
    function same(value: unknown) { return value }
    export class Base {
      #secret = 'größer'
      #name(): string { return 'base ' + this.#secret }
      #brand(): void {}
      static has(other: object): boolean { return #brand in other }
      get base(): string { return this.#name() }
    }`,
    'mqtt/door.ts': `import { Base as Parent, DoorError, early } from './base.ts'
    class Door extends Parent {
      get #name(): string { return 'door' }
      names() { return [this.base, this.#name, new (class { #name = 'inner'; own = this.#name })().own] }
    }
    const door = new Door()
    export const facts = [early, door.names(), Object.keys(door), Parent.has(door), Parent.has({}), DoorError.name]`,
    'main.ts': `import { facts } from './mqtt/door.ts'; console.log(JSON.stringify(facts))`,
  })
  expect(JSON.parse(out)).toEqual([4, ['base größer', 'door', 'inner'], [], true, false, 'DoorError'])
})
