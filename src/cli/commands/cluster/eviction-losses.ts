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
}

type Eviction = AnswerOf<typeof api.cluster.evict>

/**
 * Each node drops its own queue for an evicted node, when it hears of the eviction. Call this before the eviction.
 * @returns a function that waits until the other nodes have heard of it, and gives what each has dropped
 */
export async function watchLosses(
  client: Pick<AdminClient, 'call'>,
  nodes: ClusterStatus['nodes'],
  evicted: string,
): Promise<() => Promise<NodeLoss[]>> {
  const statusOf = (node: string) => client.call(api.cluster.status, { node }).catch(() => undefined)
  const droppedSince = async (node: string, before: ClusterStatus): Promise<number | undefined> => {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const now = await statusOf(node)
      if (now === undefined) return undefined
      if (!now.nodes.some((one) => one.node === evicted && one.state !== 'evicted')) return now.evicted - before.evicted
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
      others.map(async ({ node, before }) => ({ node, messages: before && (await droppedSince(node, before)) })),
    )
}

/** What an eviction has cost, in lines for the operator. @param self the node that has answered */
export function evictionLines(
  { node, lost, givenUp = [] }: Eviction,
  self: string,
  others: readonly NodeLoss[],
): string[] {
  const counted = [{ node: self, messages: lost.messages }, ...others].flatMap(({ node, messages }) =>
    messages ? [{ node, messages }] : [],
  )
  const total = counted.reduce((sum, { messages }) => sum + messages, 0)
  const places = counted.map(({ node, messages }) => `${countText(messages)} on ${node}`).join(', ')
  const lines = [
    `${node} was evicted; ${plural(total, 'message')} dropped from the queues for it${places && ` (${places})`}`,
  ]
  for (const other of others.filter(({ messages }) => messages === undefined))
    lines.push(`node ${other.node} has not reported what it drops: its alarm "dropped" will tell`)
  const stored = givenUp.filter((item) => item.node === node)
  if (stored.length > 0) lines.push(`given up with its data directory: ${stored.map(({ text }) => text).join(', ')}`)
  if (givenUp.some((item) => item.node !== node))
    lines.push('queues and streams, and other members of shared subscriptions, still get their waiting messages')
  return lines
}
