import { expect, test } from 'vitest'
import { balanceClients, isBalanced } from '../../src/cli/commands/cluster/client-balance.ts'

// `test/cluster/client-moves.test.ts` runs the rebalance against simulated nodes.

const distribution = (counts: readonly number[]) => new Map(counts.map((count, at) => [`n${at}`, count]))
const nothing = { moved: 0, returned: 0, missing: 0, cleanSubscribers: 0 }

test.each([
  [[0, 0, 0], true],
  [[1, 0, 0], true],
  [[3, 0, 0], false],
  [[11, 10, 9], true],
  [[11, 11, 8], false],
  [[1100, 1000, 900], true],
  [[1101, 1000, 899], false],
])('isBalanced(%j) is %s', (counts, expected) => {
  expect(isBalanced(distribution(counts))).toBe(expected)
})

test.each([
  ['returning', 'returned', 10],
  ['missing', 'missing', 10],
  ['no-candidates', undefined, 10],
  // Other clients replace those that move.
  ['unsteady', 'moved', 210],
] as const)('a rebalance without an effect ends as %s', async (obstacle, outcome, expectedRequests) => {
  let requested = 0
  const move = (_node: string, count: number) => {
    requested += count
    return Promise.resolve({ ...nothing, ...(outcome && { [outcome]: count }) })
  }
  const report = await balanceClients({ measure: () => Promise.resolve(distribution([100, 0])), move }, 25)
  expect([report.isBalanced, [...report.obstacles], requested]).toEqual([false, [['n0', obstacle]], expectedRequests])
})
