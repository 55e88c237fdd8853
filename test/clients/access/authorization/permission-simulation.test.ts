// @run slow
import { expect, test } from 'vitest'
import { kinds, simulatePermissions, total } from './permission-simulation.ts'
import { searchSeeds } from '../../../support/search.ts'
import { caseCount, givenSeed } from '../../../support/size.ts'

// Compares the permission checks of a broker with a simple model: for PUBLISH, SUBSCRIBE, wills, and live, retained, queued, in-flight and
// shared messages.
const cases = caseCount(10_000, 200_000)

test(
  `${cases} permission decisions of a broker agree with the reference implementation`,
  { tags: ['slow'], timeout: 1_800_000 },
  async () => {
    const counts = await simulatePermissions(givenSeed ?? 1, cases)
    expect(total(counts)).toBeGreaterThanOrEqual(cases)
    for (const kind of kinds) expect(counts[kind], `${kind} of ${JSON.stringify(counts)}`).toBeGreaterThan(cases / 500)
  },
)

searchSeeds(
  'one simulation agrees with the reference implementation',
  [1, 1],
  (seed) => simulatePermissions(seed, 1),
  1,
)

test('a shared message leaves the queue of an offline member while a will enters it', async () => {
  expect(total(await simulatePermissions(217_230_809, 1))).toBeGreaterThan(0)
})
