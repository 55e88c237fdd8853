import type { BrokerServices } from '../../clients/broker-services.ts'
import { Message } from '../../base/message/message.ts'
import { propertyName } from '../../base/message/added-properties.ts'
import type { Attachment, AttachRequest, Consumer } from '../consumer.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { DestinationState } from '../tables.ts'
import { isLostInRestore } from './start.ts'
import type { MessageStream } from './stream.ts'

// An offset is valid only in the stream that gave it. A connected reader knows the identity of that stream
// (`AttachRequest.positions`). For the others, `KnownReaders` has it.

const restartProperty = Uint8Array.of(...propertyName('stream-restarted'), 0, 1, 0x31)

/** Continues the position of a reader, or tells it that the stream is not the one that it has read. */
export function attachReader(
  parts: Pick<BrokerServices, 'clock' | 'host' | 'events'>,
  stream: MessageStream,
  consumer: Consumer,
  asked: AttachRequest,
): readonly [Attachment, number] {
  const { address, client, group, resets } = asked
  const { state, context } = stream.host
  const isWhole = context.directory.partsOf(address) <= 1
  const key = stream.offsetKeyOf(asked)
  const known = stream.storedReader(key)
  const hasLostOffset = isWhole && key !== undefined && !known && stream.host.hasLostOffset(key)
  const { request, isNew } = placeReader(asked, state, hasLostOffset, parts.clock.wall())
  const isRestarted = isNew && isWhole
  const isUntold = known !== undefined && known.offset === known.restartOffset && (group !== undefined || !resets)
  const attached = stream.attach(isRestarted || isUntold ? withRestartNotice(consumer) : consumer, request)
  if (!isRestarted) return attached
  const created = known ? undefined : stream.storedReader(key)
  if (created) created.restartOffset = created.offset
  const why = 'the stream was recreated or restored: reading starts at its oldest new message'
  parts.host.log.warn({ address, client: clientIdOf(client), group }, why)
  parts.events.subscriptionWarning(client, address, why)
  return attached
}

/**
 * Where a consumer continues in a stream. Offsets before its first one, and those in its gaps, are of messages that it never had.
 * @param hasLostOffset its offset was stored in another stream with this address, and is not in this one
 * @returns `isNew`: it has read another stream with this address, so it begins with the oldest message
 */
function placeReader(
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
function withRestartNotice(consumer: Consumer): Consumer {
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
      const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, all, expiresAtMs)
      return consumer.take(copy.withAmqpOriginOf(message), ticket)
    },
    detached: (why) => consumer.detached(why),
  }
}
