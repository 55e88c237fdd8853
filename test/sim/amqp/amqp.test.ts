import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { simulateCluster, simulateCrashes, simulateFailovers } from './simulation.ts'

for (const [faults, simulate] of [
  ['crashes of one node', simulateCrashes],
  ['crashes, partitions and drains', simulateCluster],
  ['failovers', simulateFailovers],
] as const)
  searchSeeds(`AMQP clients lose no confirmed message in ${faults}`, [1, 10], (seed, print) => {
    expect(simulate(seed, print)).toBeGreaterThan(0)
  })

test('a drain to a node whose clock is slightly ahead ends no delay early', () => {
  expect(simulateCluster(1_152_723_521, undefined)).toBeGreaterThan(0)
})
