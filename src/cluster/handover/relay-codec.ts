import type { RelayTarget } from './relay-target.ts'

// On disk and in gossip tables, a `RelayTarget` is one number: its epoch, which is even, or the odd number below for a merged session.

export function encodeTarget({ epoch, isMerged }: RelayTarget): number {
  return isMerged ? epoch - 1 : epoch
}

export function decodeTarget(code: number): RelayTarget {
  const isMerged = code % 2 === 1
  return { epoch: isMerged ? code + 1 : code, isMerged }
}

/** The value of a relay's key in a gossip table, where 0 removes the key. */
export function relayValueOf(target: RelayTarget): number {
  return 1 + encodeTarget(target)
}

/** Undefined: the node does not relay. */
export function targetOfRelayValue(value: number): RelayTarget | undefined {
  return value > 0 ? decodeTarget(value - 1) : undefined
}
