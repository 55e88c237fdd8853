// A node that runs without its replica, or with another one, leaves a copy that still looks current. So each process announces which
// branch of a copy it writes, and the other nodes store that.

import { ChannelKind } from '../../coordination/port/channel.ts'
import type { Copy } from '../../store/replica/database.ts'
import { fnv } from '../../base/util/hash.ts'
import { channelKey } from '../gossip/keys.ts'
import type { KnownNodes } from '../known-nodes.ts'

export const branchKey = channelKey(ChannelKind.replicas, '')
/** 1: `StoreReplica.allowsEarlyClaim`. */
export const earlyClaimKey = channelKey(ChannelKind.replicas, 'early-claim')

/** @param branch `StoreReplica.branch`; undefined: the node has no replica */
export function branchValue(branch: string | undefined): number {
  return branch === undefined ? 1 : 2 + (fnv(branch) >>> 1)
}

/** Whether the last known process of the node has not written to this copy. False if that has announced nothing. */
export function lacksLastBranch({ node, holder, history = [] }: Copy, nodes: KnownNodes): boolean {
  const announced = announcedBy(node, nodes)
  return announced !== 0 && ![holder, ...history.map(({ id }) => id)].map(branchValue).includes(announced)
}

/** Whether no other process has claimed the copy after the last known one of the node. */
export function isOfLastProcess({ node, holder }: Copy, nodes: KnownNodes): boolean {
  return announcedBy(node, nodes) === branchValue(holder)
}

/** Whether the last known process of the node has allowed it. */
export function allowsEarlyClaim(node: string, nodes: KnownNodes): boolean {
  return announcedBy(node, nodes, earlyClaimKey) === 1
}

/** The `branchValue` of the last known process of the node, or its value of another key. 0: it has announced none. */
export function announcedBy(node: string, nodes: KnownNodes, key = branchKey): number {
  return new Map(nodes.valuesOf(key)).get(node) ?? 0
}
