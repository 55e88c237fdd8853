import { expect, test } from 'vitest'
import { searchSeeds } from '../support/search.ts'
import { runSeed } from './seeds.ts'

searchSeeds('a broker loses no acknowledged message', [8, 1000], runSeed)

test('a seed gives the same network traffic in each run', () => {
  for (let seed = 0; seed < 25; seed++) expect(runSeed(seed), `seed ${seed}`).toBe(runSeed(seed))
})
