// A node of 0.6.0 knows neither delayed and hashing exchanges nor further routing keys. This file serves only such nodes.
import type { Channel } from '../../coordination/port/channel.ts'

const olderWireVersion = 5
/** Each later node announces it, so its release is also known while it is down. A node of 0.6.0 ignores it. */
const newerKey = '"newer"'

export class OlderNodes {
  readonly #channel: Channel
  readonly #newer = new Set<string>()

  constructor(channel: Channel) {
    this.#channel = channel
    channel.announce(newerKey, 1)
  }

  announced(node: string, key: string, value: number): void {
    if (key !== newerKey) return
    if (value === 0) this.#newer.delete(node)
    else this.#newer.add(node)
  }

  /** Why the cluster cannot have a feature yet. */
  refusal(feature: string): string | undefined {
    for (const { node, hasFeature } of this.#channel.members()) {
      const version = this.#channel.wireVersion(node)
      if (version === 0 ? hasFeature && !this.#newer.has(node) : version === olderWireVersion)
        return `node ${node} has godwit 0.6.0, which does not know ${feature}: upgrade all nodes first`
    }
    return undefined
  }
}
