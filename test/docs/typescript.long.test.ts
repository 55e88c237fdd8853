import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pages } from '../support/markdown.ts'
import { root, run, temporary } from '../support/program.ts'

test('the commands for TypeScript in the guide to the library run its example', async () => {
  const { examples } = pages().find(({ name }) => name === 'docs/guides/library.md')!
  const exampleWith = (text: string): string => examples.find((one) => one.text.includes(text))!.text
  const [install, ...commands] = exampleWith('--skipLibCheck broker.mts').split('\n')
  const cwd = temporary()
  writeFileSync(join(cwd, 'broker.mts'), exampleWith('broker.sessions'))

  // Links to the locked versions replace the download.
  expect(install).toBe('npm install --save-dev typescript @types/node')
  const modules = join(cwd, 'node_modules')
  for (const name of ['.bin', '@types']) mkdirSync(join(modules, name), { recursive: true })
  symlinkSync(root, join(modules, 'godwit'))
  for (const name of ['mqtt', '@types/node']) symlinkSync(join(root, 'node_modules', name), join(modules, name))
  symlinkSync(join(root, 'node_modules/typescript/bin/tsc'), join(modules, '.bin/tsc'))

  const ended = await run('sh', ['-ec', commands.join('\n')], { cwd, group: true })
  expect(ended).toMatchObject({ code: 0, out: expect.stringMatching(/^meter-1 has 1 subscriptions$/m) as string })
})
