import type { MqttClient } from 'mqtt'

const maxTextBytes = 1000
/** The bytes of a PUBACK besides the text of its Reason String. */
const pubackBytes = 11

export function reasonStringOf(thrown: unknown, client: MqttClient): string {
  // Earlier versions of mqtt.js put the limit of the broker into the options.
  const { maximumPacketSize = Infinity } = client.serverProperties ?? client.options.properties ?? {}
  return failureText(thrown, maximumPacketSize)
}

/** The Reason String for a failed job. It is valid in MQTT, and fits into a packet, whatever the job has thrown. */
export function failureText(thrown: unknown, maximumPacketSize: number): string {
  const bytes = Math.max(0, Math.min(maxTextBytes, maximumPacketSize - pubackBytes))
  // A broker may close the connection for these characters [MQTT-1.5.4-1, -2].
  const text = errorText(thrown)
    .slice(0, maxTextBytes + 1)
    .replace(/[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/gu, ' ')
  // `encodeInto` takes only whole characters.
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(bytes))
  return text.slice(0, read)
}

/** The message of an error such as `fetch failed` says little without its cause. */
function errorText(thrown: unknown): string {
  try {
    const text = textOf(thrown)
    const cause = thrown instanceof Error && thrown.cause !== undefined ? textOf(thrown.cause) : ''
    return text.includes(cause) ? text : `${text}: ${cause}`
  } catch {
    return 'the job threw a value that cannot be converted to text'
  }
}

function textOf(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value)
  const { message, code, name } = value as Record<string, unknown>
  // A failed connection of Node.js can have an empty message and a code.
  const texts = value instanceof Error ? [message, code, name] : [message]
  return texts.find((text): text is string => typeof text === 'string' && text !== '') ?? JSON.stringify(value)
}
