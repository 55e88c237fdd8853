import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { DesiredSimulation } from './simulation.ts'

test('a crash does not lose the attribute by which a device has got the newer of two values', async () => {
  expect(await new DesiredSimulation(['a'], 1_111_585_841).run()).toBeGreaterThan(0)
})

for (const nodes of [['a'], ['a', 'b', 'c']])
  searchSeeds(
    `on the nodes ${nodes.join(', ')}, every obedient device converges, and none gets an older value`,
    [3, 100],
    async (seed, print) => {
      expect(await new DesiredSimulation(nodes, seed, print).run()).toBeGreaterThan(0)
    },
  )
