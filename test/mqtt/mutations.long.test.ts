import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { SeededRandom } from '../support/random.ts'
import { compare, type Vector } from './compare.ts'
import { smallVectors } from './corpus.ts'
import { TestContext } from './test-connection.ts'
import { mutate } from './mutate.ts'
import { stricter } from './stricter.ts'
import { caseCount, givenSeed } from '../support/size.ts'

// TEST_CASES=3000000 TEST_SEED=1 npx vitest run test/mqtt/mutations.long.test.ts
// A failure prints the seed of the packet. With this seed and TEST_CASES=1, only that packet is tested.

const frames = caseCount(5000, 300_000)
const seed = givenSeed ?? 1
const corpus = smallVectors()

test(`${frames} mutated frames from seed ${seed}: both codecs agree, without exceptions or leaks`, () => {
  const setup = new TestContext()
  const met = new Set<object>()
  let refused = 0
  let heapAtStart = 0
  const { stackTraceLimit } = Error
  // Without stack traces, because creating them takes half of the time.
  Error.stackTraceLimit = 0
  for (let at = 0; at < frames; at++) {
    const { vector, cuts } = mutant(seed + at)
    try {
      const verdict = compare(setup, vector, cuts)
      if (verdict.end === 'stricter') met.add(verdict.rule)
      else if (verdict.end === 'refused') refused++
    } catch {
      Error.stackTraceLimit = stackTraceLimit
      explain(seed + at)
    }
    setup.clauses.length = 0
    // By then, caches have reached their final size.
    if (at === Math.floor(frames / 10)) heapAtStart = heapAfterCollection()
  }
  Error.stackTraceLimit = stackTraceLimit
  expect(heapAfterCollection() - heapAtStart).toBeLessThan(20_000_000)
  if (frames < 150_000) return
  expect(refused).toBeGreaterThan(frames / 20)
  // Mutated packets must reach all known differences.
  const unmet = stricter.filter((rule) => !met.has(rule)).map(({ clause, what }) => `${clause}: ${what}`)
  expect(unmet).toEqual([])
}, 3_600_000)

function mutant(ownSeed: number): { vector: Vector; cuts: number[] } {
  const random = new SeededRandom(ownSeed)
  const vector = mutate(random, corpus)
  const cuts = Array.from({ length: random.below(3) }, () => random.below(vector.bytes.length + 1))
  return { vector, cuts: cuts.sort((a, b) => a - b) }
}

/** Fails with all details of a packet on which the codecs disagree. */
function explain(ownSeed: number): never {
  const { vector, cuts } = mutant(ownSeed)
  let cause: unknown = new Error('alone it passes: it depends on what came before')
  try {
    compare(new TestContext(), vector, cuts)
  } catch (fault) {
    cause = fault
  }
  const hex = Buffer.from(vector.bytes).toString('hex')
  const what = `TEST_SEED=${ownSeed} TEST_CASES=1: ${vector.name}\nversion ${vector.version}, cut at [${cuts.join(' ')}], ${hex}`
  throw new Error(`${what}\n${(cause as Error).message}`, { cause })
}

setFlagsFromString('--expose_gc')
const collect = runInNewContext('gc') as () => void

function heapAfterCollection(): number {
  collect()
  return process.memoryUsage().heapUsed
}
