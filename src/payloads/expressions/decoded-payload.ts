import { FormatError } from '../formats/decoded.ts'
import type { Formats, PayloadFormat } from '../formats/formats.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { Value } from './expression.ts'
import { addWork, pauseIfDue } from './pausable.ts'
import { isDeletion, type OutputRecord, RecordError } from './record.ts'

const workPerStep = 10_000

/** Decodes a payload once for all expressions and elements of its record. */
export class DecodedPayload {
  readonly #format: PayloadFormat
  #steps: Steps<Value> | undefined = undefined
  #outcome: Value | RecordError | undefined = undefined
  #contentBytes: number | undefined = undefined

  constructor(format: PayloadFormat) {
    this.#format = format
  }

  /** Undefined: the format has no schema. */
  get schemaFields(): PayloadFormat['fields'] {
    return this.#format.fields
  }

  contentBytes({ message }: OutputRecord): number {
    this.#contentBytes ??= this.#format.contentBytes?.(message.payload(), message.origin.sparkplug?.birth)
    return this.#contentBytes ?? message.payloadLength
  }

  /** It can pause. @throws RecordError */
  value({ message }: OutputRecord): Value {
    // A copy, because the result has views of it.
    this.#steps ??= this.#format.decode(Buffer.from(message.payload()), message.origin.sparkplug?.birth)
    while (this.#outcome === undefined) this.#step(this.#steps)
    if (this.#outcome instanceof RecordError) throw this.#outcome
    return this.#outcome
  }

  #step(steps: Steps<Value>): void {
    try {
      const step = steps.next()
      if (step.done === true) return void (this.#outcome = step.value)
    } catch (error) {
      const summary = error instanceof FormatError ? error.summary : undefined
      return void (this.#outcome = new RecordError((error as Error).message, summary))
    }
    addWork(workPerStep)
    pauseIfDue()
  }
}

/** The size by which the work for a record is limited and divided. It is known before the payload is decoded. */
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
