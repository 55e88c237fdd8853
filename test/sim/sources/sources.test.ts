import { expect, test } from 'vitest'
import { SourceSimulation } from './simulation.ts'

// SIM_SEEDS=500 runs more seeds. SIM_SEED=7 runs one, and prints its actions.
const only = process.env.SIM_SEED
const seeds = only === undefined ? [...Array(Number(process.env.SIM_SEEDS ?? 2)).keys()] : [Number(only)]
const print = only === undefined ? undefined : (line: string) => void process.stdout.write(`${line}\n`)

for (const nodes of [['a'], ['a', 'b', 'c']])
  test.each(seeds)(
    `a queue and a stream on ${nodes.join()} keep their guarantees: seed %i`,
    { timeout: 120_000 },
    (seed) => {
      expect(new SourceSimulation(seed, nodes, print).run()).toBeGreaterThan(0)
    },
  )
