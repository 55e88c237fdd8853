import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { ByteStream } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import type { ConnectPacket, SubscribePacket, UnsubscribePacket } from '../../mqtt/packets.ts'
import { connectReasons, MqttError, publishReasons, type Reason, subscribeReasons } from '../../base/message/reason.ts'
import type { Durability } from '../../store/port.ts'
import { DelayedStream, type Delays } from './delayed-stream.ts'
import { MqttHandler, type MqttParts } from '../../broker/mqtt-handler.ts'

export type RefusablePacket = 'connect' | 'subscribe' | 'publish'

interface Refusal {
  readonly packet: RefusablePacket
  readonly reason: Reason
  /** Client id; undefined: any client. */
  readonly client: string | undefined
}

const reasons = { connect: connectReasons, subscribe: subscribeReasons, publish: publishReasons }
const why = 'rejected by the test'

/** The faults that a test has requested. They persist across restarts of the broker. */
export class Faults implements Delays {
  delayMs = 0
  ackDelayMs = 0
  #lostAcks = 0
  readonly #refusals: Refusal[] = []

  loseAcks(count: number): void {
    this.#lostAcks += count
  }

  /** Whether the acknowledgement of the packet that has just arrived is lost. */
  takeLostAck(): boolean {
    return this.#lostAcks > 0 && this.#lostAcks-- > 0
  }

  /** @throws TypeError when the answer to this packet cannot have the reason code */
  refuse(refusal: Refusal): void {
    const { packet, reason } = refusal
    const known = (reasons[packet] as readonly number[] | undefined)?.filter((code) => code >= 0x80)
    if (known === undefined) throw new TypeError(`refuseNext: "${packet}" is not connect, subscribe or publish`)
    if (!known.includes(reason))
      throw new TypeError(`refuseNext: the response to ${packet.toUpperCase()} cannot have the reason code ${reason}`)
    this.#refusals.push(refusal)
  }

  /** The reason code for a packet that is to be refused. */
  take(packet: RefusablePacket, clientId: string): Reason | undefined {
    const at = this.#refusals.findIndex(
      (refusal) => refusal.packet === packet && (refusal.client ?? clientId) === clientId,
    )
    return at < 0 ? undefined : this.#refusals.splice(at, 1)[0]!.reason
  }
}

/** Applies the faults. */
export class FaultyHandler extends MqttHandler {
  readonly #faults: Faults
  readonly #streams = new WeakMap<MqttClient, DelayedStream>()

  constructor(parts: MqttParts, faults: Faults) {
    super(parts)
    this.#faults = faults
  }

  override accept(stream: ByteStream, durability?: Durability, listener?: ListenerRules): MqttClient {
    const delayed = new DelayedStream(stream, this.parts.clock, this.#faults)
    const client = super.accept(delayed, durability, listener)
    this.#streams.set(client, delayed)
    return client
  }

  override connect(from: MqttClient, packet: ConnectPacket): void {
    const reason = this.#faults.take('connect', packet.clientId)
    if (reason === undefined) super.connect(from, packet)
    else from.fail(new MqttError(reason, 'MQTT-3.1.4-2', why))
  }

  override subscribe(from: MqttClient, packet: SubscribePacket): void {
    this.#mayLoseAck(from, packet.packetId)
    const reason = this.#faults.take('subscribe', from.clientId)
    if (reason === undefined) return super.subscribe(from, packet)
    const code = from.version === 5 ? reason : 0x80
    const codes = packet.entries.map(() => code)
    this.parts.gate.sendWhenDurable(from, 0, (client) => client.suback(packet.packetId, codes, why))
  }

  override unsubscribe(from: MqttClient, packet: UnsubscribePacket): void {
    this.#mayLoseAck(from, packet.packetId)
    super.unsubscribe(from, packet)
  }

  override pubrel(from: MqttClient, packetId: number): void {
    this.#mayLoseAck(from, packetId)
    super.pubrel(from, packetId)
  }

  override publish(from: MqttClient, message: Message, packetId: number, isRepeated: boolean): void {
    if (message.qos > 0) this.#mayLoseAck(from, packetId)
    const reason = this.#faults.take('publish', from.clientId)
    if (reason === undefined) return super.publish(from, message, packetId, isRepeated)
    if (message.qos === 0) return
    this.parts.gate.sendWhenDurable(from, 0, (client) => client.receipt(packetId, message.qos, reason, why))
  }

  /**
   * Decided when the packet arrives, not when it is acknowledged: a test may close the connection in between, and the client's second
   * attempt must succeed.
   */
  #mayLoseAck(from: MqttClient, packetId: number): void {
    if (this.#faults.takeLostAck()) this.#streams.get(from)!.loseAck(packetId)
  }
}
