export interface PartitionMove {
  readonly address: string
  readonly from: string
  readonly to: string
}

/**
 * The fewest moves after which the nodes differ by at most one partition.
 * @param held the addresses of each node's partitions. All nodes must list them in the same order to get the same plan
 */
export function balancingMoves(
  held: readonly (readonly [node: string, addresses: readonly string[]])[],
): PartitionMove[] {
  const nodes = held.map(([node, addresses]) => ({ node, addresses: [...addresses] }))
  const moves: PartitionMove[] = []
  while (nodes.length > 1) {
    const most = nodes.reduce((a, b) => (b.addresses.length > a.addresses.length ? b : a))
    const least = nodes.reduce((a, b) => (b.addresses.length < a.addresses.length ? b : a))
    if (most.addresses.length - least.addresses.length <= 1) break
    const address = most.addresses.pop()!
    least.addresses.push(address)
    moves.push({ address, from: most.node, to: least.node })
  }
  return moves
}
