import type { Message } from '../../../base/message/message.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { Client } from '../../../clients/connections/client.ts'
import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import { isCopyOf } from '../../../routing/bridge-id.ts'
import { isBridge } from '../bridges.ts'
import type { DeviceContext } from '../context.ts'

type CopyParts = Pick<BrokerServices, 'retained' | 'clock'>

/** After such a pause, a bridge has sent all of its backlog. */
const backlogPauseMs = 60_000
const packetIds = 65_535
/** Above this, godwit's own bridge numbers its requests apart from its messages. */
const maxSharedId = 65_000

/** The connected bridges of other brokers. */
export class BridgeClients {
  readonly #context: DeviceContext
  readonly #parts: CopyParts
  readonly #copies = new WeakMap<Client, BridgeCopies>()

  constructor(context: DeviceContext, parts: CopyParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Whether the client is a bridge. Call it when it connects, and again when its subscriptions can show that. */
  recognize(client: MqttClient): boolean {
    if (!isBridge(client, this.#context)) return false
    if (client.producer === undefined && !this.#copies.has(client))
      this.#copies.set(client, new BridgeCopies(this.#parts))
    return true
  }

  /** Undefined: the client is no bridge, or marks its copies. */
  copiesOf(client: Client): BridgeCopies | undefined {
    return this.#copies.get(client)
  }
}

/**
 * Recognises the old retained messages that one connection of a bridge sends again. Mosquitto does not mark them, but it numbers all
 * packets with one counter when it queues them. If its first SUBSCRIBE or UNSUBSCRIBE has the packet id n:
 *
 *   before n   the backlog. It has the unacknowledged copies, and in 2.0.11 also one for each topic and each attempt to connect
 *   after n    one copy for each topic, and then new messages
 *
 * The two can arrive interleaved. With QoS 0 there is no backlog. A payload that differs from the one retained here is always new.
 * An equal one may be a new reading too, so only the registry ignores it: an output would lose an acknowledged message.
 */
class BridgeCopies {
  readonly #parts: CopyParts
  /** The retained messages up to this one are from before the connection. */
  readonly #connectSerial: number
  /** That of the first request; 0: it does not show which messages are in the backlog. */
  #requestId: number | undefined = undefined
  /** The packet ids that the backlog has had. Undefined: no more of it is expected. */
  #backlogIds: Set<number> | undefined = undefined
  /** The topics that have only had messages of the backlog. */
  readonly #backlogTopics = new Set<string>()
  /** The last message was in the backlog, or the first other one of its topic. */
  #wasOld: boolean | undefined = undefined
  #messages = 0
  #lastBacklogMs: number

  constructor(parts: CopyParts) {
    this.#parts = parts
    this.#connectSerial = parts.retained.lastSerial
    this.#lastBacklogMs = parts.clock.now()
  }

  /** The bridge has sent SUBSCRIBE or UNSUBSCRIBE. */
  requested(packetId: number): void {
    if (this.#requestId !== undefined) return
    // Only the state of the bridge precedes the first request.
    this.#requestId = this.#messages <= 1 && packetId <= maxSharedId ? packetId : 0
    if (this.#requestId > 0) this.#backlogIds = new Set()
  }

  /** Call it for each message with the retain flag, before that is retained. */
  note(message: Message, packetId: number): void {
    const { name } = message.topic
    const nowMs = this.#parts.clock.now()
    this.#messages++
    if (nowMs - this.#lastBacklogMs >= backlogPauseMs) this.#backlogIds = undefined
    const isBacklog = message.qos > 0 && this.#isInBacklog(packetId)
    const isFirst = this.#isUntouched(name)
    if (isBacklog && isFirst) this.#backlogTopics.add(name)
    this.#wasOld = isBacklog || this.#backlogTopics.delete(name) || isFirst
    if (isBacklog) this.#lastBacklogMs = nowMs
  }

  /** For the message of the last `note`, or the one that has shown the client to be a bridge. */
  mayBeCopy(message: Message): boolean {
    const { name } = message.topic
    const known = (this.#wasOld ?? this.#isUntouched(name)) ? this.#parts.retained.peek(name) : undefined
    return known !== undefined && isCopyOf(known, message)
  }

  #isUntouched(topic: string): boolean {
    return (this.#parts.retained.serialOf(topic) ?? 0) <= this.#connectSerial
  }

  #isInBacklog(packetId: number): boolean {
    const ids = this.#backlogIds
    if (ids === undefined) return false
    const ahead = (packetId - this.#requestId! + packetIds) % packetIds
    if (ahead < packetIds / 4) return false
    if (ahead > packetIds / 2 && ids.size < ids.add(packetId).size) return true
    // New messages would soon reach the ids of the backlog, or the client does not count.
    this.#backlogIds = undefined
    return false
  }
}
