import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { RollOutSimulation, updateKinds } from './roll-out-simulation.ts'

for (const kind of updateKinds) {
  const title = `a roll-out keeps its limits, and its results are true: ${kind}`
  searchSeeds(`${title}, one node`, [2, 50], (seed, print) => new RollOutSimulation(seed, 1, kind, print).run())
  // The first seed has faults.
  searchSeeds(`${title}, three nodes`, [1, 50], (seed, print) => new RollOutSimulation(seed, 3, kind, print).run(), 1)
}

test('a leader that returns from a network split does not return a turn that another one has granted', () => {
  expect(() => new RollOutSimulation(13, 3, 'mixed').run()).not.toThrow()
})

test('a message that passes the repeat of a paused command does not fail the device', () => {
  expect(() => new RollOutSimulation(15, 1, 'unidentified').run()).not.toThrow()
})

test('a turn from before a stop is not used after an immediate resume', () => {
  expect(() => new RollOutSimulation(1_831_141_066, 1, 'mixed').run()).not.toThrow()
})

test('a pause just after a turn does not hold back the messages of the device', () => {
  expect(() => new RollOutSimulation(80_639_454, 1, 'good').run()).not.toThrow()
})

test('a restart after a message has passed the repeat of a paused command does not fail the device', () => {
  expect(() => new RollOutSimulation(213_191_239, 1, 'unidentified').run()).not.toThrow()
})

test('a turn that was returned unused does not delay the next device', () => {
  expect(() => new RollOutSimulation(36_853_148, 1, 'unidentified').run()).not.toThrow()
})
