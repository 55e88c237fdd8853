import { expect, onTestFinished, test } from 'vitest'
import { RestoredDestinations } from '../../../src/destinations/restored-destinations.ts'
import { isLostInRestore } from '../../../src/destinations/stream/start.ts'
import { searchSeeds } from '../../support/search.ts'
import { patch, searchFailure } from '../patch.ts'
import { simulateLostCommits, StreamSite } from './lost-commits.ts'

const cluster = ['a', 'b', 'c']

for (const nodes of [['a'], cluster])
  searchSeeds(`lost commits of ${nodes.join(', ')} reuse no offset, and leave small gaps`, [1, 10], (seed, print) => {
    expect(simulateLostCommits(seed, nodes, print)).toBeLessThan(200_000_000)
  })

test('finds an inserted bug: a failover leaves no gap', { tags: ['full'] }, () => {
  const remove = patch(
    RestoredDestinations.prototype,
    'begin',
    (begin) =>
      function* (this: RestoredDestinations, all) {
        if (!this.marker?.replica?.isFailover) yield* begin.call(this, all)
      },
  )
  onTestFinished(remove)
  expect(searchFailure(/is reused/, 20, (seed) => simulateLostCommits(seed, cluster), 2)).toMatch(/is reused/)
})

test.each([
  ['a busy broker', 0, 5000, [2_500_000, 4_000_000]],
  ['a broker that was idle', 300_000, 5000, [2_500_000, 35_000_000]],
  ['a broker that is replaced late', 0, 3_600_000, [1e14, 1e15]],
] as const)('the gap of %s follows from the age of its copy', (_what, idleMs, downMs, [least, most]) => {
  const streams = new StreamSite(['a'], 1)
  const { site, checker } = streams
  streams.deliver(streams.publish(3))
  site.run(idleMs)
  streams.lose('a', false)
  site.run(downMs)
  site.boot('a')
  streams.deliver(streams.publish(3))
  expect(checker.highest).toBeGreaterThan(least)
  expect(checker.highest).toBeLessThan(most)
})

test('an old copy is restored behind the gaps that it lacks', () => {
  const streams = new StreamSite(['a'], 1)
  const { site } = streams
  const dump = new Map(site.database.rows)
  for (const isOld of [true, true, false, true]) {
    streams.lose('a', false)
    if (isOld) site.database.rows = new Map(dump)
    site.run(4000)
    site.boot('a')
    streams.deliver(streams.publish(25))
  }
})

test('an interrupted restore does not make an old copy look recent', () => {
  const streams = new StreamSite(['a'], 1)
  const { site, checker } = streams
  const dump = new Map(site.database.rows)
  streams.lose('a', false)
  site.run(100_000)
  site.boot('a')
  streams.deliver(streams.publish(3))
  const seen = checker.highest
  site.destroy('a')
  site.database.rows = new Map(dump)
  site.restart('a')
  site.until(() => site.database.rows.get('a')!.epoch > dump.get('a')!.epoch)
  site.destroy('a')
  site.boot('a')
  streams.deliver(streams.publish(3))
  expect(checker.highest).toBeGreaterThan(seen)
})

test('a number that could be Unix seconds is an offset in a small gap, and a time in a large one', () => {
  const [offset, wallMs] = [1_000_000_050, 1.8e12]
  const isOffset = [1_003_000_000, 2e14].map((to) => isLostInRestore([[1e9, to]], offset, wallMs))
  expect(isOffset).toEqual([true, false])
})
