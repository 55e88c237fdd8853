import { parseJson } from '../../../base/util/attempt.ts'
import { characterFault, isoTimeText } from '../../../base/platform/text/typed-text.ts'

// A line of a file with messages: what `retained export`, `sessions queue export` and `sub --json` print, or mosquitto_sub with
// `-F %j` or `-F %J`. The result has the fields that the admin API takes, which also checks them.

type JsonFields = Readonly<Record<string, unknown>>

/** Fields of an export that are not part of the message. */
const metadataFields = new Set([
  'schemaVersion',
  'time',
  'dup',
  'messageId',
  'bytes',
  'ageSeconds',
  'client',
  'position',
  'state',
])
/** Properties of a connection, not of the message. */
const hopProperties = new Set(['topicAlias', 'subscriptionIdentifier'])

/** @throws Error when the line is not a message */
export function parseRecord(line: string): JsonFields {
  const value = parseJson(line)
  if (value === undefined) throw new Error(['it is not valid JSON', characterFault(line)].filter(Boolean).join('; '))
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new Error('it is not a JSON object')
  const fields = value as JsonFields
  const { time, properties, ...rest } = 'payloadlen' in fields ? fromMosquitto(fields) : fields
  const known = Object.fromEntries(Object.entries(rest).filter(([name]) => !metadataFields.has(name)))
  if (typeof known['expiresAt'] === 'string')
    known['expiresAt'] = isoTimeText(known['expiresAt']).replace(/(T\d\d:\d\d)(?!:)/, '$1:00')
  if (typeof known['qos'] === 'string' && /^[012]$/.test(known['qos'])) known['qos'] = Number(known['qos'])
  return { ...known, ...withAbsoluteExpiry(properties, time) }
}

/** The expiry interval began when the message arrived, and may be over now. */
function withAbsoluteExpiry(properties: unknown, time: unknown): JsonFields {
  if (properties === undefined) return {}
  if (typeof properties !== 'object' || properties === null) return { properties }
  const kept = Object.fromEntries(Object.entries(properties).filter(([name]) => !hopProperties.has(name)))
  const { messageExpiryInterval, ...others } = kept
  const atMs = typeof time === 'string' ? Date.parse(isoTimeText(time)) : NaN
  if (typeof messageExpiryInterval !== 'number' || Number.isNaN(atMs)) return { properties: kept }
  return { properties: others, expiresAt: new Date(atMs + messageExpiryInterval * 1000).toISOString() }
}

function fromMosquitto({ tst, topic, qos, retain, payload, payloadlen, properties }: JsonFields): JsonFields {
  const isJson = typeof payload !== 'string' && payloadlen !== 0
  const text = payloadlen === 0 ? '' : isJson ? JSON.stringify(payload) : (payload as string)
  // mosquitto_sub removes white space from JSON, so only the length of a text payload can be checked.
  if (!isJson && Buffer.byteLength(text) !== payloadlen)
    throw new Error('payload: mosquitto_sub truncated it because it is not text; use godwit sub --json')
  return {
    time: tst,
    topic,
    qos,
    retain: retain === 1,
    payload: text,
    ...(properties !== undefined && { properties: renamed(properties as JsonFields) }),
  }
}

/** `content-type` becomes `contentType`, and `user-properties` a list of pairs. */
function renamed(properties: JsonFields): JsonFields {
  const entries = Object.entries(properties).map(([name, value]) => {
    if (name === 'user-properties') return ['userProperties', Object.entries(value as JsonFields)]
    const camel = name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase())
    if (name === 'payload-format-indicator') return [camel, value === 1]
    if (name === 'correlation-data') return [camel, Buffer.from(String(value)).toString('base64')]
    return [camel, value]
  })
  return Object.fromEntries(entries) as JsonFields
}
