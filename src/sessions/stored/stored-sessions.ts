import type { WillPacket } from '../../mqtt/packets.ts'
import type { Lsn, QueueView, RecoveredSession, SessionState } from '../../store/port.ts'
import type { Steps } from '../../base/util/steps.ts'

/**
 * The queues of the broker itself, which the store keeps as sessions: how their client ids begin, and a description for users. No
 * client can have such an id, because MQTT strings must not contain U+0000 [MQTT-1.5.4-2]. The prefixes are stored on disk.
 */
export const internalQueues = {
  delayed: { prefix: '\0delayed', text: 'delayed messages' },
  deadLetters: { prefix: '\0dead-letters', text: 'dead letters' },
  destination: { prefix: '\0source/', text: 'queue or stream ' },
  /** Followed by the address of a destination that no node has. */
  backlog: { prefix: '\0backlog/', text: 'messages that wait for ' },
  /** Followed by the name of a node that has lost sessions or shared subscriptions. */
  orphans: { prefix: '\0orphans/', text: 'cluster: messages for lost subscribers of node ' },
  transaction: { prefix: '\0tx/', text: 'transaction ' },
  /** Followed by `node/incarnation`: the stream to a node that began with this incarnation of ours. */
  toNode: { prefix: '\0out/', text: 'cluster: queue to node ' },
  /** Followed by the client id of a session that is being imported. */
  arriving: { prefix: '\0arriving/', text: 'cluster: arriving session ' },
  /** Followed by the client id of a session that has moved to another node. */
  moved: { prefix: '\0moved/', text: 'cluster: late messages for ' },
} as const

export function isInternalSession({ clientId }: { readonly clientId: string }): boolean {
  return clientId.startsWith('\0')
}

/** A description of an internal session for people; undefined for the session of a client. */
export function internalSessionText(clientId: string): string | undefined {
  if (!isInternalSession({ clientId })) return undefined
  const kind = Object.values(internalQueues).find(({ prefix }) => clientId.startsWith(prefix))
  if (kind === undefined) return `(internal: ${clientId.slice(1)})`
  const end = kind === internalQueues.toNode ? clientId.lastIndexOf('/') : clientId.length
  return `(${kind.text}${clientId.slice(kind.prefix.length, end)})`
}

interface StoredSession extends SessionState {
  /** The store has copied message `seq` of the queue to another record. */
  moved(seq: number, lsn: Lsn): void
}

const noSubscriptions: ReadonlyMap<string, number> = new Map<string, number>()

/** A queue of the broker in the form of a session. */
export abstract class InternalSession implements StoredSession {
  readonly epoch = 0
  readonly expirySeconds = Infinity
  readonly username: string | undefined = undefined
  readonly will: WillPacket | undefined = undefined
  readonly endDueMs = Infinity
  readonly willDueMs = Infinity
  readonly online = false
  readonly subscriptions: SessionState['subscriptions'] = noSubscriptions
  abstract readonly queue: QueueView | undefined

  constructor(
    /** 0: the store does not persist anything. */
    readonly number: number,
    readonly clientId: string,
  ) {}

  incoming(): Iterable<number> {
    return []
  }

  abstract moved(seq: number, lsn: Lsn): void
}

/** The internal sessions of the broker and its cluster. */
export class StoredSessions {
  /** For checkpoints of the store. */
  readonly byNumber = new Map<number, StoredSession>()
  readonly #restorers = new Map<string, (sessions: readonly RecoveredSession[]) => Iterable<void>>()

  add(session: StoredSession): void {
    if (session.number !== 0) this.byNumber.set(session.number, session)
  }

  remove(session: StoredSession): void {
    this.byNumber.delete(session.number)
  }

  /** Keeps a session in the store as it is, for a later start. */
  keep(session: RecoveredSession): void {
    this.add({ ...session, incoming: () => session.incoming, moved: (seq, lsn) => session.queue.moved(seq, lsn) })
  }

  /** `restore` is called at the start with the stored sessions of a feature, after those of the clients are restored. */
  onRestore(prefix: `\0${string}`, restore: (sessions: readonly RecoveredSession[]) => void): void {
    this.onRestoreInSteps(prefix, (sessions) => {
      restore(sessions)
      return []
    })
  }

  /** As `onRestore`, for long work. */
  onRestoreInSteps(prefix: `\0${string}`, restore: (sessions: readonly RecoveredSession[]) => Iterable<void>): void {
    this.#restorers.set(prefix, restore)
  }

  /** @returns the sessions that no feature has asked for */
  *restore(sessions: readonly RecoveredSession[]): Steps<RecoveredSession[]> {
    for (const [prefix, restore] of this.#restorers)
      yield* restore(sessions.filter(({ clientId }) => clientId.startsWith(prefix)))
    const prefixes = [...this.#restorers.keys()]
    return sessions.filter(({ clientId }) => !prefixes.some((prefix) => clientId.startsWith(prefix)))
  }
}
