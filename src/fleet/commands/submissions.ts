import { whyFull } from '../../store/port.ts'
import type { Steps } from '../../base/util/steps.ts'
import { type CommandCatalog, overheadBytes, rowBytes } from './catalog.ts'
import type { Command, CommandDraft, CommandRefusal } from './command.ts'
import type { CommandParts } from './commands.ts'
import { type ChunkRows, chunkRowsOf, faultOfDraft, faultOfReservedTopics } from './drafts.ts'
import { NewRecipients } from './recipient-names.ts'
import { commandId, encodeHeader, rowKey, rowKinds } from './rows.ts'

type SubmissionParts = CommandParts & { readonly catalog: CommandCatalog }

/** Validates new commands, and stores them in the catalog. */
export class Submissions {
  readonly #parts: SubmissionParts

  constructor(parts: SubmissionParts) {
    this.#parts = parts
  }

  /** Checks what does not depend on the recipients. @returns the earlier command if the draft repeats its request */
  check(draft: CommandDraft): Command | CommandRefusal | undefined {
    const earlier = draft.idempotency && this.#parts.catalog.byKey.get(draft.idempotency.key)?.header
    if (earlier === undefined) return faultOfDraft(draft) ?? faultOfReservedTopics(draft, this.#parts.isOrdinaryTopic)
    if (earlier.idempotency?.fingerprint === draft.idempotency?.fingerprint) return earlier
    return { kind: 'key-reused', text: `idempotencyKey: another request has used this key for command ${earlier.id}` }
  }

  newRecipients(): NewRecipients {
    return new NewRecipients(this.#parts.accountOf)
  }

  /** Makes the remaining checks of `accept`, and stores nothing. */
  *checkRecipients(draft: CommandDraft, recipients: NewRecipients): Steps<CommandRefusal | undefined> {
    const chunks = yield* chunkRowsOf(draft, recipients, 0)
    if (!Array.isArray(chunks)) return chunks
    const { size } = recipients
    const wallMs = Math.floor(this.#parts.clock.wall())
    const header = encodeHeader({
      ...draft,
      id: '',
      createdMs: wallMs,
      expiresMs: wallMs,
      cancelledMs: undefined,
      size,
    })
    return this.#lackOfRoom(bytesOfCommand(header, chunks, size), draft.sender)
  }

  /** Stores a command with all its recipients, or nothing. It repeats `check`. Await `Commands.whenConfirmed` before answering the sender. */
  *accept(draft: CommandDraft, recipients: NewRecipients): Steps<Command | CommandRefusal> {
    const { clock, host, catalog } = this.#parts
    const createdMs = Math.floor(clock.wall())
    const chunks = this.check(draft) ?? (yield* chunkRowsOf(draft, recipients, createdMs))
    if (!Array.isArray(chunks)) return chunks
    const { size, usesGateways } = recipients
    // The id also orders the command and the retained messages, whose node may have a clock that is ahead.
    catalog.latestIdMs = Math.max(createdMs, catalog.latestIdMs + 1, this.#parts.cluster.retained.latestStampMs() + 1)
    const id = commandId(catalog.latestIdMs, host.random.bytes(4))
    const expiresMs = createdMs + Math.ceil(draft.expiresSeconds * 1000)
    const header = encodeHeader({
      ...draft,
      id,
      createdMs,
      expiresMs,
      cancelledMs: undefined,
      size,
      ...(usesGateways && { usesGateways }),
    })
    let neededBytes = bytesOfCommand(header, chunks, size)
    for (const [number, { names, outcomes }] of chunks.entries()) {
      if (number > 0) yield
      // Another request can have taken the key or the room during the pause.
      const instead = this.check(draft) ?? this.#lackOfRoom(neededBytes, draft.sender)
      if (instead && number > 0) catalog.forget(id)
      if (instead) return instead
      catalog.rows.replace(rowKey(id, rowKinds.names, number), names)
      catalog.rows.replace(rowKey(id, rowKinds.outcomes, number), outcomes)
      neededBytes -= rowBytes(names) + rowBytes(outcomes)
    }
    catalog.rows.replace(rowKey(id, rowKinds.header), header)
    const stored = catalog.byId.get(id)!
    while (catalog.load(stored)) yield
    return stored.header!
  }

  #lackOfRoom(neededBytes: number, sender: string | undefined): CommandRefusal | undefined {
    const { store } = this.#parts
    if (store.full) return { kind: 'full', text: `the command cannot be stored: ${whyFull(store)}` }
    return this.#parts.catalog.lackOfRoom(neededBytes, sender)
  }
}

function bytesOfCommand(header: string, chunks: readonly ChunkRows[], size: number): number {
  const otherBytes = overheadBytes.command + 2 * rowBytes(header) + size * overheadBytes.open
  return chunks.reduce((sum, { names, outcomes }) => sum + rowBytes(names) + rowBytes(outcomes), otherBytes)
}
