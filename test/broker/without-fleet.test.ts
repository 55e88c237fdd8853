// Runs the tests of the standard again, in a process that has loaded the broker but not the fleet.
// @run alone slow
import { readdirSync } from 'node:fs'
import { Session } from 'node:inspector'
import { describe, expect, test } from 'vitest'

process.env['TEST_NODE'] = 'core'

const folder = new URL('../conformance/', import.meta.url)
for (const file of readdirSync(folder))
  if (file.endsWith('.test.ts') && file !== 'cover.test.ts')
    describe(file, async () => {
      await import(new URL(file, folder).href)
    })

test('these tests have loaded no module of the fleet', () => {
  const loaded: string[] = []
  const inspector = new Session()
  inspector.connect()
  // The debugger begins by reporting all scripts of the process.
  inspector.on('Debugger.scriptParsed', ({ params }) => loaded.push(params.url))
  inspector.post('Debugger.enable')
  inspector.disconnect()
  expect(loaded).toContainEqual(expect.stringContaining('/src/broker/broker.ts'))
  expect(loaded.filter((url) => url.includes('/src/fleet/'))).toEqual([])
})
