// The headers that tell where and why a message was sent to a dead-letter exchange, with the names and types of RabbitMQ 4.
import { amqpFactsOf } from '../origin.ts'
import { copyBytes } from '../bytes.ts'
import type { Message } from '../message.ts'
import { decodeContentProperties, encodeContentProperties } from './content-properties.ts'
import { encodeTable, type FieldTable, type FieldValue, splitTable, timestampField } from './field-table.ts'
import { amqpPropertiesOf } from './mqtt-properties.ts'
import { routeOf } from './names.ts'
import { copyHeader, withoutBlindKeys } from './routing-keys.ts'

export interface Death {
  /** As AMQP clients write it. */
  readonly queue: string
  readonly reason: 'rejected' | 'expired' | 'maxlen' | 'delivery_limit'
  readonly unixSeconds: number
}

interface RecordedDeath {
  /** For `Origin.amqp.properties`. They have no expiration. */
  readonly properties: Uint8Array
  /** The queues that have given up the message since a client last rejected it. If they took it again, it would go round forever. */
  readonly cycle: readonly string[]
}

const historyHeader = 'x-death'

/** `x-death` has one entry for each queue and reason, the latest first. The other headers keep their types. */
export function recordDeath(message: Message, death: Death, nowMs: number): RecordedDeath {
  const { queue, reason } = death
  const { expiration, ...properties } = decodeContentProperties(amqpPropertiesOf(message, nowMs))
  const fields = properties.headers && splitTable(properties.headers)
  const { hasDeaths, routingKeys } = amqpFactsOf(message.origin)
  // A client that publishes a message again with these headers begins a new history.
  const history = hasDeaths ? (fields!.get(historyHeader)!.decode() as readonly FieldTable[]) : []
  const { exchange, routingKey } = routeOf(message)
  // The keys of CC no longer apply after a queue has replaced the routing key.
  const keys = routingKeys.length > 1 ? withoutBlindKeys(routingKeys, fields?.get(copyHeader)?.decode()) : [routingKey]
  const same = history.find((entry) => entry.get('queue') === queue && entry.get('reason') === reason)
  const latest = same
    ? new Map(same).set('count', Number(same.get('count')) + 1)
    : firstEntry(death, exchange, keys, expiration)
  const entries = [latest, ...history.filter((entry) => entry !== same)]

  const headers = new Map<string, FieldValue>(fields).set(historyHeader, entries)
  for (const prefix of history.length === 0 ? ['x-first-death', 'x-last-death'] : ['x-last-death'])
    headers.set(`${prefix}-exchange`, exchange).set(`${prefix}-queue`, queue).set(`${prefix}-reason`, reason)
  const encoded = encodeContentProperties({ ...properties, headers: encodeTable(headers) })
  const rejectedAt = entries.findIndex((entry) => entry.get('reason') === 'rejected')
  return {
    properties: copyBytes(encoded, 0, encoded.length),
    cycle: entries.slice(0, rejectedAt < 0 ? undefined : rejectedAt).map((entry) => entry.get('queue') as string),
  }
}

function firstEntry(
  death: Death,
  exchange: string,
  keys: readonly string[],
  expiration: Buffer | undefined,
): FieldTable {
  const entry = new Map<string, FieldValue>()
  if (expiration !== undefined) entry.set('original-expiration', String(Number(expiration.toString())))
  return entry
    .set('count', 1)
    .set('reason', death.reason)
    .set('queue', death.queue)
    .set('time', timestampField(death.unixSeconds))
    .set('exchange', exchange)
    .set('routing-keys', keys)
}
