// The dashboard uses this file too, so it imports nothing.

/** The losses of a session that become dead letters. The others concern QoS 0, are intended (a purge), or have no readable message. */
export const keptLosses = [
  'queue-full',
  'expired',
  'too-large',
  'refused-by-client',
  'session-ended',
  'not-allowed',
] as const satisfies readonly LossOfKind<'lasting-shortage' | 'no-shortage'>[]

/**
 * Why a copy of a message did not reach a subscriber, with the kind of each reason.
 *
 *   passing-shortage   it can end by itself, so it may cost only deliveries with QoS 0. Other messages wait: see `PassingShortage`
 *   lasting-shortage   only a consumer or an operator can end it, so it needs an alarm
 *   no-shortage        more space would not help
 */
const lossKinds = {
  offline: 'no-shortage',
  congested: 'passing-shortage',
  'queue-full': 'lasting-shortage',
  expired: 'no-shortage',
  'too-large': 'no-shortage',
  'refused-by-client': 'no-shortage',
  'session-ended': 'no-shortage',
  purged: 'no-shortage',
  damaged: 'no-shortage',
  'not-allowed': 'no-shortage',
  'too-many-attempts': 'no-shortage',
  'output-rejected': 'no-shortage',
  'dead-letters-full': 'lasting-shortage',
} as const satisfies Record<string, LossKind>

type LossKind = 'passing-shortage' | 'lasting-shortage' | 'no-shortage'
export type MessageLoss = keyof typeof lossKinds
export type LossOfKind<Kind extends LossKind> = {
  [Loss in MessageLoss]: (typeof lossKinds)[Loss] extends Kind ? Loss : never
}[MessageLoss]

export const losses = Object.keys(lossKinds) as readonly MessageLoss[]

export type LossCounts = Record<MessageLoss, number>

export function lossCounts(): LossCounts {
  return Object.fromEntries(losses.map((loss) => [loss, 0])) as LossCounts
}

export function totalOf(counts: LossCounts): number {
  let total = 0
  for (const loss of losses) total += counts[loss]
  return total
}
