import { expect } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { DesiredSimulation } from './simulation.ts'

for (const nodes of [['a'], ['a', 'b', 'c']])
  searchSeeds(
    `on the nodes ${nodes.join(', ')}, every obedient device converges, and none gets an older value`,
    [3, 100],
    async (seed, print) => {
      expect(await new DesiredSimulation(nodes, seed, print).run()).toBeGreaterThan(0)
    },
  )
