import { expect, test } from 'vitest'
import { simulate } from './simulation.ts'

// SIM_SEEDS=500 runs more seeds. SIM_SEED=7 runs one, and prints its events.
const only = process.env.SIM_SEED
const seeds = only === undefined ? [...Array(Number(process.env.SIM_SEEDS ?? 2)).keys()] : [Number(only)]
const print = only === undefined ? undefined : (line: string) => void process.stdout.write(`${line}\n`)

for (const nodes of [['a'], ['a', 'b', 'c']])
  test.each(seeds)(`replication of ${nodes.join()} loses and repeats nothing: seed %i`, (seed) => {
    expect(simulate(seed, nodes, print)).toBeGreaterThan(0)
  })
