// What the admin API shows of queues and messages of AMQP clients, and what it keeps of their declarations.
import type { DestinationItem, SourceDetails, SourceSummary } from '../api/destinations.ts'
import { shownAddress } from '../../destinations/address.ts'
import { decodeArguments, type ExchangeBinding } from '../../destinations/bindings/binding.ts'
import {
  type ClientDefinition,
  declarationOf,
  type Definition,
  isTemporary,
  queueDefaults,
  streamDefaults,
  unlimited,
} from '../../destinations/definition.ts'
import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import {
  decodeTable,
  EncodedField,
  type FieldTable,
  type FieldValue,
  isFieldArray,
  isFieldTable,
  maxFieldDepth,
} from '../../base/message/amqp/field-table.ts'
import { decodeName, routeOf } from '../../base/message/amqp/names.ts'
import type { Message } from '../../base/message/message.ts'
import { malformed } from '../http/problem.ts'

export function declarationField(address: string, definition: Definition): Pick<SourceSummary, 'amqp'> {
  const declared = declarationOf(definition)
  if (declared === undefined) return {}
  const { type, isDurable, isExclusive, isAutoDelete, arguments: encoded } = declared
  return {
    amqp: {
      name: amqpNameOf(address),
      type,
      durable: isDurable,
      exclusive: isExclusive,
      autoDelete: isAutoDelete,
      arguments: shownTable(decodeArguments(encoded)),
      ...(declared.policy !== undefined && { policy: shownTable(decodeArguments(declared.policy)) }),
    },
  }
}

export function amqpNameOf(address: string): string {
  return decodeName(shownAddress(address).slice(address.indexOf('/') + 1))
}

/** Applications make such a queue for each connection or process, so its name soon means nothing. */
export function isShortLived(definition: Definition): boolean {
  const declared = declarationOf(definition)
  return isTemporary(definition) || (declared?.isAutoDelete === true && !declared.isDurable)
}

export function shownBinding({
  exchange,
  routingKey,
  arguments: encoded,
}: ExchangeBinding): NonNullable<SourceDetails['bindings']>[number] {
  return { exchange, routingKey, arguments: shownTable(decodeArguments(encoded)) }
}

export function amqpField(message: Message, withProperties: boolean | undefined): Pick<DestinationItem, 'amqp'> {
  const encoded = message.origin.amqp?.properties
  if (encoded === undefined) return {}
  if (!withProperties) return { amqp: routeOf(message) }
  const { headers, timestamp, ...others } = decodeContentProperties(encoded)
  const properties = {
    ...Object.fromEntries(Object.entries(others).map(([name, value]) => [name, shownValue(value ?? null)])),
    ...(timestamp && { timestamp: Number(timestamp.readBigUInt64BE()) }),
    ...(headers && { headers: shownTable(decodeTable(headers)) }),
  }
  return { amqp: { ...routeOf(message), properties } }
}

/** @param field names the table in an error @throws AdminProblem if AMQP cannot carry it */
export function tableOfJson(json: Readonly<Record<string, unknown>>, field = 'arguments'): FieldTable {
  return valueOfJson(json, field, 0) as FieldTable
}

function valueOfJson(json: unknown, field: string, depth: number): FieldValue {
  if (depth > maxFieldDepth) throw malformed(`${field}: is nested more than ${maxFieldDepth} levels deep`)
  if (typeof json !== 'object' || json === null) return json as FieldValue
  if (Array.isArray(json)) return json.map((item) => valueOfJson(item, field, depth + 1))
  if (Object.keys(json).some((name) => Buffer.byteLength(name) > 255))
    throw malformed(`${field}: a name exceeds 255 bytes`)
  return new Map(Object.entries(json).map(([name, value]) => [name, valueOfJson(value, field, depth + 1)]))
}

export function shownTable(table: FieldTable): Record<string, unknown> {
  return Object.fromEntries(Array.from(table, ([name, value]) => [name, shownValue(value)]))
}

function shownValue(value: FieldValue): unknown {
  if (isFieldTable(value)) return shownTable(value)
  if (isFieldArray(value)) return value.map(shownValue)
  if (value instanceof EncodedField) return shownEncoded(value)
  if (value instanceof Uint8Array) return Buffer.from(value).toString()
  return typeof value === 'bigint' ? String(value) : value
}

/** A timestamp as Unix seconds, and a decimal as a number. */
function shownEncoded({ bytes }: EncodedField): number {
  const field = Buffer.from(bytes)
  return field.toString('latin1', 0, 1) === 'T'
    ? Number(field.readBigUInt64BE(1))
    : field.readInt32BE(2) / 10 ** field[1]!
}

/**
 * The definition after an operator has replaced the settings. What only a declaration can say stays.
 * @param wanted has `unlimited` for a deadline or a number of deliveries that the request leaves out
 */
export function changedDefinition(wanted: ClientDefinition, present: Definition | undefined): ClientDefinition {
  if (present === undefined || present.kind === 'buffer' || present.declared === undefined) {
    const defaults = wanted.kind === 'queue' ? queueDefaults : streamDefaults
    const valueOf = (key: 'ackSeconds' | 'maxDeliveries'): number =>
      (wanted[key] === unlimited ? defaults : wanted)[key]
    return { ...wanted, ackSeconds: valueOf('ackSeconds'), maxDeliveries: valueOf('maxDeliveries') }
  }
  const { declared } = present
  if (wanted.partitions !== undefined)
    throw malformed(
      `${wanted.bindings ? 'filter' : 'partitions'}: a queue or stream declared by an AMQP client cannot have partitions or a filter list`,
    )
  if (isTemporary(present) && wanted.node !== undefined)
    throw malformed('node: a temporary queue stays on the node of its connection')
  if (present.kind === 'stream' || wanted.kind === 'stream') return { ...wanted, declared }
  const { maxPriority, messageTtlMs, deadLetterExchange } = present
  return { ...wanted, declared, maxPriority, messageTtlMs, deadLetterExchange }
}
