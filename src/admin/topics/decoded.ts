import type { TopicValue } from '../api/topics.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Decoded } from '../../payloads/formats/decoded.ts'
import type { PayloadFormat } from '../../payloads/formats/formats.ts'
import type { SeenValue } from '../../clients/monitoring/topic-values.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import { bytesFieldsOf } from './bytes-fields.ts'
import { Message } from '../../base/message/message.ts'
import { noOrigin, sparkplugPart } from '../../base/message/origin.ts'
import { Topic } from '../../base/message/topic.ts'
import { DecodedPayload } from '../../payloads/expressions/decoded-payload.ts'
import { resultOf } from '../../payloads/expressions/jobs.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { workerFunction } from '../../payloads/formats/portable.ts'

type DecodedFields = Pick<
  TopicValue,
  'format' | 'decoded' | 'bytesFields' | 'schemaFields' | 'decodeError' | 'birthNote'
>

const maxAnswerCharacters = 2 * 1024 * 1024

const decodedJson = workerFunction('decodedJson', (record: OutputRecord) => {
  const value = record.decoded!.value(record)
  return { decoded: toJson(value), bytesFields: bytesFieldsOf(value as Decoded) }
})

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
  *fields(topic: string, value: SeenValue): WaitingSteps<DecodedFields> {
    const format = this.#formats.ofMessage(topic, value.retain, value.bytes)
    if (format === undefined) return {}
    yield
    const { fields: schemaFields = [] } = format
    const hasSchema = schemaFields.length > 0 && !this.isFull
    if (hasSchema) this.#characters += JSON.stringify(schemaFields).length
    return { format: format.name, ...(hasSchema && { schemaFields }), ...(yield* this.#decode(topic, format, value)) }
  }

  *#decode(topic: string, format: PayloadFormat, { start, bytes, birthNote }: SeenValue): WaitingSteps<DecodedFields> {
    // The beginning of a Protobuf message can be a valid message.
    if (start?.length !== bytes) return { decodeError: 'the payload is too large to decode here' }
    const noSpace = { decodeError: 'the decoded payload does not fit in the response' }
    if (this.isFull) return noSpace
    const message = new Message(new Topic(topic, Buffer.from(topic)), 0, false, Buffer.from(start, 'latin1'))
    message.origin = { ...noOrigin, sparkplug: sparkplugPart(birthNote) }
    const { worker } = this.#formats
    const record = { message, offset: 0, atMs: 0, decoded: new DecodedPayload(format), worker, id: () => '' }
    try {
      const { decoded, bytesFields } = yield* resultOf(decodedJson, record)
      this.#characters += decoded.length
      if (decoded.length > maxAnswerCharacters) return noSpace
      this.#characters += JSON.stringify(bytesFields).length
      return { decoded, ...(bytesFields.length > 0 && { bytesFields }), ...(birthNote !== undefined && { birthNote }) }
    } catch (error) {
      if (!(error instanceof RecordError)) throw error
      return { decodeError: error.message }
    }
  }
}
