// @run first
import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { bySize } from '../../support/size.ts'
import { runOutageSeed, runSeed } from './seeds.ts'

/** A seed must give the same traffic in each run. The shorter searches repeat only some seeds. */
const repeatsEvery = bySize(7, 1)

searchSeeds('a cluster loses no acknowledged message', [2, 2000], (seed, print) => {
  const hash = runSeed(seed, print)
  if (seed % repeatsEvery === 0) expect(runSeed(seed), 'the traffic of a second run').toBe(hash)
})

searchSeeds('by default, an outage keeps the order and delivers QoS 2 once', [3, 1000], runOutageSeed)

test('that search finds the faults of fresh sessions', { tags: ['slow'] }, () => {
  expect(() => {
    for (let seed = 8; seed < 200; seed++) runOutageSeed(seed, undefined, { absentOwner: 'fresh' })
  }).toThrow(/^(order|exactly once):/)
})

/**
 * This seed reaches the known limit "A subscriber misses a retained update": after a split, a session leaves a node that has not yet
 * received a deletion. If a change of timing makes the seed pass, delete the exception.
 */
const missedDeletionSeed = 924

searchSeeds('subscribers end with the retained messages', [1, 1000], (seed, print) => {
  const run = () => runSeed(seed, print, undefined, { retains: 60, subscribe: 25 })
  if (seed === missedDeletionSeed) expect(run).toThrow('s6 got m86 after the deletion on u')
  else run()
})

test.each([1_347_675_850, 695_824_095])('an evicted node sends a missed retained change at once: seed %i', (seed) => {
  expect(() => runSeed(seed, undefined, undefined, { retains: 60, subscribe: 25 })).not.toThrow()
})

test('a merged session gets the retained message again after an older one that was forwarded later', () => {
  expect(() => runSeed(94_337_874, undefined, undefined, { retains: 60, subscribe: 25 })).not.toThrow()
})

test('a correction does not pass an older message that is held behind a waiting SUBACK', () => {
  expect(() => runSeed(242_329_065, undefined, undefined, { retains: 60, subscribe: 25 })).not.toThrow()
})

test('nothing is kept for a shared subscription that has ended on a node which restarts with its data', () => {
  expect(() => runSeed(1354)).not.toThrow()
})

test('a node that has missed an eviction keeps messages for the lost subscribers only for a while', () => {
  expect(() => runSeed(5, undefined, { move: 8, crash: 2, partition: 2, evict: 4 })).not.toThrow()
})
