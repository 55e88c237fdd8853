import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { CommandSimulation } from './simulation.ts'

searchSeeds('an accepted command reaches its devices in order, and its states are true', [2, 100], (seed, print) => {
  expect(new CommandSimulation(seed, print).run()).toBeGreaterThan(0)
})

test.each([
  ['the link ends again', 784_771_094],
  ['a third node pulls', 583_172_800],
])('a pushed command does not overtake one that its receiver has missed, if %s', (_, seed) => {
  expect(() => new CommandSimulation(seed).run()).not.toThrow()
})
