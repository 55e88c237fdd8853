import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pages } from '../support/markdown.ts'
import { root, run, temporary } from '../support/program.ts'

test.each([
  ['docs/guides/library.md', 'createTestBroker', 'sensor.test.mts', /^\S+ pass 2$/m],
  ['docs/guides/library.md', 'broker.sessions', 'broker.mts', /^meter-1 has 1 subscriptions$/m],
])('the commands for TypeScript in %s run its example', async (page, part, file, output) => {
  const { examples } = pages().find(({ name }) => name === page)!
  const exampleWith = (text: string): string => examples.find((one) => one.text.includes(text))!.text
  const [install, ...commands] = exampleWith(`--skipLibCheck ${file}`).split('\n')
  const cwd = temporary()
  writeFileSync(join(cwd, file), exampleWith(part))

  // Links to the locked versions replace the download.
  expect(install).toBe('npm install --save-dev typescript @types/node')
  const modules = join(cwd, 'node_modules')
  for (const name of ['.bin', '@types']) mkdirSync(join(modules, name), { recursive: true })
  symlinkSync(root, join(modules, 'godwit'))
  for (const name of ['mqtt', '@types/node']) symlinkSync(join(root, 'node_modules', name), join(modules, name))
  symlinkSync(join(root, 'node_modules/typescript/bin/tsc'), join(modules, '.bin/tsc'))

  const ended = await run('sh', ['-ec', commands.join('\n')], { cwd, group: true })
  expect(ended).toMatchObject({ code: 0, out: expect.stringMatching(output) as string })
})
