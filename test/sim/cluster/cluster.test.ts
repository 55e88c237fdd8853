import { expect, test } from 'vitest'
import { runSeed, shapes } from './seeds.ts'

// SIM_SEEDS, SIM_FROM: the number of seeds, and the first one. SIM_SEED: runs only this seed and prints all traffic.
// SIM_SHAPE: the kind of fault, as an index into `shapes`; default: the seed selects it.
const seeds = Number(process.env.SIM_SEEDS ?? (process.env.SEARCH === '1' ? 2000 : 100))
const first = Number(process.env.SIM_FROM ?? 0)
const { SIM_SEED: only, SIM_SHAPE: shape } = process.env

function run(seed: number, print?: (line: string) => void): number {
  try {
    return runSeed(seed, print, shape === undefined ? undefined : shapes[Number(shape)])
  } catch (fault) {
    const how = `${shape === undefined ? '' : `SIM_SHAPE=${shape} `}SIM_SEED=${seed}`
    const replay = `${how} npx vitest run test/sim/cluster/cluster.test.ts`
    throw new Error(`seed ${seed}: ${fault instanceof Error ? fault.message : String(fault)}\n  ${replay}`, {
      cause: fault,
    })
  }
}

if (only !== undefined)
  test(`seed ${only}`, () => {
    run(Number(only), (line) => void process.stdout.write(`${line.slice(0, 300)}\n`))
  })
else
  test(`${seeds} cluster simulations: no acknowledged message is lost`, { timeout: 600_000 + seeds * 1000 }, () => {
    for (let seed = first; seed < first + seeds; seed++) {
      const hash = run(seed)
      // A seed must give the same traffic in each run. The short search repeats only some.
      if (seeds > 100 || seed % 7 === 0) expect(run(seed), `seed ${seed}`).toBe(hash)
    }
  })
