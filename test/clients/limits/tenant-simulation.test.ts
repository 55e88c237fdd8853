// @run slow
import { expect, test } from 'vitest'
import { simulateTenants } from './tenant-simulation.ts'
import { searchSeeds } from '../../support/search.ts'
import { caseCount, givenSeed } from '../../support/size.ts'

const simulations = caseCount(3, 30)

test(
  `a tenant's client gets the same packets as on a broker of its own: ${simulations} simulations`,
  { tags: ['slow'], timeout: 300_000 },
  async () => {
    expect(await simulateTenants(givenSeed ?? 1, simulations)).toBeGreaterThan(simulations * 100)
  },
)

searchSeeds('tenants are separate in one simulation', [1, 1], (seed) => simulateTenants(seed, 1), 1)
