import { type Channel, ChannelKind, type ChannelMember, type OpenChannel } from '../port/channel.ts'
import type { Store } from '../../store/port.ts'
import { numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import { reachOf } from './majority.ts'

/** The key of the row, and of the announcement, which say that a node votes. */
export const voterKey = 'voter'

/**
 * The nodes that count for a majority. A node votes once a majority has admitted it, so nodes that join the smaller side of a
 * partition do not make it a majority. Nodes whose table is not known always count.
 */
export class Voters {
  readonly #channel: Channel
  readonly #rows: Table<number>
  readonly #others = new Set<string>()

  constructor(cluster: { readonly channel: OpenChannel }, store: Pick<Store, 'table'>) {
    // `StreamVotes` opens the same channel later, and holds the vote that admits a node.
    this.#channel = cluster.channel(ChannelKind.creation, {
      announced: (node, key, value) => {
        if (key !== voterKey) return
        if (value === 0) this.#others.delete(node)
        else this.#others.add(node)
      },
    })
    this.#rows = store.table('stream-voter', numberCodec)
  }

  get isAdmitted(): boolean {
    return this.#rows.get(voterKey) === 1
  }

  /** Call it before the first link. A store that has other nodes and no row is from before format 7. */
  restore(): void {
    if (!this.#rows.has(voterKey)) this.#rows.set(voterKey, this.#channel.members().length > 0 ? 1 : 0)
    if (this.isAdmitted) this.#channel.announce(voterKey, 1)
  }

  admit(): void {
    this.#rows.set(voterKey, 1)
    this.#channel.announce(voterKey, 1)
  }

  /** The voters, which may include this node. Until the first one is admitted, all nodes count. @param takesPart selects nodes */
  all(takesPart = (_node: string): boolean => true): ChannelMember[] {
    const nodes = this.#nodes().filter(({ node }) => takesPart(node))
    const voters = nodes.filter((member) => this.#votes(member))
    return voters.length > 0 ? voters : nodes
  }

  /** Why these nodes are not enough for the work; undefined: they are. */
  whyNoMajority(reached: readonly string[], work: 'creation' | 'admission'): string | undefined {
    const voters = this.#nodes()
      .flatMap((member) => (this.#votes(member) ? [member.node] : []))
      .sort()
    if (voters.length === 0) return this.#whyNoFounders(reached)
    const missing = voters.filter((node) => !reached.includes(node))
    const reach = reachOf(voters.length - missing.length, voters.length)
    // A node that was not a voter when it was last reached may have become one on the other side.
    const isTie = reach === 'half' && this.#nodes().every(({ node }) => voters.includes(node) || reached.includes(node))
    if (reach === 'majority' || (isTie && work === 'creation' && missing[0] !== voters[0])) return undefined
    return `it needs a majority of the nodes, and these are unreachable: ${missing.join(', ')}`
  }

  /** In a new cluster, each address of `join` that has not answered may be a further node. */
  #whyNoFounders(reached: readonly string[]): string | undefined {
    const channel = this.#channel
    const size = Math.max(channel.members().length + 1, reached.length + channel.unansweredSeeds())
    if (reachOf(reached.length, size) === 'majority') return undefined
    return `it needs a majority of the nodes, and ${size - reached.length} of ${size} have not responded (see cluster.join)`
  }

  #nodes(): ChannelMember[] {
    return [{ node: this.#channel.self, isReachable: true, hasFeature: true }, ...this.#channel.members()]
  }

  #votes({ node, hasFeature }: ChannelMember): boolean {
    return node === this.#channel.self ? this.isAdmitted : !hasFeature || this.#others.has(node)
  }
}
