import type { Message } from '../base/message/message.ts'
import type { TopicTable } from '../base/message/topic.ts'
import type { DirtySessions } from './index/dirty-sessions.ts'
import type { Lsn, StoredCopy } from './port.ts'
import { MessageReader } from './records/message.ts'
import { RecordType } from './records/records.ts'
import type { WriteAheadLog } from './wal/wal.ts'

/** Decodes the message in the record that the log has just read. */
export class CopyReader {
  readonly #log: WriteAheadLog
  readonly #dirtySessions: DirtySessions
  readonly #topics: TopicTable
  readonly #offsetMs: number
  readonly #reader = new MessageReader()
  // The message that was decoded last. Its recipients usually read it one after the other.
  #lastLsn: Lsn = 0
  #lastBytes: Uint8Array | undefined = undefined
  #lastStart = 0
  #lastMessage: Message | undefined = undefined

  constructor(log: WriteAheadLog, dirtySessions: DirtySessions, topics: TopicTable, offsetMs: number) {
    this.#log = log
    this.#dirtySessions = dirtySessions
    this.#topics = topics
    this.#offsetMs = offsetMs
  }

  /** The copy that is message `seq` of a session's queue. Undefined: the record at `lsn` does not have it. */
  copy(lsn: Lsn, session: number, seq: number): StoredCopy | undefined {
    const reader = this.#reader
    const { type, bytes, start, end } = this.#log.found
    // The same record may have been read into another buffer since.
    if (!this.#lastMessage || lsn !== this.#lastLsn || bytes !== this.#lastBytes || start !== this.#lastStart) {
      if (type !== RecordType.message && type !== RecordType.moved) return undefined
      this.#lastMessage = reader.over(bytes, start, end).message(this.#topics, this.#offsetMs)
      this.#lastLsn = lsn
      this.#lastBytes = bytes
      this.#lastStart = start
    }
    const tracked = this.#dirtySessions.track(session)
    const { recipients } = reader
    const block = recipients.find(session, seq, tracked?.recipientBlock ?? 0)
    if (block < 0) return undefined
    if (tracked) tracked.recipientBlock = block
    const { arrivalMs } = recipients
    return {
      message: this.#lastMessage,
      subscriptionIds: recipients.ids(),
      shared: recipients.filter(),
      arrivalMs,
      annotation: recipients.annotation(),
    }
  }

  /** A view of the payload. Undefined: the record has no message. */
  payload(): Uint8Array | undefined {
    const { type, bytes, start, end } = this.#log.found
    if (type !== RecordType.message && type !== RecordType.moved) return undefined
    this.#lastMessage = undefined
    const { payloadStart, payloadEnd } = this.#reader.over(bytes, start, end)
    return bytes.subarray(payloadStart, payloadEnd)
  }
}
