import { Message } from '../../message/message.ts'
import { propertyName } from '../added-properties.ts'
import type { AttachRequest, Consumer } from '../consumer.ts'
import type { DestinationState } from '../tables.ts'
import { isLostInRestore } from './start.ts'

// An offset is valid only in the stream that gave it. A connected reader knows the identity of that stream
// (`AttachRequest.positions`). For the others, `KnownReaders` has it.

const restartProperty = Uint8Array.of(...propertyName('stream-restarted'), 0, 1, 0x31)

/**
 * Where a consumer continues in a stream. Offsets before its first one, and those in its gaps, are of messages that it never had.
 * @param hasLostOffset its offset was stored in another stream with this address, and is not in this one
 * @returns `isNew`: it has read another stream with this address, so it begins with the oldest message
 */
export function placeReader(
  request: AttachRequest,
  { id = '', first = 0, gaps = [] }: DestinationState,
  hasLostOffset: boolean,
  wallMs: number,
): { readonly request: AttachRequest; readonly isNew: boolean } {
  const { group, positions = {}, resets, start } = request
  const offset = positions[id]
  if (offset !== undefined) return { request: { ...request, start: { offset }, resets: false }, isNew: false }
  if (resets === true && group === undefined && typeof start === 'object' && 'offset' in start)
    if (start.offset > 0 && (start.offset < first || isLostInRestore(gaps, start.offset, wallMs)))
      return { request, isNew: true }
  const isNew = Object.keys(positions).length > 0 || (hasLostOffset && (group !== undefined || resets !== true))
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
