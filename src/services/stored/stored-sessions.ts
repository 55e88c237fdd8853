import type { Lsn, RecoveredSession, SessionState } from '../../store/port.ts'

/** How the client ids of the broker's internal sessions begin, with a description for users. The prefixes are stored on disk. */
const descriptions = {
  '\0delayed': 'delayed messages',
  '\0dead-letters': 'dead letters',
  '\0source/': 'queue or stream ',
  '\0tx/': 'transaction ',
  '\0dedup/': 'message ids ',
} as const

type Prefix = keyof typeof descriptions

function prefixOf(clientId: string): Prefix | undefined {
  if (!clientId.startsWith('\0')) return undefined
  return (Object.keys(descriptions) as Prefix[]).find((prefix) => clientId.startsWith(prefix))
}

/** Undefined: it is the session of a client, or belongs to the cluster. */
export function storedSessionText(clientId: string): string | undefined {
  const prefix = prefixOf(clientId)
  return prefix && descriptions[prefix] + clientId.slice(prefix.length)
}

interface StoredSession extends SessionState {
  moved(seq: number, lsn: Lsn): void
}

/** The internal sessions in which features of the broker store their state. */
export class StoredSessions {
  /** For checkpoints of the store. */
  readonly byNumber = new Map<number, StoredSession>()
  readonly #restorers = new Map<Prefix, (sessions: readonly RecoveredSession[]) => void>()

  /** `restore` is called at the start with the stored sessions of a feature, after those of the clients are restored. */
  onRestore(prefix: Prefix, restore: (sessions: readonly RecoveredSession[]) => void): void {
    this.#restorers.set(prefix, restore)
  }

  restore(sessions: readonly RecoveredSession[]): void {
    for (const [prefix, restore] of this.#restorers)
      restore(sessions.filter(({ clientId }) => clientId.startsWith(prefix)))
  }
}
