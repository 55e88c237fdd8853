import { searchSeeds } from '../../support/search.ts'
import { RollOutSimulation, updateKinds } from './roll-out-simulation.ts'

for (const kind of updateKinds) {
  const title = `a roll-out keeps its limits, and its results are true: ${kind}`
  searchSeeds(`${title}, one node`, [2, 50], (seed, print) => new RollOutSimulation(seed, 1, kind, print).run())
  // The first seed has faults.
  searchSeeds(`${title}, three nodes`, [1, 50], (seed, print) => new RollOutSimulation(seed, 3, kind, print).run(), 1)
}
