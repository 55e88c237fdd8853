import type { Channel } from '../../cluster-port/channel.ts'
import { shortKey } from '../../platform/fingerprint.ts'
import { rankedNodes } from '../../util/hash.ts'

/**
 * Selects the coordinator of a group. Nodes announce the groups for which they have members, and keep them when a node returns or is
 * added: a member that joins again before its first commit can skip records. Between equal nodes, a hash of the group decides.
 */
export class GroupPlacement {
  /** `NODE KEY` for each announcement. */
  readonly #claims = new Set<string>()

  /** @param nodes the reachable ones */
  nodeOf(nodes: readonly string[], key: string): string | undefined {
    const short = shortKey(key)
    const claimants = nodes.filter((node) => this.#claims.has(`${node} ${short}`))
    return claimants.length === 1 ? claimants[0] : rankedNodes(claimants.length > 0 ? claimants : nodes, key)[0]
  }

  announce(channel: Channel, key: string, hasMembers: boolean): void {
    channel.announce(shortKey(key), Number(hasMembers))
    this.announced(channel.self, shortKey(key), Number(hasMembers))
  }

  readonly announced = (node: string, key: string, value: number): void => {
    if (value === 0) this.#claims.delete(`${node} ${key}`)
    else this.#claims.add(`${node} ${key}`)
  }
}
