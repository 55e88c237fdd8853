import { setTimeout as wait } from 'node:timers/promises'
import type { ClusterStatus } from '../../../admin/api/cluster.ts'
import { api, type AnswerOf } from '../../../admin/api/index.ts'
import type { AdminClient } from '../../support/admin/client.ts'
import { countText, plural } from '../../support/text.ts'

/** How often a node is asked whether it has heard of the eviction. */
const maxAttempts = 25
const pauseMs = 200

/** The messages that one node has dropped. Undefined: it has not said so. */
export interface NodeLoss {
  readonly node: string
  readonly messages: number | undefined
  /** Those that it has kept for subscribers. */
  readonly kept?: number | undefined
}

type Eviction = AnswerOf<typeof api.cluster.evict>

/**
 * Each node empties its own queue for an evicted node, when it hears of the eviction. Call this before the eviction.
 * @returns a function that waits until the other nodes have heard of it, and gives what each has dropped and kept
 */
export async function watchLosses(
  client: Pick<AdminClient, 'call'>,
  nodes: ClusterStatus['nodes'],
  evicted: string,
): Promise<() => Promise<NodeLoss[]>> {
  const statusOf = (node: string) => client.call(api.cluster.status, { node }).catch(() => undefined)
  const lossSince = async (node: string, before: ClusterStatus): Promise<NodeLoss | undefined> => {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const now = await statusOf(node)
      if (now === undefined) return undefined
      if (!now.nodes.some((one) => one.node === evicted && one.state !== 'evicted'))
        return {
          node,
          messages: now.evicted - before.evicted,
          kept: (now.keptAtEvictions ?? 0) - (before.keptAtEvictions ?? 0),
        }
      await wait(pauseMs)
    }
    return undefined
  }
  const others = await Promise.all(
    nodes
      .filter(({ node, state }) => node !== evicted && (state === 'alive' || state === 'suspect' || state === 'dead'))
      .map(async ({ node, state }) => ({ node, before: state === 'alive' ? await statusOf(node) : undefined })),
  )
  return () =>
    Promise.all(
      others.map(
        async ({ node, before }) => (before && (await lossSince(node, before))) ?? { node, messages: undefined },
      ),
    )
}

/** What an eviction has cost, in lines for the operator. @param self the node that has answered */
export function evictionLines(
  { node, lost, kept, givenUp = [] }: Eviction,
  self: string,
  others: readonly NodeLoss[],
): string[] {
  const all = [{ node: self, messages: lost.messages, kept }, ...others]
  const dropped = totalText(all, 'messages', 'dropped from its forwarding queues')
  const lines = all.some((one) => one.kept)
    ? [
        `${node} was evicted; ${totalText(all, 'kept', 'kept for its subscribers')}, and ${dropped}`,
        'a client receives its kept messages if it has already resubscribed, or does so within 48 hours',
        'the rest, and QoS 2 messages that a client may already have received, become dead letters: ' +
          'list them with godwit dlq ls, and send them with godwit dlq replay --to-client',
      ]
    : [`${node} was evicted; ${dropped}`]
  for (const other of others.filter(({ messages }) => messages === undefined))
    lines.push(`node ${other.node} has not reported how many messages it dropped: check its "dropped" alarm`)
  const stored = givenUp.filter((item) => item.node === node)
  if (stored.length > 0) lines.push(`given up with its data directory: ${stored.map(({ text }) => text).join(', ')}`)
  if (givenUp.some((item) => item.node !== node))
    lines.push('queues and streams, and other members of shared subscriptions, still receive their waiting messages')
  return lines
}

/** For example "3 messages kept (1 on a, 2 on b)". */
function totalText(losses: readonly NodeLoss[], field: 'messages' | 'kept', outcome: string): string {
  const counted = losses.flatMap(({ node, [field]: count }) => (count ? [{ node, count }] : []))
  const total = counted.reduce((sum, { count }) => sum + count, 0)
  const places = counted.map(({ node, count }) => `${countText(count)} on ${node}`).join(', ')
  return `${plural(total, 'message')} ${outcome}${places && ` (${places})`}`
}
