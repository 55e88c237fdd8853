import type { Message } from '../../base/message/message.ts'
import { compactionKeyOf, keyEntryBytes } from '../log/key-compaction.ts'
import { ownKeyFunction, type OwnKeyOf } from '../message-key.ts'
import type { MessageStream } from './stream.ts'

/** The size of the messages that are read in one turn. */
const runBytes = 1024 * 1024

/** The keys that a compacted stream has received itself. A copy from an earlier part would replace their newer values. */
export class OwnKeys {
  readonly #stream: MessageStream
  readonly #keyOf: OwnKeyOf
  readonly #keys = new Set<string>()
  #bytes = 0
  #next = 0

  constructor(stream: MessageStream) {
    this.#stream = stream
    this.#keyOf = ownKeyFunction(stream.definition.key)
  }

  /** They need more memory than compaction may use. */
  get isFull(): boolean {
    return this.#bytes > this.#stream.context.compactionKeys.limit
  }

  /** Reads further messages. May wait for the disk. True: it has read all. */
  catchUp(): boolean {
    const { log } = this.#stream
    for (let bytes = 0; (this.#next = log.committed.seek(this.#next, log.end)) < log.end; this.#next++) {
      if (bytes >= runBytes) return false
      const message = log.read(this.#next, true)?.message
      if (message === undefined) continue
      bytes += message.bytes
      const key = message.origin.kafka?.isCopy ? undefined : compactionKeyOf(message, this.#keyOf)
      if (key === undefined || this.#keys.has(key)) continue
      this.#keys.add(key)
      this.#bytes += keyEntryBytes + key.length
    }
    return true
  }

  replaces(copy: Message): boolean {
    const key = compactionKeyOf(copy, this.#keyOf)
    return key !== undefined && this.#keys.has(key)
  }
}
