export const checkNames = [
  ...(['publisher', 'publish', 'room', 'retain', 'durability'] as const),
  ...(['session', 'subscriptions', 'shared', 'receive', 'size', 'window', 'queue'] as const),
] as const

/** One step of a delivery, and what was found there. */
export interface Check {
  readonly check: (typeof checkNames)[number]
  /** `no`: the message ends here. `waits`: it is queued. `note`: it makes no difference to this message. */
  readonly result: 'ok' | 'waits' | 'no' | 'note'
  readonly found: string
  /** What to change for a better result. */
  readonly change?: string | undefined
  /** `ok` holds only then. */
  readonly condition?: string | undefined
}

export interface Verdict {
  readonly answer: 'yes' | 'queued' | 'no'
  readonly text: string
}

/** The first check that stops the message decides, or else the first one that delays it. */
export function verdictOf(checks: readonly Check[]): Verdict {
  const decisive = checks.find(({ result }) => result === 'no') ?? checks.find(({ result }) => result === 'waits')
  if (decisive === undefined) {
    const conditions = checks.flatMap(({ condition }) => condition ?? [])
    return { answer: 'yes', text: ['yes: at once', ...conditions].join(', ') }
  }
  const { result, found, change } = decisive
  const answer = result === 'no' ? 'no' : 'queued'
  return { answer, text: `${answer}: ${found}${change === undefined ? '' : `; ${change}`}` }
}
