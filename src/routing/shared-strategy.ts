import { clientOfEvent } from '../base/message/event-topic.ts'
import type { Message } from '../base/message/message.ts'
import { hashOf, mix } from '../base/util/hash.ts'

export const sharedStrategies = ['balanced', 'hash-client', 'hash-topic'] as const

/** How a shared subscription selects the member for a message. */
export type SharedStrategy = (typeof sharedStrategies)[number]

export interface SharedSettings {
  readonly strategy: SharedStrategy
  /** Exceptions, by group name. */
  readonly groups: ReadonlyMap<string, SharedStrategy>
}

export const defaultSharedSettings: SharedSettings = { strategy: 'balanced', groups: new Map() }

/** The GROUP of `$share/GROUP/FILTER`. */
export function groupNameOf(name: string): string {
  return name.slice('$share/'.length, name.indexOf('/', '$share/'.length))
}

// The hash strategies use rendezvous hashing: a key belongs to the member with the highest score, so a member that joins or leaves
// changes only its own keys. All nodes must compute the same scores, so these functions must never change.

/** The key of a message. An event uses the client that it is about, and any other message without a client its topic. */
export function keyOf(strategy: SharedStrategy, { origin, topic }: Message): number {
  if (strategy === 'hash-client' && origin.client !== '') return hashOf(origin.client) | 0
  return hashOf(clientOfEvent(topic.name) ?? topic.name) | 0
}

/** Identifies a member on any node, and across reconnects. */
export function memberIdOf(sessionKey: string): number {
  return mix(hashOf(sessionKey)) | 0
}

/** From 0 to below `availableRank`. */
export function scoreOf(key: number, memberId: number): number {
  return mix(key ^ memberId) >>> 2
}

/** A rank is a score, plus this if the message can be sent or queued. So an unavailable member is the last resort. */
export const availableRank = 0x4000_0000
/** The rank of no member. */
export const noRank = -1
