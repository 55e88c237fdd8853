import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { SendBuffer } from '../../src/mqtt/send-buffer.ts'
import { root, run, temporary } from '../support/program.ts'

const importScript = (path: string) => import(pathToFileURL(join(root, path)).href)
const { cachePathOf } = (await importScript('test/support/typescript-hooks.mjs')) as {
  cachePathOf: (path: string) => string
}
const { v8Plugins } = (await importScript('scripts/v8-plugins.mjs')) as {
  v8Plugins: { name: string; transform: { filter: { id: RegExp } } }[]
}

/** Set by scripts/test-plugins.sh. */
const isRewritten = process.env.TEST_PLUGINS === '1'

// These plugins leave a trace in the text of a class.
test.each([
  ['mutable-fields', /(this\.#\w+) = \1;/],
  ['plain-methods', /this\.\w+\$SendBuffer\(/],
])('%s rewrites the code of the tests exactly if TEST_PLUGINS is set', (_, trace) => {
  expect(trace.test(String(SendBuffer))).toBe(isRewritten)
})

test('constant-bindings rewrites the code of the tests exactly if TEST_PLUGINS is set', () => {
  const compiled = readFileSync(cachePathOf(join(root, 'src/mqtt/send-buffer.ts')), 'utf8')
  expect(/const (\w+) = \1\$import/.test(compiled)).toBe(isRewritten)
})

test.each([
  ['mqtt/send-buffer.ts', ['mutable-fields', 'plain-methods', 'constant-bindings']],
  ['base/platform/net/epoll/wire.ts', ['mutable-fields', 'plain-methods', 'constant-bindings']],
  ['base/platform/process/turns.ts', ['mutable-fields']],
  ['base/message/message.ts', ['plain-methods', 'constant-bindings']],
  ['store/replica-outage.ts', ['mutable-fields', 'plain-methods', 'constant-bindings']],
  ['store/replica/any.ts', []],
  ['admin/status.ts', []],
])('src/%s is rewritten by %j, with both kinds of separators', (file, names) => {
  for (const path of [`/godwit/src/${file}`, `C:/godwit/src/${file}`.replaceAll('/', '\\')])
    expect(v8Plugins.filter(({ transform }) => transform.filter.id.test(path)).map(({ name }) => name)).toEqual(names)
})

test('the plugins refuse to load when a folder of their list is missing', async () => {
  const cwd = temporary()
  cpSync(join(root, 'scripts/v8-plugins.mjs'), join(cwd, 'scripts/v8-plugins.mjs'))
  symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'))
  mkdirSync(join(cwd, 'src'))
  for (const name of readdirSync(join(root, 'src')))
    if (name !== 'routing') symlinkSync(join(root, 'src', name), join(cwd, 'src', name))
  const { code, err } = await run(process.execPath, ['scripts/v8-plugins.mjs'], { cwd })
  expect([code, err]).toEqual([1, expect.stringContaining('lists the folder src/routing, which does not exist')])
})
