import type { TopicValue } from '../api/topics.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { FormatError } from '../../payloads/formats/decoded.ts'
import type { PayloadFormat } from '../../payloads/formats/formats.ts'
import { maxValueBytes } from '../../payloads/formats/heap-cost.ts'
import type { SeenValue } from '../../clients/monitoring/topic-values.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import { inTurns } from '../../payloads/expressions/pausable.ts'
import type { Steps } from '../../base/util/steps.ts'
import { bytesFieldsOf } from './bytes-fields.ts'

type DecodedFields = Pick<
  TopicValue,
  'format' | 'decoded' | 'bytesFields' | 'schemaFields' | 'decodeError' | 'birthNote'
>

const maxAnswerCharacters = 2 * 1024 * 1024
/** Several requests can decode at the same time as the outputs. */
const maxDecodedBytes = maxValueBytes / 8

/** Decodes the payloads of one answer. */
export class AnswerDecoder {
  readonly #formats: BrokerServices['formats']
  #characters = 0

  constructor(formats: BrokerServices['formats']) {
    this.#formats = formats
  }

  get isFull(): boolean {
    return this.#characters >= maxAnswerCharacters
  }

  /** None if the topic has no format. */
  *fields(topic: string, value: SeenValue): Steps<DecodedFields> {
    const format = this.#formats.ofMessage(topic, value.retain, value.bytes)
    if (format === undefined) return {}
    yield
    const { fields: schemaFields = [] } = format
    const hasSchema = schemaFields.length > 0 && !this.isFull
    if (hasSchema) this.#characters += JSON.stringify(schemaFields).length
    return { format: format.name, ...(hasSchema && { schemaFields }), ...(yield* this.#decode(format, value)) }
  }

  *#decode(format: PayloadFormat, { start, bytes, birthNote }: SeenValue): Steps<DecodedFields> {
    // The beginning of a Protobuf message can be a valid message.
    if (start?.length !== bytes) return { decodeError: 'the payload is too large to decode here' }
    const noSpace = { decodeError: 'the decoded payload does not fit in the response' }
    if (this.isFull) return noSpace
    try {
      const value = yield* format.decode(Buffer.from(start, 'latin1'), birthNote, maxDecodedBytes)
      const decoded = yield* inTurns(() => toJson(value))
      this.#characters += decoded.length
      if (decoded.length > maxAnswerCharacters) return noSpace
      const bytesFields = yield* bytesFieldsOf(value)
      this.#characters += JSON.stringify(bytesFields).length
      return { decoded, ...(bytesFields.length > 0 && { bytesFields }), ...(birthNote !== undefined && { birthNote }) }
    } catch (error) {
      if (!(error instanceof FormatError)) throw error
      return { decodeError: error.message }
    }
  }
}
