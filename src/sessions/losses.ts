// The dashboard uses this file too, so it imports nothing.

/** The losses of a session that become dead letters. The others concern QoS 0, are intended (a purge), or have no readable message. */
export const keptLosses = [
  'queue-full',
  'expired',
  'too-large',
  'refused-by-client',
  'session-ended',
  'not-allowed',
] as const satisfies readonly MessageLoss[]

/** Why a copy of a message did not reach a subscriber. */
export const losses = [
  'offline',
  'congested',
  'queue-full',
  'expired',
  'too-large',
  'refused-by-client',
  'session-ended',
  'purged',
  'damaged',
  'not-allowed',
  'too-many-attempts',
  'output-rejected',
  'dead-letters-full',
] as const
export type MessageLoss = (typeof losses)[number]

export type LossCounts = Record<MessageLoss, number>

export function lossCounts(): LossCounts {
  return Object.fromEntries(losses.map((loss) => [loss, 0])) as LossCounts
}

export function totalOf(counts: LossCounts): number {
  let total = 0
  for (const loss of losses) total += counts[loss]
  return total
}
