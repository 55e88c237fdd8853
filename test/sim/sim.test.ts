import { expect, test } from 'vitest'
import { runSeed } from './seeds.ts'

const seeds = Number(process.env.SIM_SEEDS ?? process.env.BROKER_SEEDS ?? 1000)
const only = process.env.SIM_SEED

// A failure prints the command that repeats its seed. `SIM_SEED=… npx vitest run test/sim/sim.test.ts` prints all
// network traffic.
function run(seed: number, print?: (line: string) => void): number {
  try {
    return runSeed(seed, print)
  } catch (fault) {
    const replay = `SIM_SEED=${seed} npx vitest run test/sim/sim.test.ts`
    throw new Error(`seed ${seed}: ${fault instanceof Error ? fault.message : String(fault)}\n  ${replay}`, {
      cause: fault,
    })
  }
}

if (only !== undefined)
  test(`seed ${only}`, () => {
    run(Number(only), (line) => void process.stdout.write(`${line.slice(0, 300)}\n`))
  })
else {
  test(`${seeds} simulations of a broker: no acknowledged message is lost`, { timeout: 600_000 + seeds * 200 }, () => {
    for (let seed = 0; seed < seeds; seed++) run(seed)
  })

  test('a seed gives the same network traffic in each run', () => {
    for (let seed = 0; seed < 25; seed++) expect(run(seed), `seed ${seed}`).toBe(run(seed))
  })
}
