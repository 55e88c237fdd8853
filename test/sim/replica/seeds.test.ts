import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { simulate } from './simulation.ts'

searchSeeds('replication of one node loses and repeats nothing', [2, 2], (seed, print) => {
  expect(simulate(seed, ['a'], print)).toBeGreaterThan(0)
})

test('the last commit of a lost broker, first read after an outage, does not stop its replacement', () => {
  expect(simulate(554_649_553, ['a'], undefined)).toBeGreaterThan(0)
})

searchSeeds('replication of three nodes loses and repeats nothing', [1, 2], (seed, print) => {
  expect(simulate(seed, ['a', 'b', 'c'], print)).toBeGreaterThan(0)
})

searchSeeds(
  'replication of three nodes that continue without the database loses and repeats nothing',
  [1, 2],
  (seed, print) => {
    expect(simulate(seed, ['a', 'b', 'c'], print, 'continue')).toBeGreaterThan(0)
  },
)
