import { type Channel, ChannelKind, type ChannelMember, type OpenChannel } from './channel.ts'

export const releaseKey = 'release'

/** What this node announces. Raise it in each release whose data the previous release would misread. 0.9.0 announces none. */
const thisRelease = 10

/** The gate for rolling upgrades: a feature that the previous release would misread waits until all nodes run this one. */
export class Releases {
  readonly #channel: Channel
  readonly #upgraded = new Set<string>()

  /** Create it before the cluster is restored. */
  constructor(cluster: { readonly channel: OpenChannel }) {
    this.#channel = cluster.channel(ChannelKind.releases, {
      announced: (node, key, value) => {
        if (key !== releaseKey) return
        if (value >= thisRelease) this.#upgraded.add(node)
        else this.#upgraded.delete(node)
      },
    })
    this.#channel.announce(releaseKey, thisRelease)
  }

  /** The other nodes, reachable or not, that are not known to run this release. Announcements are stored, so they survive a restart. */
  olderNodes(): string[] {
    return this.#channel.members().flatMap(({ node }) => (this.#upgraded.has(node) ? [] : [node]))
  }

  /** The other nodes, reachable or not, that are known to run this release. */
  upgradedNodes(): ChannelMember[] {
    return this.#channel.members().filter(({ node }) => this.#upgraded.has(node))
  }
}
