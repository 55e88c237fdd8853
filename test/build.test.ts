import { cpSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root, run, temporary } from './support/program.ts'

test('builds again when the sources have changed, and says so', async () => {
  const folder = temporary()
  for (const name of [
    'scripts/build.mjs',
    'scripts/command.config.mjs',
    'package-lock.json',
    'tsconfig.json',
    'tsconfig.build.json',
  ])
    cpSync(join(root, name), join(folder, name))
  mkdirSync(join(folder, 'src'))
  // A fake compiler and fake bundlers, to save time.
  for (const [name, program] of Object.entries({ 'typescript-native': 'tsc', rolldown: 'cli.mjs', vite: 'vite.js' })) {
    const tool = join(folder, 'node_modules', name)
    mkdirSync(join(tool, 'bin'), { recursive: true })
    writeFileSync(join(tool, 'package.json'), '{}')
    writeFileSync(
      join(tool, 'bin', program),
      `import('node:fs').then((fs) => fs.mkdirSync('dist/${name}', { recursive: true }))\n`,
    )
  }
  const built = async (): Promise<string> => {
    const { code, err } = await run(process.execPath, ['scripts/build.mjs'], { cwd: folder })
    expect(code).toBe(0)
    return err
  }
  writeFileSync(join(folder, 'src/a.ts'), 'export const a = 1\n')
  expect(await built()).toBe('Building dist/ …\n')
  expect(readdirSync(join(folder, 'dist')).sort()).toEqual(['.sources', 'rolldown', 'typescript-native', 'vite'])
  expect(await built()).toBe('')
  writeFileSync(join(folder, 'src/a.ts'), 'export const a = 2\n')
  expect(await built()).toBe('The sources have changed: building dist/ …\n')
  expect(await built()).toBe('')
})
