import type { Session } from '../../sessions/session.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import type { HandoverContext } from './context.ts'
import type { Resumption } from './ended-sessions.ts'

const kind = 'resumed'

/**
 * When clients have last resumed their sessions, for a comparison with clean starts that are not known here yet. A network split is noticed
 * late, so each resumption is stored until all nodes have answered after it. Their later clean starts win, whatever the clocks say.
 */
export class Resumptions {
  readonly #context: HandoverContext
  /** By session number. */
  readonly #recovered = new Map<number, number>()
  readonly #all = new Map<Session, { readonly wallMs: number; readonly unconfirmed: Set<NodeId> }>()
  /** The sessions for which each node has to be asked. */
  readonly #unasked = new Map<NodeId, Set<Session>>()
  readonly #asked = new Set<NodeId>()

  constructor(context: HandoverContext) {
    this.#context = context
    for (const [row, wallMs] of context.parts.storedTables.node)
      if (row.startsWith(rowKey(kind, ''))) this.#recovered.set(Number(parseRowKey(row)[1]), wallMs)
  }

  of(session: Session): Resumption | undefined {
    return this.#all.get(session)
  }

  sessionRestored(session: Session): void {
    const wallMs = this.#recovered.get(session.number)
    this.#recovered.delete(session.number)
    if (wallMs !== undefined) this.#track(session, wallMs)
  }

  /** Its client connects without a clean start. The row precedes the record for which CONNACK waits. */
  add(session: Session): void {
    const { clock, store, storedTables } = this.#context.parts
    const wallMs = Math.floor(clock.wall())
    this.#track(session, wallMs)
    if (this.#all.has(session) && session.number !== 0 && !store.stalled)
      storedTables.node.set(rowKey(kind, session.number), wallMs)
  }

  delete(session: Session): void {
    if (!this.#all.delete(session)) return
    for (const sessions of this.#unasked.values()) sessions.delete(session)
    this.#context.parts.storedTables.node.delete(rowKey(kind, session.number))
  }

  tick(): void {
    const { nodes, storedTables } = this.#context.parts
    for (const number of this.#recovered.keys()) storedTables.node.delete(rowKey(kind, number))
    this.#recovered.clear()
    for (const [node, sessions] of [...this.#unasked]) {
      const isMember = nodes.all().includes(node)
      if (isMember && (this.#asked.has(node) || !nodes.isCurrent(node))) continue
      this.#unasked.delete(node)
      if (isMember) this.#ask(node, sessions)
      else for (const session of sessions) this.#confirm(session, node)
    }
  }

  #track(session: Session, wallMs: number): void {
    const unconfirmed = new Set(this.#context.parts.nodes.all())
    this.#all.set(session, { wallMs, unconfirmed })
    for (const node of unconfirmed) this.#askLater(node, session)
    if (unconfirmed.size === 0) this.delete(session)
  }

  #askLater(node: NodeId, session: Session): void {
    this.#unasked.getOrInsertComputed(node, () => new Set()).add(session)
  }

  #ask(node: NodeId, sessions: ReadonlySet<Session>): void {
    this.#asked.add(node)
    this.#context.parts.forwarding.barrier(node, 'move', (hasPassed) => {
      this.#asked.delete(node)
      for (const session of sessions) {
        // It has ended, or was resumed again after the question.
        if (!this.#all.has(session) || this.#unasked.get(node)?.has(session)) continue
        if (hasPassed && !this.#context.isEnded(session.clientId, session.epoch)) this.#confirm(session, node)
        else this.#askLater(node, session)
      }
    })
  }

  #confirm(session: Session, node: NodeId): void {
    const { unconfirmed } = this.#all.get(session)!
    unconfirmed.delete(node)
    if (unconfirmed.size === 0) this.delete(session)
  }
}
