import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { systemSignals } from '../../../src/cli/process.ts'
import { volumeOf } from '../../../src/base/platform/files/volume.ts'
import { statmReader } from '../../../src/base/platform/process/memory.ts'

test.each([4096, 16_384, 65_536])('resident memory with pages of %i bytes', (pageBytes) => {
  // The two measurements of the kernel differ.
  expect(statmReader(() => '9000 1000 300 1 0 500 0\n', 600 * pageBytes)()).toBe(700 * pageBytes)
})

test('a volume counts in frsize', () => {
  const volume = volumeOf('.', () => ({ bsize: 1_048_576, frsize: 512, blocks: 10, bavail: 3 }))
  expect(volume).toEqual({ freeBytes: 3 * 512, totalBytes: 10 * 512 })
})

test('Node.js reports frsize', () => {
  expect(volumeOf('.').totalBytes).toBeGreaterThan(0)
})

test('on Windows, Ctrl-Break and a closing console stop a command, and no signal reloads', () => {
  const signals = (['SIGINT', 'SIGTERM', 'SIGHUP'] as const).map((signal) => systemSignals(signal, 'win32'))
  expect(signals).toEqual([['SIGINT'], ['SIGBREAK', 'SIGHUP'], []])
})

test.each(['prepare', 'build', 'start'])('the npm script %s has no syntax that cmd.exe lacks', (name) => {
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: Record<string, string> }
  // exec.cmd provides `exec`.
  for (const command of scripts[name]!.split(' && ')) expect(command).toMatch(/^(exec )?(node|npm) [\w ./-]+$/)
})
