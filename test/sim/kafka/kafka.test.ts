import { expect } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { KafkaSimulation } from './simulation.ts'
import { Workload } from './workload.ts'

searchSeeds(
  'Kafka clients keep their records, order and offsets across failures and drains',
  [1, 10],
  (seed, print) => {
    expect(new KafkaSimulation(Workload, seed, print).run()).toBeGreaterThan(0)
  },
)
