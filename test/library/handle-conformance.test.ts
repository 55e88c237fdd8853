// Runs the tests of the standard again, with clients that reach the broker through the servers of a host program.
// @run alone slow
import { readdirSync } from 'node:fs'
import { describe } from 'vitest'

process.env['TEST_LISTENERS'] = 'handle'

const folder = new URL('../conformance/', import.meta.url)
for (const file of readdirSync(folder))
  if (file.endsWith('.test.ts') && file !== 'cover.test.ts')
    describe(file, async () => {
      await import(new URL(file, folder).href)
    })
