import { ChannelKind } from '../../cluster-port/channel.ts'
import type { RecordWriter } from '../../store/records/codec.ts'
import type { RecentKey, RecentKeys, RecentKeysContext } from '../deduplication/recent-keys.ts'
import { NodeCalls, type NodeCallsContext } from '../../cluster-port/node-calls.ts'
import { readToEnd } from '../../cluster-port/transfer/movable.ts'
import { maxOutcomes } from './transaction.ts'

/** Longest time for which a commit waits until the other nodes have stored it. */
const confirmMs = 1000
const catchUpMs = 60_000
const commitsPerCall = 500

/**
 * Copies commits to all nodes, so that they outlive the data of their own node.
 *
 *   call   ( outcome (text) · seconds left (f64) · scope (text) )…
 */
export class SharedCommits {
  readonly #outcomes: RecentKeys
  readonly #calls: NodeCalls

  constructor(context: NodeCallsContext & RecentKeysContext, outcomes: RecentKeys, adopt: (commit: RecentKey) => void) {
    const { store } = context
    this.#outcomes = outcomes
    this.#calls = new NodeCalls(ChannelKind.sharedCommits, context, {
      called: (reader, answer) => {
        const { nowSeconds } = outcomes
        const commits = readToEnd(reader, (): RecentKey => [reader.text(), nowSeconds + reader.f64(), reader.text()])
        for (const commit of commits) if (commit[1] > nowSeconds && !outcomes.includes(commit[0])) adopt(commit)
        store.whenDurable(store.sync(), () => answer(0))
      },
      linked: (node) => this.#catchUp(node),
    })
  }

  /** @param then called when the reachable nodes have stored it, or have not answered in time */
  tell(commit: RecentKey, then = (): void => {}): void {
    this.#calls.tellAll(confirmMs, this.#writer([commit]), then)
  }

  #catchUp(node: string): void {
    const commits = [...this.#outcomes.all()]
      .filter(([outcome]) => !outcome.startsWith('-'))
      .sort((a, b) => a[1] - b[1])
      // More would displace newer outcomes there.
      .slice(-maxOutcomes / 2)
    const send = (part: readonly RecentKey[]): void => {
      if (part.length === 0) return
      this.#calls.call(node, catchUpMs, this.#writer(part), (code) => {
        if (code !== undefined) send(commits.splice(0, commitsPerCall))
      })
    }
    // The last ones go first, because their producers may have missed the answer.
    send(commits.splice(-commitsPerCall))
  }

  #writer(commits: readonly RecentKey[]): (writer: RecordWriter) => void {
    return (writer) => {
      for (const [outcome, expirySeconds, scope] of commits) {
        writer.text(outcome)
        writer.f64(expirySeconds - this.#outcomes.nowSeconds)
        writer.text(scope)
      }
    }
  }
}
