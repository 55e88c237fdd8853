import type { Message } from '../message/message.ts'
import { MqttError, Reason } from '../message/reason.ts'
import type { AckSender } from '../durability/ack-gate.ts'
import type { Client } from '../clients/client.ts'
import type { MemoryGuard } from '../limits/memory.ts'
import type { EventLog } from '../monitoring/events.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import type { Session } from '../sessions/session.ts'
import { type Durability, type Lsn, whyFull } from '../store/port.ts'
import { type Address, beginsWithDollar } from './admission/address.ts'
import { Admission, type AdmissionParts, withoutBrokerProperties } from './admission/admission.ts'
import { publishActions, publishDenial } from './admission/permission-checks.ts'
import { PublishOnce, type PublishOnceParts } from './deduplication/publish-once.ts'
import { PublishDelayed, type PublishDelayedParts } from './delayed/publish-delayed.ts'
import { isExtension, parseExtension } from './extend-topic.ts'
import { MessageRouter, notForwarded, type RouterParts } from './message-router.ts'
import { diskFull, PublishRefusals, type RefusalParts } from './publish-refusals.ts'
import type { PublishSteps } from './publish-steps.ts'
import { type SlowMatchParts, whenMatched } from './slow-match.ts'
import { PublishTransactional, type TransactionalParts } from './transactions/publish-transactional.ts'
import { isTransactional } from './transactions/topic.ts'
import { MovableKind } from './transfer/movable.ts'
import { MovableDeadLetters, MovableDelayed, type MovableMessagesParts } from './transfer/movable-messages.ts'
import type { TransferParts } from './transfer/batch-receiver.ts'
import { StateTransfer } from './transfer/state-transfer.ts'

type StepParts = RouterParts &
  AdmissionParts &
  RefusalParts &
  SlowMatchParts &
  PublishOnceParts &
  PublishDelayedParts &
  TransactionalParts &
  TransferParts &
  MovableMessagesParts

interface PublishParts extends StepParts {
  readonly events: EventLog
  readonly memory: MemoryGuard
}

/**
 * Handles PUBLISH and PUBREL of clients.
 *
 *   PUBLISH ─▶ QoS 2 duplicate? ─▶ allowed? ─▶ room? ─▶ `MessageRouter.route` ─▶ acknowledgement, once on disk
 */
export class PublishHandler {
  readonly router: MessageRouter
  readonly admission: Admission
  readonly refusals: PublishRefusals
  /** Gives a consumer more time. False: it has no messages. Set before the first PUBLISH. */
  extendDeadlines!: (client: Client, seconds: number) => boolean
  readonly #parts: PublishParts
  /** Publishers that are held while too much waits for the disk. */
  #slowed: Client[] = []
  // These are fields because every PUBLISH reads them.
  #full: boolean
  readonly #clustered: boolean
  readonly #once: PublishOnce
  readonly #delayed: PublishDelayed
  readonly #transactional: PublishTransactional
  readonly #again = (from: Client, sent: Message, packetId: number): void => this.publish(from, sent, packetId)

