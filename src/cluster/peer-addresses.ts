import type { Table } from '../store/tables/table.ts'
import type { Membership } from './membership/membership.ts'
import type { Links } from './transport/links.ts'
import type { NodeId } from './transport/peers.ts'

/** The addresses of `--join` are tried first: they may be newer, and two connections to one node at once would end each other. */
const delayTicks = 5

/**
 * The addresses of the other nodes, in the store. A node that starts at a new address is not dialled by the others, and may have no
 * `--join`.
 */
export class PeerAddresses {
  readonly #table: Table<string>
  readonly #links: Links
  readonly #membership: Membership
  #ticks = 0

  constructor(table: Table<string>, links: Links, membership: Membership) {
    this.#table = table
    this.#links = links
    this.#membership = membership
    membership.on({
      discovered: (node, address) => {
        if (table.get(node) !== address) table.set(node, address)
      },
    })
  }

  /** The node has left or was evicted. */
  forget(node: NodeId): void {
    this.#table.delete(node)
  }

  tick(): void {
    if (++this.#ticks !== delayTicks) return
    for (const [node, address] of this.#table)
      if (this.#membership.state(node) === undefined) this.#links.connect(node, address)
  }
}
