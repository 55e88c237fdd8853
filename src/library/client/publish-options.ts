import type { ApplicationProperties } from '../../base/message/message-properties.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { OwnMessage } from '../../broker/broker.ts'

/** The properties of MQTT 5, in the form that mqtt.js has. */
export interface MessageProperties extends Omit<ApplicationProperties, 'userProperties'> {
  /** Seconds. */
  readonly messageExpiryInterval?: number | undefined
  readonly userProperties?: Readonly<Record<string, string | readonly string[]>> | undefined
}

export interface PublishOptions {
  readonly topic: string
  readonly payload: string | Uint8Array
  /** Default: 0 for `publish`, and 1 for `publishAsync`. */
  readonly qos?: QoS
  readonly retain?: boolean
  readonly properties?: MessageProperties | undefined
}

/** @throws TypeError */
export function ownMessageOf(options: PublishOptions, defaultQos: QoS): OwnMessage {
  const { topic, payload, qos = defaultQos, retain = false, properties } = options
  if (qos !== 0 && qos !== 1 && qos !== 2) throw new TypeError('qos: must be 0, 1 or 2')
  const message = { topic, payload: bytesOf(payload), qos, retain }
  if (!properties) return message
  checkProperties(properties)
  const { messageExpiryInterval: expirySeconds, userProperties, ...others } = properties
  const pairs = Object.entries(userProperties ?? {}).flatMap(([name, values]) =>
    [values].flat().map((value) => [name, value] as const),
  )
  return { ...message, expirySeconds, properties: { ...others, userProperties: pairs } }
}

function bytesOf(payload: string | ArrayBufferView): Uint8Array {
  if (typeof payload === 'string') return Buffer.from(payload)
  if (payload instanceof Uint8Array) return payload
  // Other typed arrays count their length in elements.
  if (ArrayBuffer.isView(payload)) return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength)
  throw new TypeError('payload: must be a string or a Uint8Array; use JSON.stringify for other values')
}

const isText = (value: unknown): boolean => typeof value === 'string'

const propertyTypes = new Map<string, readonly [fits: (value: unknown) => boolean, shape: string]>([
  ['payloadFormatIndicator', [(value) => typeof value === 'boolean', 'true or false']],
  [
    'messageExpiryInterval',
    [(value) => typeof value === 'number' && value >>> 0 === value, 'a non-negative whole number'],
  ],
  ['contentType', [isText, 'a string']],
  ['responseTopic', [isText, 'a string']],
  ['correlationData', [(value) => value instanceof Uint8Array, 'a Uint8Array']],
  ['userProperties', [isMapOfTexts, 'an object whose values are strings or arrays of strings']],
])

/** A packet from mqtt.js can have these. They belong to its connection, and not to the message. */
const ofConnections = ['topicAlias', 'subscriptionIdentifier']

function isMapOfTexts(value: unknown): boolean {
  const isMap = typeof value === 'object' && value !== null && !(Symbol.iterator in value)
  return isMap && Object.values(value).flat().every(isText)
}

function checkProperties(properties: MessageProperties): void {
  if (typeof properties !== 'object') throw new TypeError('properties: must be an object')
  for (const [name, value] of Object.entries(properties)) {
    if (value === undefined || ofConnections.includes(name)) continue
    const type = propertyTypes.get(name)
    if (!type)
      throw new TypeError(
        `properties.${name}: unknown property; valid properties are ${[...propertyTypes.keys()].join(', ')}`,
      )
    if (!type[0](value)) throw new TypeError(`properties.${name}: must be ${type[1]}`)
  }
}
