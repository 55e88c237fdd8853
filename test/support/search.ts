import { appendFileSync } from 'node:fs'
import { test } from 'vitest'
import { type BySize, caseCount, givenCases, givenSeed } from './size.ts'

/** Runs one seed, and throws if it fails. `print` is defined when the seed is replayed. */
type SeedRun = (seed: number, print?: (line: string) => void) => unknown

/** Set by scripts/soak.mjs: how long the searches of this file run together, and the file that receives its results. */
const soak = JSON.parse(process.env.TEST_SOAK ?? 'null') as { readonly ms: number; readonly results: string } | null

const isReplay = givenSeed !== undefined && givenCases === undefined && soak === null
const print = isReplay ? (line: string) => void process.stdout.write(`${line.slice(0, 300)}\n`) : undefined
const mostTests = 50
/** In a soak, a process runs only one file. */
let soakSearches = 0

/**
 * Declares tests that run a simulation with consecutive seeds. `npm run soak` finds the calls of this function.
 * @param counts the number of seeds
 */
export function searchSeeds(title: string, counts: BySize<number>, run: SeedRun, firstSeed = 0): void {
  const first = givenSeed ?? firstSeed
  if (soak !== null) {
    const { ms, results } = soak
    soakSearches++
    return test(`${title}: soak`, { timeout: 0 }, async ({ task }) => {
      const endMs = performance.now() + ms / soakSearches
      const record = (result: object) =>
        appendFileSync(results, `${JSON.stringify({ file: task.file.name, ...result })}\n`)
      for (let seed = first; seed === first || performance.now() < endMs; seed++) {
        // A seed that ends the process or never returns has only the first record.
        record({ title, seed })
        const startMs = performance.now()
        const failure = await failureOf(run, seed)
        record({ title, seed, tookMs: performance.now() - startMs, failure: failure?.message })
      }
    })
  }
  const count = isReplay ? 1 : caseCount(...counts)
  const perTest = Math.ceil(count / mostTests)
  for (let from = first; from < first + count; from += perTest) {
    const last = Math.min(from + perTest, first + count) - 1
    const seeds = from === last ? `seed ${from}` : `seeds ${from} to ${last}`
    test(`${title}: ${seeds}`, { timeout: 300_000 + perTest * 1000 }, async ({ task }) => {
      for (let seed = from; seed <= last; seed++) {
        const cause = await failureOf(run, seed)
        if (cause) throw new Error(`${cause.message}\n  TEST_SEED=${seed} npx vitest run ${task.file.name}`, { cause })
      }
    })
  }
}

async function failureOf(run: SeedRun, seed: number): Promise<Error | undefined> {
  try {
    await run(seed, print)
    return undefined
  } catch (fault) {
    return fault instanceof Error ? fault : new Error(String(fault))
  }
}
