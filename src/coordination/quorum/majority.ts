// A majority is more than half of the `Voters`. Exactly half, such as one of two nodes, is enough only if a further fact rules out
// that the other half does the same work:
//
//   work                        half of the voters is enough if
//   admitting a voter           never, because that half would become a majority while the other one goes on
//   creating a destination      it has the voter with the first name
//   a turn in a roll-out        it has the voter with the first name
//   Kafka offsets               it has the node of the partition. Only voters with a Kafka listener count, because they have the copies
//   running outputs             never, because the operator may evict either half. But a voter whose process has ended is left out

/** Which part of the voters has answered. */
export type Reach = 'majority' | 'half' | 'minority'

export function reachOf(answered: number, voters: number): Reach {
  if (2 * answered === voters) return 'half'
  return 2 * answered > voters ? 'majority' : 'minority'
}

/** The last time at which a majority has agreed. Infinity without voters. @param agreedMs when each voter has last agreed */
export function majoritySinceMs(agreedMs: readonly number[]): number {
  const newest = agreedMs.toSorted((a, b) => b - a || 0)
  return newest.find((_, at) => reachOf(at + 1, newest.length) === 'majority') ?? Infinity
}
