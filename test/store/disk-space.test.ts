// @run slow
import { expect, test } from 'vitest'
import { sizesOf } from '../../src/store/disk-options.ts'
import { SimulationRandom } from '../sim/random.ts'
import { SimDisk } from '../sim/disk.ts'
import { StoreSimulation } from './model.ts'
import { bySize } from '../support/size.ts'

const capacity = 900_000
const sizes = { segmentBytes: 1_000_000, checkpointBytes: 1_000_000, cacheBytes: 4096, reserveBytes: 200_000 }

/** Creates a store whose disk is full of messages for its first session, in one segment. */
function full(): StoreSimulation {
  const simulation = new StoreSimulation(3, sizes)
  simulation.disk.capacity = capacity
  for (const id of ['reader', 'away']) simulation.begin(id)
  const [reader, away] = simulation.state.sessions.values()
  simulation.put(away!)
  while (!simulation.store.full) {
    for (let count = 0; count < 100; count++) simulation.put(reader!)
    simulation.run(1001)
  }
  expect(simulation.store.stats.segments).toBe(1)
  return simulation
}

for (const [left, kept] of [
  ['nothing', 0],
  ['a message for somebody else', 1],
] as const)
  for (const restarts of [false, true])
    test(
      `a disk that was full of one segment has room when ${left} is left${restarts ? ', after a restart' : ''}`,
      { tags: ['slow'] },
      async () => {
        const simulation = full()
        const [reader, away] = simulation.state.sessions.values()
        while (reader!.queue.entries.size > 0) simulation.settleLast(reader!)
        if (kept === 0) simulation.settleLast(away!)
        if (restarts) {
          await simulation.close()
          simulation.disk.capacity = capacity
          simulation.open()
        }
        simulation.run(10_000)
        expect(simulation.store.full).toBe(false)
        expect(simulation.disk.freeBytes()).toBeGreaterThan(capacity - 10_000)
        simulation.crash('crash')
        expect(simulation.recovered.sessions.map(({ queue }) => queue.next - queue.head)).toEqual([0, kept])
      },
    )

test('waiting records count as used space, so a burst does not use up the reserve', () => {
  const simulation = new StoreSimulation(3, sizes)
  simulation.disk.capacity = 2_000_000
  simulation.begin('reader')
  const [reader] = simulation.state.sessions.values()
  simulation.run(1001)
  const free: number[] = []
  simulation.store.onProgress(() => {
    if (simulation.store.full) free.push(simulation.disk.freeBytes())
  })
  while (simulation.store.next < 1_900_000) simulation.put(reader!)
  simulation.run(1)
  expect(free[0]).toBeGreaterThan(1_900_000)
})

const mebibyte = 2 ** 20
test.each([
  [4, 1, 1],
  [24, 1.5, 3],
  [96, 6, 12],
  [512, 32, 32],
  [2048, 64, 32],
  [Infinity, 64, 32],
])('on a volume of %d MiB segments have %d MiB and %d MiB stay free', (volume, segment, reserve) => {
  const disk = Object.assign(new SimDisk(new SimulationRandom(1), () => {}), { volumeBytes: () => volume * mebibyte })
  const { segmentBytes, reserveBytes } = sizesOf({ disk })
  expect([segmentBytes / mebibyte, reserveBytes / mebibyte]).toEqual([segment, reserve])
  expect(sizesOf({ disk, segmentBytes: 5, reserveBytes: 7 })).toMatchObject({ segmentBytes: 5, reserveBytes: 7 })
})

test('checkpoints and rewrites of the index that find no room lose nothing', { tags: ['slow'] }, () => {
  for (let seed = 0; seed < bySize(3, 15); seed++) {
    const simulation = new StoreSimulation(seed, {
      segmentBytes: 4096,
      checkpointBytes: 4096,
      cacheBytes: 4096,
      reserveBytes: 20_000,
    })
    for (let round = 0; round < 12; round++) {
      const { disk, random } = simulation
      disk.capacity = 0
      disk.capacity = random.below(20_000) - disk.freeBytes()
      for (let step = 0; step < 20; step++) {
        simulation.act()
        simulation.run(random.pick([0, 1, 2000]))
      }
      disk.capacity = Infinity
      simulation.run(1100)
      if (random.chance(0.3)) simulation.crash('crash')
    }
    simulation.crash('crash')
    expect(simulation.store.losses).toEqual([])
  }
})
