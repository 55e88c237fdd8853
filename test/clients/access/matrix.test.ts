import { expect, test } from 'vitest'
import { compare } from './permission-comparison.ts'
import { caseCount, givenSeed } from '../../support/size.ts'

// Compares random permission decisions with a simple model, including decisions after each rule change.
const cases = caseCount(30_000, 1_000_000)
const seed = givenSeed ?? 1

test(`${cases} permission checks give the same results as the reference implementation`, { timeout: 600_000 }, () => {
  expect(compare(seed, cases)).toBeUndefined()
})
