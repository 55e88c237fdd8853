import { setNested } from '../../base/util/nested-map.ts'
import { type Channel, ChannelKind, type OpenChannel } from '../../coordination/port/channel.ts'
import { outputOfAddress } from '../address.ts'
import type { Destination } from '../destination.ts'

/** What a node announces under the name of an output. */
export const OutputClaim = {
  none: 0,
  configured: 1,
  /** The node also has a retired part of the buffer with messages that are not sent. Those are sent first. */
  finishing: 2,
} as const

/** Which nodes have which outputs in their configuration. */
export class OutputNodes {
  /** Another node is about to send a former source of this output. */
  onFinishing = (_name: string): void => {}
  /** The outputs for which other nodes may not know yet that this one is finishing. */
  readonly unconfirmed = new Set<string>()
  readonly #channel: Channel
  /** By output and node, including this node. */
  readonly #claims = new Map<string, Map<string, number>>()

  constructor(
    open: OpenChannel,
    readonly changed: (anyNodeHasOutput: boolean) => void,
  ) {
    this.#channel = open(ChannelKind.outputs, {
      announced: (node, name, claim) => {
        this.#set(node, name, claim)
        if (this.finisherOf(name) === node) this.onFinishing(name)
      },
    })
  }

  announce(name: string, claim: number): void {
    const { self } = this.#channel
    if (claim === (this.#claims.get(name)?.get(self) ?? OutputClaim.none)) return
    this.#channel.announce(name, claim)
    this.#set(self, name, claim)
    if (claim !== OutputClaim.finishing) return
    this.unconfirmed.add(name)
    this.#channel.whenKnown(() => this.unconfirmed.delete(name))
  }

  /** The nodes that have the output, reachable or not. */
  nodesOf(name: string): string[] {
    return [...(this.#claims.get(name)?.keys() ?? [])]
  }

  /** The reachable node whose retired part is sent now. */
  finisherOf(name: string): string | undefined {
    const claims = this.#claims.get(name)
    return this.reachable(this.nodesOf(name).filter((node) => claims!.get(node) === OutputClaim.finishing)).sort()[0]
  }

  /** The reachable nodes among these. */
  reachable(nodes: readonly string[]): string[] {
    const { self } = this.#channel
    return nodes.filter((node) => node === self || this.#channel.nodes().includes(node))
  }

  /** Whether the outputs of a buffer or stream can continue on a node. One that no node has any more fits each reachable node. */
  fits({ address, outputs }: Destination, node: string): boolean {
    const own = outputOfAddress(address)
    return (own === undefined ? outputs.names : [own]).every((name) =>
      this.#claims.has(name) ? this.#claims.get(name)!.has(node) : this.reachable([node]).length > 0,
    )
  }

  #set(node: string, name: string, claim: number): void {
    setNested(this.#claims, name, node, claim || undefined)
    this.changed(this.#claims.size > 0)
  }
}
