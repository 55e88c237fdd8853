import type { DenyingSource } from './identity.ts'
import { shortKey } from '../../base/platform/fingerprint.ts'

// The audit log: one JSON line for each log-in, refusal, administrative change and reload.
//
//   {"time":"2026-11-21T08:00:00.000Z","event":"log-in-denied","client":"c1","user":"anna",…}

/** The client or operator that an event is about. */
export interface Party {
  readonly clientId?: string | undefined
  readonly user?: string | undefined
  readonly tenant?: string | undefined
  /** Address and port. */
  readonly remote?: string | undefined
  readonly protocol?: string | undefined
}

/** `unknown`: another node did not answer. */
export type AuditOutcome = 'done' | 'partial' | 'failed' | 'dry-run' | 'unknown'

interface AdminRequest {
  readonly party: Party
  /** The scope of the token or person. */
  readonly scope?: string | undefined
  /** The name of the token's file. */
  readonly token?: string | undefined
  readonly action: string
  /** The parameters of the request, without the content of messages. */
  readonly target: object
}

interface AdminFailure {
  readonly status: number
  readonly error: string
  readonly why: string
}

/** A request to the admin API. */
export type AdminEvent = AdminRequest &
  (
    | { readonly event: 'administration-started' }
    | ({ readonly event: 'administration'; readonly outcome: AuditOutcome } & (
        AdminFailure | { readonly status: 200; readonly result: object }
      ))
    | ({ readonly event: 'refused' | 'log-in-denied'; readonly more?: number } & AdminFailure)
  )

export interface ReloadEvent {
  readonly event: 'reload'
  readonly party: Party
  readonly by: 'signal' | 'admin-api'
  /** The configuration file, and its sections that have changed. */
  readonly target: { readonly file: string | undefined; readonly sections?: readonly string[] }
  readonly outcome: AuditOutcome
  readonly why?: string
}

export type AuditEvent =
  | { readonly event: 'log-in'; readonly party: Party; readonly by: DenyingSource }
  | {
      readonly event: 'log-in-denied'
      readonly party: Party
      readonly by: DenyingSource | undefined
      readonly why: string
      readonly more?: number
    }
  /** A publish or subscription that was refused by permissions. */
  | {
      readonly event: 'refused'
      readonly party: Party
      readonly action: string
      readonly topic: string
      readonly why: string
      /** Number of further refusals of the same kind that have no line of their own. */
      readonly more?: number
    }
  /** Number of refusals that were not counted by kind, because there were too many kinds. */
  | { readonly event: 'not-listed'; readonly party: Party; readonly more: number }
  | AdminEvent
  | ReloadEvent

/** Receives the lines. */
export interface AuditSink {
  /** Writes a line, including its newline. False when the line was dropped. */
  write(line: string): boolean
}

const maxTextLength = 256
/** Kinds of refusals that are counted separately between two calls of `flush`. */
const maxKinds = 1000

/** Events that a client can cause as often as it wants. */
export type RefusalEvent = Extract<AuditEvent, { event: 'refused' | 'log-in-denied' }>

/** Writes audit events. They have no field for credentials. */
export class Audit {
  readonly #sink: AuditSink
  readonly #time: () => string
  readonly #kinds = new Map<string, { readonly event: RefusalEvent; more: number }>()
  #unlisted = 0
  /** Lines that the sink has dropped since the last one that it has written. */
  #unreportedLosses = 0

  /** @param time returns the current time in ISO 8601 */
  constructor(sink: AuditSink, time: () => string) {
    this.#sink = sink
    this.#time = time
  }

  /**
   * Writes the first refusal of each kind. The next `flush` writes the number of the others, so that a client cannot
   * fill the disk.
   * @param kind text that identifies the client and the refused action
   */
  refused(kind: string, event: () => RefusalEvent): void {
    const key = shortKey(kind)
    const known = this.#kinds.get(key)
    if (known) known.more++
    else if (this.#kinds.size >= maxKinds) this.#unlisted++
    else {
      const first = shortened(event())
      this.#kinds.set(key, { event: first, more: 0 })
      this.#writeLine(first)
    }
  }

  /** Writes an event of the admin API. Its refusals are combined if they differ only in the port of the sender. */
  administered(event: AdminEvent): void {
    if (event.event !== 'refused' && event.event !== 'log-in-denied') return this.write(event)
    const address = event.party.remote?.replace(/:\d+$/, '')
    const sender = `${address}\0${event.party.user}\0${event.token}\0${event.scope}`
    this.refused(`admin\0${sender}\0${event.error}\0${cut(event.action)}`, () => event)
  }

  /** Call it every few seconds. */
  flush(): void {
    for (const { event, more } of this.#kinds.values()) if (more > 0) this.#writeLine({ ...event, more })
    if (this.#unlisted > 0) this.write({ event: 'not-listed', party: {}, more: this.#unlisted })
    this.#kinds.clear()
    this.#unlisted = 0
  }

  write(event: AuditEvent): void {
    this.#writeLine(shortened(event))
  }

  #writeLine(event: AuditEvent): void {
    const { party, event: name, ...more } = event
    const lost = this.#unreportedLosses > 0 ? { lostBefore: this.#unreportedLosses } : {}
    const { clientId, user, tenant, remote, protocol } = party
    const who = { client: clientId, user, tenant, remote, protocol }
    const isWritten = this.#sink.write(`${escaped({ time: this.#time(), event: name, ...who, ...more, ...lost })}\n`)
    this.#unreportedLosses = isWritten ? 0 : this.#unreportedLosses + 1
  }
}

// Characters that JSON does not escape, but that can control a terminal or change how a line is displayed.
const unsafeCharacters = /[\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\uffff]/g

/** A copy that keeps no long text in memory. */
function shortened<Event extends AuditEvent>(event: Event): Event {
  return JSON.parse(
    JSON.stringify(event, (_key, value: unknown) => (typeof value === 'string' ? cut(value) : value)),
  ) as Event
}

function escaped(record: object): string {
  return JSON.stringify(record).replace(
    unsafeCharacters,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

function cut(text: string): string {
  return text.length <= maxTextLength ? text : `${text.slice(0, maxTextLength)}… (${text.length} characters)`
}
