import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pages } from '../support/markdown.ts'
import { root, run, temporary } from '../support/program.ts'

// Runs the example programs in the docs that end by themselves, in an empty project with mqtt.js. docs-examples.long.test.ts checks their
// types.

/** Runs the program of a page that contains `part`. */
async function runExample(page: string, part: string, file: string, ...options: string[]) {
  const { examples } = pages().find(({ name }) => name === page)!
  const folder = temporary()
  const modules = join(folder, 'node_modules')
  mkdirSync(modules)
  symlinkSync(root, join(modules, 'godwit'))
  symlinkSync(join(root, 'node_modules/mqtt'), join(modules, 'mqtt'))
  writeFileSync(join(folder, file), examples.find(({ text }) => text.includes(part))!.text)
  return run(process.execPath, [...options, file], { cwd: folder })
}

test('the tests in docs/guides/library.md pass', async () => {
  const { code, out, err } = await runExample('docs/guides/library.md', 'createTestBroker', 'sensor.test.mjs', '--test')
  expect([code, err, /^\S+ (?:pass|fail) \d+$/gm.exec(out)?.[0]]).toEqual([0, '', expect.stringContaining('pass 2')])
})

test('the administration example in docs/guides/library.md runs', async () => {
  const { code, out, err } = await runExample('docs/guides/library.md', 'broker.sessions', 'administration.mjs')
  expect([code, err, out]).toEqual([0, '', 'meter-1 has 1 subscriptions\n'])
})
