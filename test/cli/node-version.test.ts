import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { nodeVersionFault, oldestNode } from '../../src/cli/node-version.ts'
import { main, run } from '../support/program.ts'

test.each([
  ['18.20.4', false],
  ['24.24.0', false],
  ['25.9.0', false],
  ['26.3.9', false],
  ['26.4.0', true],
  ['26.15.1', true],
  ['27.0.0', true],
  ['100.1.0', true],
])('Node.js %s is supported: %s', (version, will) => expect(nodeVersionFault(version) === undefined).toBe(will))

test('package.json asks for the same version', () => {
  const { engines } = JSON.parse(readFileSync('package.json', 'utf8')) as { engines: { node: string } }
  expect(engines.node).toBe(`>=${oldestNode}`)
})

test('reports an old version before loading anything else', async () => {
  const old = "Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '18.20.4' } })"
  const preload = `data:text/javascript,${encodeURIComponent(old)}`
  expect(await run(process.execPath, ['--import', preload, main, 'start'])).toEqual({
    code: 1,
    out: '',
    err: 'error: godwit needs Node.js 26.4 or newer, but this is 18.20.4\n',
  })
})
