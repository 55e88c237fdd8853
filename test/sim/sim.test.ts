import { expect, test } from 'vitest'
import { searchSeeds } from '../support/search.ts'
import { runSeed } from './seeds.ts'
import { bySize } from '../support/size.ts'

searchSeeds('a broker loses no acknowledged message', [8, 1000], runSeed)

test('a message that is rejected at the limit for retained messages reaches nobody', () => {
  const lines: string[] = []
  runSeed(1_503_057_871, (line) => lines.push(line))
  expect(lines.join('\n')).toContain('the limit for retained messages is reached')
})

test('a seed gives the same network traffic in each run', () => {
  for (let seed = 0; seed < bySize(4, 25); seed++) expect(runSeed(seed), `seed ${seed}`).toBe(runSeed(seed))
})