  constructor(parts: PublishParts) {
    this.#parts = parts
    this.router = new MessageRouter(parts)
    this.#full = parts.store.full
    this.#clustered = !parts.cluster.alone
    parts.store.onProgress(() => {
      if (parts.store.full && !this.#full) parts.events.limitReached(whyFull(parts.store))
      this.#full = parts.store.full
      if (this.#slowed.length === 0 || parts.store.behind) return
      for (const client of this.#slowed.splice(0)) client.release()
    })
    this.refusals = new PublishRefusals(parts)
    this.admission = new Admission(parts, this.router, this.refusals)
    const steps = this.#steps()
    this.#once = new PublishOnce(parts, steps)
    this.#delayed = new PublishDelayed(parts, steps, this.#once)
    const transfer = new StateTransfer(parts)
    this.#transactional = new PublishTransactional(parts, steps, this.#once, transfer)
    transfer.register(MovableKind.delayed, new MovableDelayed(parts))
    transfer.register(MovableKind.deadLetters, new MovableDeadLetters(parts))
    transfer.register(MovableKind.messageIds, this.#once.deduplication.movable)
  }

  #steps(): PublishSteps {
    const { store, memory } = this.#parts
    return {
      refusals: this.refusals,
      admission: this.admission,
      highestDurability: store.highestDurability,
      refusal: (message, publisher) => this.router.refusal(message, publisher, store.highestDurability),
      route: (message, from, packetId) =>
        this.router.route(message, from?.session, packetId, store.highestDurability, 'record'),
      record: (from, message, packetId, durability, hasRecipients) =>
        this.router.record(message, hasRecipients, false, from.session, packetId, durability),
      acknowledge: (from, message, packetId, durability, lsn, wait) => {
        if (lsn > 0 && store.behind) this.#slow(from)
        if (memory.slowsPublishers) memory.slow(from)
        this.router.forwarded = wait === undefined ? notForwarded : { nodes: 0, recorded: false, wait }
        if (message.qos > 0) this.#acknowledge(from, message, packetId, durability, lsn, true)
      },
    }
  }

  /** A client has sent PUBLISH. */
  publish(from: Client, sent: Message, packetId: number): void {
    if (from.producer !== undefined && !this.#once.readOffset(from, sent, packetId, this.#again)) return
    if (sent.qos === 2) this.#parts.cluster.receivedQos2(from.session!, packetId, sent, from.isRepeated)
    // A duplicate QoS 2 message is acknowledged but not delivered again [MQTT-4.3.3-10].
    const before = sent.qos === 2 ? from.session!.incomingLsn(packetId) : undefined
    const isWithinRate = from.allowance === undefined || from.allowance.admits(sent)
    if (before !== undefined) return this.#parts.gate.sendWhenDurable(from, before, pubrecAgain, packetId)
    if (!isWithinRate) return this.#overLimit(from, sent, packetId, tooFast)
    if (sent.payloadLength > this.#parts.limits.payloadBytes)
      return this.#overLimit(from, sent, packetId, payloadTooLarge)
    const message = sent.properties === undefined ? sent : withoutBrokerProperties(sent)
    // The usual case, in which all that `Admission` checks is one cached permission.
    const { tree, hooks } = this.#parts
    const { topic } = message
    if (
      beginsWithDollar(topic, from.topicPrefix !== undefined) ||
      hooks.authorizePublish !== undefined ||
      tree.mayBeSlow(topic)
    )
      this.#admit(from, message, packetId)
    else if (mayPublish(from.session!, message)) this.#accept(from, message, packetId)
    else this.#deny(from, message, packetId)
  }

  #deny(from: Client, message: Message, packetId: number): void {
    const permitted = { rights: from.session!.rights, hasTenant: from.topicPrefix !== undefined }
    const denied = publishDenial(
      permitted,
      { kind: 'plain', topic: message.topic },
      publishActions(message.retain, false),
    )
    this.refusals.deny(from, message, packetId, denied!)
  }

  #admit(from: Client, message: Message, packetId: number): void {
    if (isExtension(message.topic)) return this.#extend(from, message, packetId)
    const address = this.admission.address('publish', message.topic)
    if (isTransactional(message.topic)) this.#transactional.publish(from, message, packetId, address)
    else if (address instanceof MqttError) this.refusals.deny(from, message, packetId, address)
    else if (address.kind === 'delayed') this.#delayed.publish(from, message, packetId, address)
    else if (this.#parts.tree.mayBeSlow(message.topic)) this.#matchFirst(from, message, packetId, address)
    else this.#authorize(from, message, packetId, address)
  }

  /** It needs no permission, because it concerns only messages that the client has. */
  #extend(from: Client, message: Message, packetId: number): void {
    const seconds = parseExtension(message.topic)
    if (seconds instanceof MqttError) return this.refusals.deny(from, message, packetId, seconds)
    const hasMessages = this.extendDeadlines(from, seconds)
    this.router.forwarded = notForwarded
    if (message.qos > 0) this.#acknowledge(from, message, packetId, 'memory', 0, hasMessages)
  }

  #matchFirst(from: Client, message: Message, packetId: number, address: Address): void {
    // A denied message is not worth the match.
    if (!mayPublish(from.session!, message)) this.#deny(from, message, packetId)
    else whenMatched(this.#parts, from, message.topic, () => this.#authorize(from, message, packetId, address))
  }

  #overLimit(from: Client, message: Message, packetId: number, error: MqttError): void {
    if (isTransactional(message.topic)) this.#transactional.publish(from, message, packetId, error)
    else this.refusals.reject(from, message, packetId, error.message, error.reason)
  }

  #authorize(from: Client, message: Message, packetId: number, address: Address): void {
    const { admission } = this
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (denied !== undefined) this.refusals.deny(from, message, packetId, denied)
      else this.#accept(from, message, packetId)
    })
  }

  pubrel(from: Client, packetId: number): void {
    const { store, gate } = this.#parts
    const session = from.session!
    const reason = session.releaseIncoming(packetId) ? Reason.success : Reason.packetIdNotFound
    // Recorded even if the id is free already: that may not be on disk yet, and after a crash a new message with this id would be
    // taken for a duplicate.
    const lsn = session.persistent ? store.pubrel(session.number, packetId) : 0
    this.#parts.cluster.releasedQos2(session, packetId)
    if (gate.open(from, lsn)) from.pubcomp(packetId, reason)
    else gate.hold(from, lsn, pubcomp, packetId, reason)
  }

  /** False: the message has no id, or deduplication is off. */
  #acceptOnce(from: Client, message: Message, packetId: number): boolean {
    const key = this.#once.keyOf(from, message)
    if (key !== undefined) this.#once.publish(from, message, packetId, key)
    return key !== undefined
  }

  #accept(from: Client, message: Message, packetId: number): void {
    if (from.producer?.isNumbered === true) return this.#once.publishNumbered(from, message, packetId)
    if (message.properties !== undefined && this.#acceptOnce(from, message, packetId)) return
    const { observer, ledger, store, limits, memory, fullQueues, absentDestinations } = this.#parts
    const session = from.session!
    // A QoS 0 message that is not retained is never stored, so its topic need not be looked up.
    const isStored = message.qos > 0 || message.retain
    const durability = isStored ? this.router.durability(message.topic, from.durability) : 'memory'
    const mayLackRoom = this.#full || fullQueues.any || message.bytes > fullQueues.rooms.smallBytes
    if (mayLackRoom || limits.overflow === 'reject' || this.#clustered || message.retain) {
      const why = this.router.refusal(message, session, durability)
      if (why !== undefined) return this.refusals.reject(from, message, packetId, why)
    }
    observer.published?.(message, clientIdOf(session.clientId))
    session.published++
    const copies = ledger.copies + absentDestinations.keptCopies
    const lsn = this.router.route(message, session, packetId, durability, 'publisher')
    if (lsn > 0 && store.behind) this.#slow(from)
    if (memory.slowsPublishers) memory.slow(from)
    if (message.qos === 0) return
    const awaited = durability === 'memory' ? 0 : lsn
    const isDelivered = ledger.copies + absentDestinations.keptCopies > copies
    this.#acknowledge(from, message, packetId, durability, awaited, isDelivered)
  }

  #acknowledge(
    from: Client,
    message: Message,
    packetId: number,
    durability: Durability,
    lsn: Lsn,
    isDelivered: boolean,
  ): void {
    const { gate } = this.#parts
    if (message.qos === 2) from.session!.addIncoming(packetId, lsn)
    const { wait, nodes } = this.router.forwarded
    const reason = isDelivered || nodes > 0 ? Reason.success : Reason.noMatchingSubscribers
    if (wait !== undefined || !gate.open(from, lsn, durability))
      return gate.hold(from, lsn, ackSenders[durability][message.qos], packetId, reason, durability, wait)
    if (message.qos === 1) from.puback(packetId, reason, undefined, durability)
    else from.pubrec(packetId, reason, undefined, durability)
  }

  /** Too much waits for the disk: holds the publisher until the store has caught up. */
  #slow(from: Client): void {
    from.hold()
    this.#slowed.push(from)
  }
}

