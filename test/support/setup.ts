// Vitest runs this before each test file.
import * as fc from 'fast-check'
import { afterEach, beforeEach, inject } from 'vitest'
import { openWaits } from './condition.ts'
import { givenSeed } from './size.ts'

declare module 'vitest' {
  interface ProvidedContext {
    skippedTags: string[]
  }
}

// A test must give the same result in each run. `npm run soak` tries other seeds.
fc.configureGlobal({ seed: givenSeed ?? 1 })

// In Vitest, `test.skipIf(false)` overrides the `skip` of a tag.
const skippedTags = inject('skippedTags')
beforeEach(({ task, skip }) => skip(skippedTags.some((tag) => task.tags?.includes(tag))))

afterEach(({ signal }) => {
  const missing = signal.aborted ? [...openWaits].map((state) => state()) : []
  openWaits.clear()
  if (missing.length > 0) throw new Error(`the test still waited for ${missing.join('\nand for ')}`)
})
