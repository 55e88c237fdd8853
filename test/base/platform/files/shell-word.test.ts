import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { shellWord } from '../../../../src/base/platform/files/shell-word.ts'

test.skipIf(process.platform === 'win32')('a shell reads each word as it was', () => {
  const words = ['plain', 'host:1883', String.raw`PLANT\ann`, 'two words', "it's", '$HOME', 'a/#', '*', '~', '']
  const printed = execFileSync('sh', ['-c', `printf '%s\\n' ${words.map(shellWord).join(' ')}`], { encoding: 'utf8' })
  expect(printed.split('\n').slice(0, -1)).toEqual(words)
})
