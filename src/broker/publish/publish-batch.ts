import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { BatchSequence, SequenceRefusal } from '../../destinations/log/producer-sequences.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import type { TransactionRefusal } from '../../destinations/stream/transactions.ts'
import type { Message } from '../../base/message/message.ts'
import { assert, MqttError, type Refusal } from '../../base/message/reason.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { fullStore, type Store } from '../../store/port.ts'
import { inOrder } from '../../base/util/in-order.ts'
import type { Admission } from './admission/admission.ts'
import type { LocalDelivery } from './local-delivery.ts'
import type { Receipts } from './receipts.ts'
import { remedies, noCapacity } from '../../base/message/remedies.ts'

type BatchParts = Pick<BrokerServices, 'hooks' | 'observer'>

/** Messages that enter one stream of this node and nothing else: all of them with consecutive offsets, or none. */
export interface Batch {
  /**
   * At least one. They have the topic of the stream, and no properties that belong to the broker. The protocol has checked their
   * sizes, because it names all messages that it refuses.
   */
  readonly messages: readonly Message[]
  readonly sequence: BatchSequence | undefined
  /** The store of the stream, which may be that of a stand-in in this process. */
  readonly store: Store
  /** Asked after the hooks, during which a move may begin. Undefined: this node does not serve the stream now. */
  readonly target: () => HostedDestination | undefined
}

export type BatchResult =
  /** The protocol confirms it in `stream.log.whenDurable`, also if it is a repetition. */
  | { readonly offset: number; readonly stream: MessageStream }
  | {
      readonly refusal: SequenceRefusal | TransactionRefusal | 'not-here' | 'denied' | 'full'
      readonly why?: string
      /** The message that has caused the refusal. Undefined: it may apply to all of them. */
      readonly index?: number | undefined
    }

/** The part of `PublishPort` for producers that choose the partition and are told the offset. */
export class PublishBatch {
  readonly #parts: BatchParts
  readonly #admission: Admission
  readonly #receipts: Receipts
  readonly #delivery: LocalDelivery

  constructor(parts: BatchParts, admission: Admission, receipts: Receipts, delivery: LocalDelivery) {
    this.#parts = parts
    this.#admission = admission
    this.#receipts = receipts
    this.#delivery = delivery
  }

  /** The client is held until `then` is called, which does not happen if it closes before. */
  publish(from: Client, batch: Batch, then: (result: BatchResult) => void): void {
    const admission = this.#admission
    const { messages } = batch
    const { topic } = messages[0]!
    const address = admission.address('publish', topic)
    assert(!(address instanceof MqttError), 'the topic of a stream is an address')
    assert(from.state === 'connected' && from.topicPrefix?.covers(topic) !== false, 'a client publishes in its tenant')
    const publisher = admission.publishers.connected(from)
    const authorize = (message: Message, next: () => void): void =>
      admission.authorize('publish', publisher, address, message, (denied) => {
        if (denied === undefined) return next()
        // As one message, so that a user without permissions cannot use up the rate of its tenant.
        from.allowance?.lend(1, 0)
        this.#receipts.refuseBatch(from, messages, denied, true)
        // Only the acceptance of an earlier message shows that the denial depends on the content.
        const index = messages.indexOf(message)
        then({ refusal: 'denied', why: denied.message, index: index > 0 ? index : undefined })
      })
    // Rules see only the topic, but a hook also sees the payload.
    const asked = this.#parts.hooks.authorizePublish ? messages : messages.slice(0, 1)
    inOrder(asked, authorize, () => then(this.#accept(from, batch)))
  }

  #accept(from: Client, batch: Batch): BatchResult {
    const { messages, sequence, store, target } = batch
    const { owner } = from.session!
    from.allowance?.lend(
      messages.length,
      messages.reduce((sum, { contentBytes }) => sum + contentBytes, 0),
    )
    const hosted = target()
    if (hosted?.stream === undefined) return { refusal: 'not-here' }
    const { stream } = hosted
    const known =
      sequence &&
      (stream.transactions.check(owner, sequence) ?? stream.producers.check(owner, sequence, messages.length))
    if (known !== undefined) return typeof known === 'number' ? { offset: known, stream } : { refusal: known }
    const error = this.#overLimit(hosted, batch, owner)
    if (error !== undefined) {
      this.#receipts.refuseBatch(from, messages, error, false)
      return { refusal: 'full', why: error.message }
    }
    const offset = stream.log.end
    store.atomically(() => {
      this.#delivery.toStream(messages, stream)
      if (sequence) stream.producers.add(owner, sequence, messages.length, offset)
      if (sequence?.isTransactional) stream.transactions.add(owner, sequence, messages.length, offset)
    })
    hosted.checkFull()
    this.#receipts.pace(from, store.next)
    this.#countForClient(from, messages)
    return { offset, stream }
  }

  #overLimit(hosted: HostedDestination, { messages, sequence, store }: Batch, owner: string): Refusal | undefined {
    if (store.full) return fullStore(store)
    const full = hosted.refusalOf(messages)
    if (full !== undefined) return noCapacity(full, remedies.streamFull)
    const { producers, transactions } = hosted.destination
    let why = sequence && producers!.reserve(owner, sequence)
    if (sequence?.isTransactional) why ??= transactions!.refusalOfBatch(owner, sequence)
    return why === undefined ? undefined : noCapacity(why)
  }

  #countForClient(from: Client, messages: readonly Message[]): void {
    const { observer } = this.#parts
    const session = from.session!
    session.published += messages.length
    if (from.output.traffic) from.output.traffic.messagesIn += messages.length
    for (const message of messages) observer.published?.(message, clientIdOf(session.clientId))
  }
}
