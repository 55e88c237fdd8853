import { compileExpression } from '../payloads/expressions/expression.ts'
import { toJson } from '../payloads/expressions/json.ts'
import { payloadOf } from '../payloads/expressions/payload.ts'
import { type OutputRecord, RecordError } from '../payloads/expressions/record.ts'
import { publisherFactNames, type PublisherFacts } from '../base/message/origin.ts'

const properties = compileExpression('properties')
/** Consecutive messages mostly have the same time, and formatting it is slow. */
let lastTime = { ms: NaN, text: '' }

/** The whole message as a JSON object, for outputs that send it without an expression. The object keeps the line breaks of a JSON payload. */
export function messageJson(record: OutputRecord): string {
  const { message, element } = record
  const { encoding, json, error } = element ? { encoding: 'json', json: toJson(element.item) } : encodedPayload(record)
  const { topic, qos, retain } = message
  if (record.atMs !== lastTime.ms) lastTime = { ms: record.atMs, text: new Date(record.atMs).toISOString() }
  return (
    `{"id":"${record.id()}","time":"${lastTime.text}","topic":${JSON.stringify(topic.shown)},"qos":${qos},"retain":${retain},` +
    publisherMembers(message.origin) +
    (error === undefined ? '' : `"error":${JSON.stringify(error)},`) +
    `"encoding":"${encoding}","properties":${message.properties ? toJson(properties.evaluate(record) ?? {}) : '{}'},` +
    `${element ? `"key":${toJson(element.key)},` : ''}"payload":${json}}`
  )
}

/** One member for each fact, each with a comma after it. */
function publisherMembers(facts: PublisherFacts): string {
  let members = ''
  for (const name of publisherFactNames) members += `"${name}":${JSON.stringify(facts[name])},`
  return members
}

/** A payload that is JSON stays as it is written, so that large numbers keep their digits. */
function encodedPayload(record: OutputRecord): { encoding: string; json: string; error?: string | undefined } {
  if (record.decoded) return { encoding: 'json', json: toJson(record.decoded.value(record)) }
  const payload = payloadOf(record)
  let error: string | undefined
  try {
    const found = payload.json('json')
    if (found?.fits) return { encoding: 'json', json: found.json }
    // As JSON, it could make the receiver fail at each attempt.
    if (found) error = 'the payload is JSON that is too large or too deep'
  } catch (fault) {
    if (!(fault instanceof RecordError)) throw fault
    error = fault.message
  }
  const bytes = record.message.payload()
  if (payload.text === undefined) return { encoding: 'base64', json: toJson(bytes), error }
  const hasBom = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf
  return { encoding: 'text', json: toJson(hasBom ? `\uFEFF${payload.text}` : payload.text), error }
}
