import { expect } from 'vitest'
import { searchSeeds } from '../../../support/search.ts'
import { KafkaSimulation } from '../simulation.ts'
import { TransactionWorkload } from './workload.ts'

searchSeeds(
  'Kafka transactions are atomic, and copy exactly once, across failures and drains',
  [1, 10],
  (seed, print) => {
    expect(new KafkaSimulation(TransactionWorkload, seed, print).run()).toBeGreaterThan(0)
  },
)
