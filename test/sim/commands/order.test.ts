import { expect } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { OrderSimulation } from './order-simulation.ts'

for (const [nodes, where] of [
  [1, 'one node'],
  [3, 'three nodes'],
] as const)
  searchSeeds(
    `a device gets commands and messages in their order: ${where}`,
    [nodes === 1 ? 2 : 1, 50],
    (seed, print) => {
      expect(new OrderSimulation(seed, nodes, print).run()).toBeGreaterThan(0)
    },
  )
