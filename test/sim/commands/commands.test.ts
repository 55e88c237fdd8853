import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { CommandSimulation } from './simulation.ts'

searchSeeds('an accepted command reaches its devices in order, and its states are true', [2, 100], (seed, print) => {
  expect(new CommandSimulation(seed, print).run()).toBeGreaterThan(0)
})

test('commands stay in order if a link ends while a node fetches those that it has missed', () => {
  expect(() => new CommandSimulation(784_771_094).run()).not.toThrow()
})
