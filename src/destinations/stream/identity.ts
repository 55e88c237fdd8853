import { Message } from '../../mqtt/message.ts'
import type { Table } from '../../store/tables/table.ts'
import { propertyName } from '../added-properties.ts'
import type { AttachRequest, Consumer } from '../consumer.ts'
import { hashOf } from '../hash.ts'
import type { MessageStream } from './stream.ts'

// An offset is valid only in the stream that gave it. A connected reader knows the identity of that stream
// (`AttachRequest.positions`). For the others, a deletion leaves a row for each stored offset.

/** Then the oldest rows are dropped. */
const maxDeletedReaders = 10_000
const restartProperty = Uint8Array.of(...propertyName('stream-restarted'), 0, 1, 0x31)

/** Call it before a stream is deleted. */
export function rememberReaders({ address, readers, context }: MessageStream): void {
  const rows = context.tables.deletedReaders
  for (const { key } of readers) if (key !== undefined) rows.set(rowKeyOf(address, key), 1)
  for (const key of rows.keys()) {
    if (rows.size <= maxDeletedReaders) break
    rows.delete(key)
  }
}

/** The rows have moved with their stream. */
export function forgetReaders({ address, context }: MessageStream): void {
  const rows = context.tables.deletedReaders
  for (const key of rows.keys()) if (key.startsWith(`${address}/`)) rows.delete(key)
}

/**
 * Where a consumer continues in the stream with this identity.
 * @returns `isNew`: it has read another stream with this address, so it begins with the oldest message
 */
export function placeReader(
  request: AttachRequest,
  id: string,
  deletedReaders: Table<number>,
): { readonly request: AttachRequest; readonly isNew: boolean } {
  const { address, client, group, positions = {}, resets, keepSeconds } = request
  const offset = positions[id]
  if (offset !== undefined) return { request: { ...request, start: { offset }, resets: false }, isNew: false }
  const key = rowKeyOf(address, group === undefined ? `${address}/client/${client}` : `${address}/group/${group}`)
  const wasStored = (group !== undefined || keepSeconds !== undefined) && deletedReaders.has(key)
  if (wasStored) deletedReaders.delete(key)
  const isNew = Object.keys(positions).length > 0 || (wasStored && (group !== undefined || resets !== true))
  return { request: isNew ? { ...request, start: 'earliest', resets: false } : request, isNew }
}

/** Adds the user property `stream-restarted` to the first message. */
export function withRestartNotice(consumer: Consumer): Consumer {
  let isTold = false
  return {
    get ready() {
      return consumer.ready
    },
    take(message, ticket) {
      if (isTold) return consumer.take(message, ticket)
      isTold = true
      const { topic, qos, source, payloadStart, payloadEnd, properties = new Uint8Array(), expiresAtMs } = message
      const all = Buffer.concat([properties, restartProperty])
      return consumer.take(new Message(topic, qos, false, source, payloadStart, payloadEnd, all, expiresAtMs), ticket)
    },
    detached: (why) => consumer.detached(why),
  }
}

/** A hash, because client ids can be long. */
function rowKeyOf(address: string, key: string): string {
  return `${address}/${hashOf(key)}`
}
