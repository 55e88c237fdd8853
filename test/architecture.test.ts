import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'
import { version } from '../src/version.ts'

// The rules between folders that docs/architecture.md describes. `npm run ok:layers` checks the imports.

const files = readdirSync('src', { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => join('src', name))

const exempt = /^src[/\\](platform|cli|client|dashboard|testing)[/\\]|^src[/\\]main\.ts$/
const globals =
  /(?<!\.)\b(setTimeout|setInterval|setImmediate|queueMicrotask|process\.(?!ts)\w+|performance\.\w+|Date\.now|new Date(?!\([^)])|Math\.random|crypto\.\w+)\b/

test('only platform, cli, client, dashboard, testing and main use clocks, timers, random numbers and the process', () => {
  expect(files.length).toBeGreaterThan(40)
  const found = files
    .filter((file) => !exempt.test(file))
    .flatMap((file) =>
      readFileSync(file, 'utf8')
        .split('\n')
        .filter((line) => !/^\s*(\/\/|\*|\/\*)/.test(line) && globals.test(line))
        .map((line) => `${file}: ${line.trim()}`),
    )
  expect(found).toEqual([])
})

/** The classes in a source text with their number of fields, which includes parameter properties but not inherited fields. */
function fieldCounts(text: string): [name: string, fields: number][] {
  const counts: [string, number][] = []
  const visit = (node: ts.Node): void => {
    if (ts.isClassLike(node)) {
      const parameters = node.members.filter(ts.isConstructorDeclaration).flatMap((member) => member.parameters)
      const fields = [
        ...node.members.filter(ts.isPropertyDeclaration),
        ...parameters.filter(({ modifiers }) => modifiers),
      ]
      counts.push([node.name?.text ?? 'class', fields.length])
    }
    ts.forEachChild(node, visit)
  }
  if (/\bclass\b/.test(text)) visit(ts.createSourceFile('source.ts', text, ts.ScriptTarget.Latest))
  return counts
}

test('no class has over 30 fields', () => {
  expect(fieldCounts('class A { a = 1; #b = 2; constructor(readonly c: 3, d: 4) {} e() {} }')).toEqual([['A', 3]])
  const found = files.flatMap((file) =>
    fieldCounts(readFileSync(file, 'utf8'))
      .filter(([, fields]) => fields > 30)
      .map(([name, fields]) => `${file}: ${name} has ${fields} fields; split it by subject`),
  )
  expect(found).toEqual([])
})

test('`godwit version` is the version of the package', () => {
  expect((JSON.parse(readFileSync('package.json', 'utf8')) as { version: string }).version).toBe(version)
})
