import { expect, test } from 'vitest'
import { simulate } from './simulation.ts'

// SIM_SEEDS=500 runs more seeds, from SIM_FROM on. SIM_SEED=7 runs one, and prints its events.
const only = process.env.SIM_SEED
const [first, length] = [Number(process.env.SIM_FROM ?? 0), Number(process.env.SIM_SEEDS ?? 2)]
const seeds = only === undefined ? Array.from({ length }, (_, at) => first + at) : [Number(only)]
const print = only === undefined ? undefined : (line: string) => void process.stdout.write(`${line}\n`)

for (const nodes of [['a'], ['a', 'b', 'c']])
  test.each(seeds)(`replication of ${nodes.join()} loses and repeats nothing: seed %i`, (seed) => {
    expect(simulate(seed, nodes, print)).toBeGreaterThan(0)
  })
