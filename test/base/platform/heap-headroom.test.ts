import { expect, test } from 'vitest'
import { headroomPercent } from '../../../src/base/platform/process/process.ts'
import { MiB } from '../../../src/base/util/units.ts'

test.each([
  [32, 0, false, 100],
  [32, 128, false, 100],
  [32, 512, false, 100],
  [32, 1024, false, 200],
  [32, 16_384, false, 300],
  [32, 16_384, true, 100],
  [100, 512, false, 0],
  [150, 16_384, false, 100],
  [400, 16_384, false, 40],
  [1000, 16_384, false, 25],
  [400, 2048, false, 0],
  [400, 16_384, true, 40],
  [400, 2048, true, 20],
])(
  'a heap of %i MiB, with a limit of %i MiB and a stand-in: %s, gets %i percent',
  (heap, limit, hasStandIn, percent) => {
    expect(headroomPercent(heap * MiB, limit * MiB, hasStandIn)).toBe(percent)
  },
)
