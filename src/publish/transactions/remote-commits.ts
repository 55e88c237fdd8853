import { type Channel, ChannelKind } from '../../cluster-port/channel.ts'
import { fingerprint } from '../../platform/fingerprint.ts'
import type { NodeCallsContext } from '../../cluster-port/node-calls.ts'
import type { TransactionRequest } from './requests.ts'
import { keyOf, outcomeSeconds } from './transaction.ts'

/** A producer repeats only a commit whose answer it has missed, which is one of the last. */
const commitsPerNode = 4096

/** The last commits of other nodes, for release 0.3.0, which lacks `SharedCommits`. A frame is: fingerprint of the key (text). */
export class RemoteCommits {
  readonly #context: NodeCallsContext
  readonly #channel: Channel
  /** By node and fingerprint: when the outcome expires. */
  readonly #byNode = new Map<string, Map<string, number>>()

  constructor(context: NodeCallsContext) {
    this.#context = context
    this.#channel = context.cluster.channel(ChannelKind.commits, {
      frame: (from, reader) => {
        if (!this.#byNode.has(from)) this.#forgetExpired()
        const commits = this.#byNode.get(from) ?? new Map<string, number>()
        this.#byNode.set(from, commits.set(reader.text(), context.clock.now() + outcomeSeconds * 1000))
        if (commits.size > commitsPerNode) commits.delete(commits.keys().next().value!)
      },
    })
  }

  /** Tells the other nodes of a commit that is recorded here. */
  tell(request: TransactionRequest): void {
    for (const node of this.#channel.nodes())
      this.#channel.send(node, (writer) => writer.text(fingerprint(keyOf(request))))
  }

  /** A member answers for itself, because a power failure can undo a commit with a lower durability. */
  isByFormerMember(request: TransactionRequest): boolean {
    const { cluster, clock } = this.#context
    return [...this.#byNode].some(
      ([node, commits]) => !cluster.isMember(node) && (commits.get(fingerprint(keyOf(request))) ?? 0) > clock.now(),
    )
  }

  #forgetExpired(): void {
    for (const [node, commits] of this.#byNode)
      if (Math.max(...commits.values()) <= this.#context.clock.now()) this.#byNode.delete(node)
  }
}
