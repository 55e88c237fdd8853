import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { TestClient } from '../../cluster/support/client.ts'
import { type Consumption, numberOf } from './model.ts'
import type { DestinationSimulation } from './simulation.ts'

export interface Role {
  readonly filter: string
  readonly qos: 1 | 2
  readonly isPersistent: boolean
  readonly seen: Consumption
}

/** A client that consumes, and that refuses or delays messages while the simulation has faults. */
export class SimulatedConsumer {
  client: TestClient | undefined = undefined
  #hasSubscribed = false
  #awaitsConnack = false
  /** For a single reader: the offset after the highest one that it has received. */
  #next = 0

  constructor(
    readonly id: string,
    readonly role: Role,
    readonly simulation: DestinationSimulation,
  ) {}

  /** An earlier connection stays open until the broker closes it. */
  connect(node: string): void {
    const { role, simulation } = this
    // The CONNACK that it has missed may have said that its session is new.
    if (this.#awaitsConnack) this.#hasSubscribed = false
    this.#awaitsConnack = true
    const client = (this.client = simulation.dial(node, this.id, {
      acks: false,
      receiveMaximum: simulation.random.pick([1, 4, 50]),
      ...(role.isPersistent && { clean: false, expirySeconds: 10_000 }),
    }))
    const inFlight = new Map<number | undefined, number>()
    client.onPacket = (packet) => {
      if (packet.cmd === 'connack' && packet.reasonCode === 0) this.#subscribe(client, packet.sessionPresent)
      else if (packet.cmd === 'pubrel') role.seen.release(inFlight.get(packet.messageId)!)
      else if (packet.cmd === 'suback') {
        this.#hasSubscribed = packet.granted[0] === role.qos
        if (!this.#hasSubscribed) client.drop()
      } else if (packet.cmd === 'publish') {
        inFlight.set(packet.messageId, numberOf(packet))
        this.#receive(client, packet)
      }
    }
  }

  get #isReader(): boolean {
    return this.role.filter.startsWith('$stream/')
  }

  #subscribe(client: TestClient, isPresent: boolean): void {
    const { filter, qos } = this.role
    if (client === this.client) this.#awaitsConnack = false
    this.#hasSubscribed &&= isPresent
    if (!this.#hasSubscribed) client.subscribe(filter, qos, { 'stream-offset': `${this.#next}` })
    else if (this.simulation.random.chance(0.3)) client.subscribe(filter, qos)
  }

  #receive(client: TestClient, packet: IPublishPacket): void {
    const { seen, filter } = this.role
    const { random, offsets, cluster, hasFaults } = this.simulation
    const message = numberOf(packet)
    const offset = filter.includes('$stream/') ? offsets.check(packet) : 0
    seen.record('received', message)
    if (this.#isReader) {
      assert(offset <= this.#next, `${this.id}: gap from offset ${this.#next} to ${offset}`)
      this.#next = Math.max(this.#next, offset + 1)
      seen.record('acknowledged', message)
    }
    const refuses = hasFaults && !this.#isReader && random.chance(0.05)
    const workMs = hasFaults ? random.below(random.chance(0.03) ? 2500 : 40) : 0
    if (workMs > 2000) client.publish('$queue/$extend/3', '', 0)
    cluster.time.after(workMs, () => {
      if (client.state === 'closed') return
      if (!refuses) seen.record('acknowledged', message)
      client.answer(packet, refuses ? 0x80 : 0)
    })
  }
}
