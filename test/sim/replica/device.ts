import assert from 'node:assert/strict'
import mqttPacket, { type IPublishPacket, type Packet } from 'mqtt-packet'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { OrderedChannel } from '../ordered-channel.ts'
import type { ReplicatedMachine } from './machine.ts'

const version = { protocolVersion: 5 } as const
const maxInFlight = 20

/** A client with a persistent session, which continues its QoS 1 and 2 exchanges on each connection. */
export class Device {
  /** Its messages that the broker has acknowledged. */
  readonly accepted: string[] = []
  readonly received = new Set<string>()
  /** The PUBLISH or PUBREL that waits for an answer, by packet id. */
  readonly inFlight = new Map<number, Packet>()
  /** The commands for it that a node has confirmed. */
  readonly commands: string[] = []
  /** Such as `$delayed/5/`. */
  topicPrefix = ''
  isSubscribed = false
  #link: { readonly isOpen: () => boolean; readonly send: (packet: Packet) => void; close(): void } | undefined
  #isAccepted = false
  #hasSession = false
  #published = 0
  readonly #unreleased = new Set<number>()

  constructor(
    readonly id: string,
    readonly filter: string,
    readonly qos: 1 | 2,
  ) {}

  get isOpen(): boolean {
    return this.#link?.isOpen() === true
  }

  get isConnected(): boolean {
    return this.isOpen && this.#isAccepted
  }

  connect(machine: ReplicatedMachine): void {
    this.drop()
    const { process, broker, deployment } = machine
    const [up, down] = [new OrderedChannel(deployment.time), new OrderedChannel(deployment.time)]
    const toBroker = (run: () => void) => up.send(deployment.latencyMs(), () => process.enter(run))
    const toDevice = (run: () => void) => down.send(deployment.latencyMs(), () => this.#link === link && run())
    const parser = mqttPacket.parser(version).on('packet', (packet: Packet) => {
      deployment.print?.(`${this.id} from ${machine.name}: ${describe(packet)}`)
      this.#packet(packet)
    })
    const end = () => toDevice(() => this.drop())
    const write = (bytes: Uint8Array, written: () => void) => {
      const copy = Buffer.from(bytes)
      process.endOfTurn(written)
      toDevice(() => parser.parse(copy))
    }
    const logIn = deployment.logInOf(this.id)
    const listener = { ...defaultListenerRules, authName: logIn?.authName }
    const events = broker.accept({ remote: this.id, write, pause() {}, end, destroy: end }, undefined, listener)
    const link = (this.#link = {
      isOpen: () => machine.process === process,
      send: (packet: Packet) => toBroker(() => events.data(mqttPacket.generate(packet, version))),
      close: () => toBroker(() => events.closed()),
    })
    const properties = { sessionExpiryInterval: 100_000 }
    const user = logIn && { username: logIn.username }
    link.send({ cmd: 'connect', clientId: this.id, clean: false, keepalive: 0, properties, ...user, ...version })
  }

  drop(): void {
    this.#link?.close()
    this.#link = undefined
    this.#isAccepted = false
  }

  publish(qos: 1 | 2, bytes: number): void {
    if (!this.isConnected || this.inFlight.size >= maxInFlight) return
    const messageId = ++this.#published
    const payload = `${this.id}-${messageId}`.padEnd(bytes)
    this.#begin({
      cmd: 'publish',
      topic: `${this.topicPrefix}t/${this.id}`,
      messageId,
      qos,
      payload,
      dup: false,
      retain: false,
    })
  }

  #begin(packet: Packet): void {
    this.inFlight.set(packet.messageId!, packet)
    this.#link!.send(packet)
  }

  #packet(packet: Packet): void {
    const messageId = packet.messageId!
    const isRefused = 'reasonCode' in packet && packet.reasonCode >= 0x80
    if (packet.cmd === 'connack' && !isRefused) this.#connected(packet.sessionPresent)
    else if (packet.cmd === 'suback') this.isSubscribed = packet.granted[0] === this.qos
    else if (packet.cmd === 'publish') this.#receive(packet)
    else if (packet.cmd === 'pubcomp') this.inFlight.delete(messageId)
    else if (packet.cmd === 'pubrel') {
      this.#unreleased.delete(messageId)
      this.#link!.send({ cmd: 'pubcomp', messageId })
    } else if (packet.cmd === 'puback' || packet.cmd === 'pubrec') {
      this.inFlight.delete(messageId)
      if (isRefused) return
      this.accepted.push(`${this.id}-${messageId}`)
      if (packet.cmd === 'pubrec') this.#begin({ cmd: 'pubrel', messageId })
    }
  }

  #connected(isPresent: boolean): void {
    const { send } = this.#link!
    assert(isPresent || !this.#hasSession, `the session of ${this.id} is lost`)
    this.#isAccepted = this.#hasSession = true
    if (!this.isSubscribed)
      send({ cmd: 'subscribe', messageId: 0xffff, subscriptions: [{ topic: this.filter, qos: this.qos }] })
    for (const packet of this.inFlight.values()) send(packet.cmd === 'publish' ? { ...packet, dup: true } : packet)
  }

  #receive({ payload, qos, messageId = 0 }: IPublishPacket): void {
    const text = String(payload).trimEnd()
    this.#link!.send({ cmd: qos === 2 ? 'pubrec' : 'puback', messageId })
    if (qos === 2) {
      if (this.#unreleased.has(messageId)) return
      assert(!this.received.has(text), `${this.id} has received ${text} twice`)
      this.#unreleased.add(messageId)
    }
    this.received.add(text)
  }
}

function describe(packet: Packet): string {
  const detail = 'payload' in packet ? String(packet.payload).trimEnd() : 'reasonCode' in packet && packet.reasonCode
  return `${packet.cmd} ${packet.messageId ?? ''} ${detail || ''}`
}
