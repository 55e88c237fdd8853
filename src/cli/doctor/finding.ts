/** The result of a check. */
export interface Finding {
  readonly level: 'ok' | 'warning' | 'error'
  /** What was checked: `disk`. */
  readonly subject: string
  readonly message: string
  /** What to do. */
  readonly advice?: string
  /** The text for the support bundle, without names and secrets. Without it, see `bundledFinding`. */
  readonly redacted?: string
}

export function ok(subject: string, message: string): Finding {
  return { level: 'ok', subject, message }
}

export function warning(subject: string, message: string, advice: string): Finding {
  return { level: 'warning', subject, message, advice }
}
