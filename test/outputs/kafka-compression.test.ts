import { expect, test } from 'vitest'
import { compressors } from '../../src/outputs/kafka/batches.ts'
import { BoundedInput, Budget } from '../../src/protocols/kafka/records/bounded.ts'
import { Compression, decompressRecords } from '../../src/protocols/kafka/records/compression.ts'
import { SimulationRandom } from '../sim/random.ts'
import { caseCount } from '../support/size.ts'

const seeds = Array.from({ length: caseCount(3, 200) }, (_, seed) => seed)
const names = ['gzip', 'snappy', 'lz4'] as const
/** The lengths at which an encoding changes. */
const lengths = [1, 4, 12, 13, 14, 15, 18, 19, 60, 61, 64, 65, 269, 270, 274, 65_535, 65_536, 65_537]

test.each(seeds)('the Kafka listener reads what an output compresses, with the seed %i', (seed) => {
  const random = new SimulationRandom(seed)
  for (let round = 0; round < 20; round++) {
    const parts = Array.from({ length: 1 + random.below(5) }, () => {
      const length = random.pick(lengths)
      return Buffer.alloc(length, random.bytes(random.pick([1, 7, 300, length])))
    })
    const input = Buffer.concat(parts)
    for (const name of names) {
      const compressed = new BoundedInput(compressors[name](input))
      expect(decompressRecords(Compression[name], compressed, new Budget(input.length)).equals(input), name).toBe(true)
    }
  }
})

test.each(names)('%s shrinks telemetry to less than a quarter', (name) => {
  const readings = Array.from({ length: 3000 }, (_, n) => ({ sensor: `plant/${n % 50}`, celsius: (n * n) % 97 }))
  const input = Buffer.from(JSON.stringify(readings))
  expect(compressors[name](input).length).toBeLessThan(input.length / 4)
})
