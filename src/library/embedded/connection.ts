import { generate, type Packet, parser } from 'mqtt-packet'
import type { Bytes, ByteStream } from '../../base/host.ts'
import type { Broker } from '../../broker/broker.ts'
import { defaultListenerRules, type ListenerRules } from '../../mqtt/listener-rules.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'

const programRules: ListenerRules = { ...defaultListenerRules, isProgram: true }
const version5 = { protocolVersion: 5 }

/**
 * An MQTT 5 connection of the host program to its own broker. A write is complete only when its packets are taken, so the broker
 * counts and limits what waits as for any slow client.
 */
export class ProgramConnection implements ByteStream {
  readonly remote = 'program:0'
  /** The broker has ended the connection. Packets can still be taken. */
  isEnded = false
  readonly #client: MqttClient
  readonly #changed: () => void
  readonly #parser = parser(version5)
  readonly #writes: { readonly bytes: Bytes; readonly written: () => void }[] = []
  /** The packets of one write, from `#taken` on. */
  #packets: Packet[] = []
  #taken = 0
  /** The bytes that `flush` sends. */
  #acks: number[] = []

  /** @param changed called while the broker writes, so it must not use the broker at once */
  constructor(broker: Broker, tenant: string | undefined, changed: () => void) {
    this.#changed = changed
    this.#parser.on('packet', (packet) => this.#packets.push(packet))
    this.#client = broker.accept(this, undefined, programRules)
    if (tenant !== undefined) this.#client.topicPrefix = broker.tenants.get(tenant).topicPrefix
  }

  /** Whether the broker has no message left for this connection. */
  get isIdle(): boolean {
    return this.#taken === this.#packets.length && this.#writes.length === 0 && !this.#client.session?.pending
  }

  get isOnline(): boolean {
    return this.#client.session?.connection === this.#client
  }

  /** The next packet from the broker. */
  take(): Packet | undefined {
    while (this.#taken === this.#packets.length) {
      const write = this.#writes.shift()
      if (write === undefined) return undefined
      this.#packets = []
      this.#taken = 0
      // A copy, because a listener may keep or change its payload.
      this.#parser.parse(Buffer.from(write.bytes))
      write.written()
    }
    return this.#packets[this.#taken++]
  }

  send(packet: Packet): void {
    this.flush()
    if (!this.isEnded) this.#client.data(generate(packet, version5))
  }

  /** Adds PUBACK, PUBREC or PUBCOMP to those for the next `flush`. @param first the first byte of the packet */
  acknowledge(first: number, packetId: number): void {
    this.#acks.push(first, 2, packetId >> 8, packetId & 0xff)
  }

  flush(): void {
    if (this.#acks.length === 0) return
    const bytes = Buffer.from(this.#acks)
    this.#acks = []
    if (!this.isEnded) this.#client.data(bytes)
  }

  /** Call it once, after `isEnded` or to give the connection up. */
  close(): void {
    this.isEnded = true
    this.#client.closed()
    for (const { written } of this.#writes.splice(0)) written()
  }

  write(bytes: Bytes, written: () => void): void {
    this.#writes.push({ bytes, written })
    this.#changed()
  }

  /** The program sends only a few bytes for each message that it gets. */
  pause(): void {}

  end(): void {
    this.isEnded = true
    this.#changed()
  }

  destroy(): void {
    this.end()
  }
}