const retaining = publishActions(true, false)

function mayPublish(session: Session, { topic, retain }: Message): boolean {
  return retain ? session.rights?.may(retaining, topic) !== false : session.mayPublish(topic)
}

const tooFast = new MqttError(
  Reason.messageRateTooHigh,
  'MQTT-4.3.2',
  'more messages or bytes a second than this client, its user or its tenant may send',
)

const payloadTooLarge = new MqttError(Reason.packetTooLarge, 'godwit', 'the payload is larger than limits.payloadBytes')

// By durability and QoS, created once: a PUBLISH creates no closure.
const ackSenders = {
  replicated: ackSendersOf('replicated'),
  fsync: ackSendersOf('fsync'),
  os: ackSendersOf('os'),
  memory: ackSendersOf('memory'),
}

function ackSendersOf(durability: Durability): readonly [never, AckSender, AckSender] {
  return [
    undefined as never,
    Object.assign(
      (client: Client, packetId: number, reason: number) => client.puback(packetId, reason, undefined, durability),
      { refuse: refusePuback },
    ),
    Object.assign(
      (client: Client, packetId: number, reason: number) => client.pubrec(packetId, reason, undefined, durability),
      { refuse: closeForFullDisk },
    ),
  ]
}

function refusePuback(client: Client, packetId: number): void {
  if (client.version === 5) client.puback(packetId, Reason.quotaExceeded, diskFull)
  else closeForFullDisk(client)
}

/**
 * The message is recorded and will be delivered. A PUBREC with an error would free the packet id, and the client would send the
 * message again as a new one. Without an acknowledgement it repeats the same packet id after it reconnects.
 */
function closeForFullDisk(client: Client): void {
  client.fail(new MqttError(Reason.quotaExceeded, 'MQTT-4.3.2', diskFull))
}

function pubrecAgain(client: Client, packetId: number): void {
  client.pubrecAgain(packetId)
}

function pubcomp(client: Client, packetId: number, reason: number): void {
  client.pubcomp(packetId, reason)
}
