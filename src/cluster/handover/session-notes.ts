import type { RecoveredSession, Store } from '../../store/port.ts'
import { PackedSubscriptions } from '../../store/records/subscriptions.ts'
import { givenPrefix, seenPrefix } from '../internal-names.ts'
import { type InternalSessions, InternalSession } from '../internal-sessions.ts'

/**
 * Short texts about a client's session that must survive a crash. They are stored as the subscriptions of an internal session, so
 * adding or removing one costs one small record.
 */
export class SessionNotes extends InternalSession implements Iterable<string> {
  override readonly subscriptions: PackedSubscriptions
  readonly #writer: SessionNoteWriter

  constructor(number: number, clientId: string, writer: SessionNoteWriter, subscriptions = new PackedSubscriptions()) {
    super(number, clientId)
    this.subscriptions = subscriptions
    this.#writer = writer
  }

  [Symbol.iterator](): Iterator<string> {
    return this.subscriptions.keys()
  }

  add(note: string): void {
    if (this.subscriptions.has(note)) return
    this.subscriptions.set(note, 1)
    this.#writer.write((store) => store.subscribed(this.number, note, 1))
  }

  delete(note: string): void {
    if (this.subscriptions.delete(note)) this.#writer.write((store) => store.unsubscribed(this.number, note))
  }

  end(): void {
    this.#writer.end(this)
  }
}

/**
 * Writes notes with the next commit. They arise while a message is delivered, when the record of that message is still open. A note
 * is as durable as the message.
 */
export class SessionNoteWriter {
  readonly #store: Store
  readonly #internalSessions: InternalSessions
  readonly #pending: ((store: Store) => void)[] = []
  /** Notes from the store by their own client id, until `takeRecovered` is called for them. */
  readonly #recovered = new Map<string, SessionNotes>()

  constructor(store: Store, internalSessions: InternalSessions) {
    this.#store = store
    this.#internalSessions = internalSessions
    store.onCommit(() => this.flush())
  }

  /** Writes all pending changes. Must not be called while a message is delivered. */
  flush(): void {
    for (const write of this.#pending.splice(0)) write(this.#store)
  }

  begin(clientId: string): SessionNotes {
    const notes = new SessionNotes(this.#store.newSessionNumber(), clientId, this)
    this.#internalSessions.add(notes)
    this.write((store) => store.session(notes))
    return notes
  }

  restore(sessions: readonly RecoveredSession[]): void {
    for (const { number, clientId, subscriptions } of sessions) {
      if (!clientId.startsWith(givenPrefix) && !clientId.startsWith(seenPrefix)) continue
      const notes = new SessionNotes(number, clientId, this, subscriptions)
      this.#internalSessions.add(notes)
      this.#recovered.set(clientId, notes)
    }
  }

  /** The restored notes with this internal client id; undefined if there are none, or they were taken before. */
  takeRecovered(clientId: string): SessionNotes | undefined {
    const notes = this.#recovered.get(clientId)
    this.#recovered.delete(clientId)
    return notes
  }

  /** All sessions are restored: deletes the notes of those that no longer exist. */
  deleteUnused(): void {
    for (const notes of this.#recovered.values()) notes.end()
    this.#recovered.clear()
  }

  end(notes: SessionNotes): void {
    this.#internalSessions.remove(notes)
    this.write((store) => store.ended(notes.number))
  }

  write(write: (store: Store) => void): void {
    // A memory store stores no sessions.
    if (this.#store.hasDisk) this.#pending.push(write)
  }
}
