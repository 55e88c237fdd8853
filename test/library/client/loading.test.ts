import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { importsOf, sourceOf } from '../../support/imports.ts'

const allowed =
  /^src\/(library\/client\/|admin\/((\w+\/)?methods|http\/(requests|route-methods))\.ts|admin\/api\/|base\/util\/)/

test('godwit/client loads none of the code of the broker, and no package', () => {
  const loaded = new Set(['src/library/client/index.ts'])
  // The loop also visits the files that it adds.
  for (const file of loaded) for (const imported of importsOf(file)) loaded.add(imported)
  expect([...loaded]).toContain('src/admin/devices/methods.ts')
  expect([...loaded].filter((file) => !allowed.test(file))).toEqual([])
  expect([...loaded].filter((file) => /^import (?!type )[^']*'[^.]/m.test(sourceOf(file)))).toEqual([])
})

test('the built godwit/client is one small file without imports', () => {
  const text = readFileSync('dist/library/client/index.js', 'utf8')
  expect(text).toContain('function connect(')
  expect(text).not.toMatch(/^import\b|^export .* from |\brequire\(|(?<![.\w])import\(/m)
  expect(text.length).toBeLessThan(100_000)
})
