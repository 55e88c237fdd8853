import { FormatError } from '../formats/decoded.ts'
import type { Formats, PayloadFormat } from '../formats/formats.ts'
import type { Value } from './expression.ts'
import { isDeletion, type OutputRecord, RecordError } from './record.ts'

/** Decodes a payload once for all expressions and elements of its record. */
export class DecodedPayload {
  #outcome: Value | RecordError | undefined = undefined
  #contentBytes: number | undefined = undefined

  constructor(readonly format: PayloadFormat) {}

  contentBytes({ message }: OutputRecord): number {
    this.#contentBytes ??= this.format.contentBytes?.(message.payload(), message.origin.sparkplug?.birth)
    return this.#contentBytes ?? message.payloadLength
  }

  /** @throws RecordError */
  value({ message }: OutputRecord): Value {
    if (this.#outcome === undefined) this.#outcome = this.#decode(message)
    if (this.#outcome instanceof RecordError) throw this.#outcome
    return this.#outcome
  }

  #decode(message: OutputRecord['message']): Value | RecordError {
    try {
      // A copy, because the result has views of it.
      return this.format.decode(Buffer.from(message.payload()), message.origin.sparkplug?.birth)
    } catch (error) {
      return new RecordError((error as Error).message, error instanceof FormatError ? error.summary : undefined)
    }
  }
}

/** The size by which the work for a record is limited and assigned to a thread. It is known before the payload is decoded. */
export const contentBytesOf = (record: OutputRecord): number =>
  record.decoded?.contentBytes(record) ?? record.message.payloadLength

/** For `OutputRecord.decoded`. */
export function decodedPayload(
  formats: Formats | undefined,
  message: OutputRecord['message'],
): DecodedPayload | undefined {
  const format = formats?.ofMessage(message.topic.name, isDeletion(message), message.payloadLength)
  return format && new DecodedPayload(format)
}
