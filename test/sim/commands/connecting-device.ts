import type { IPublishPacket } from 'mqtt-packet'
import { TestClient } from '../../cluster/support/client.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { OrderedChannel } from '../ordered-channel.ts'
import type { Process } from '../process.ts'
import type { SimulationRandom } from '../random.ts'

export interface DeviceProfile {
  readonly id: string
  /** A name with "@" belongs to a tenant. */
  readonly user: string
  readonly filter: string
  readonly qos: 0 | 1 | 2
  /** Chosen at random by default. */
  readonly version?: 4 | 5 | undefined
  readonly isPersistent?: boolean
}

/** What a device needs of its simulation. */
export interface Surroundings {
  readonly random: SimulationRandom
  readonly hasFaults: boolean
  readonly log: (line: string) => void
}

/** One connection of a device. */
export interface Connection {
  readonly client: TestClient
  readonly machine: Machine
  readonly process: Process
  /** Runs a function after the earlier work on this connection, unless the connection has ended by then. */
  readonly afterWork: (run: () => void) => void
}

/** A client that moves between nodes. It does one thing at a time, which can take over a second during the faults. */
export abstract class ConnectingDevice {
  readonly name: string
  /** The simulated time at which the present connection had its subscription. */
  subscribedMs = Infinity
  protected readonly version: 4 | 5
  protected connection: Connection | undefined = undefined
  readonly #surroundings: Surroundings
  readonly #isPersistent: boolean
  #hasSubscribed = false
  #awaitsConnack = false

  constructor(
    readonly profile: DeviceProfile,
    surroundings: Surroundings,
  ) {
    this.name = profile.id === profile.user ? profile.id : `${profile.id} of ${profile.user}`
    this.#surroundings = surroundings
    this.version = profile.version ?? surroundings.random.pick([4, 5] as const)
    this.#isPersistent = profile.isPersistent ?? surroundings.random.chance(0.5)
  }

  get isOpen(): boolean {
    const { connection } = this
    return connection !== undefined && connection.client.state !== 'closed' && !connection.process.isOver
  }

  get isSubscribed(): boolean {
    return this.isOpen && this.subscribedMs < Infinity
  }

  /** An earlier connection stays open until the broker closes it, but the device no longer reads from it. */
  connect(machine: Machine): void {
    const { name, broker, process, testCluster } = machine
    const { random, log } = this.#surroundings
    const { id, user, filter, qos } = this.profile
    log(`${this.name} connects to ${name}`)
    // The CONNACK that the device has missed may have said that its session is new.
    if (this.#awaitsConnack) this.#hasSubscribed = false
    this.#awaitsConnack = true
    this.subscribedMs = Infinity
    const [lane, work] = [new OrderedChannel(testCluster.time), new OrderedChannel(testCluster.time)]
    const later = (run: () => void): void => lane.send(testCluster.latencyMs(), () => process.enter(run))
    const client = new TestClient(
      id,
      broker,
      { later },
      {
        username: user,
        version: this.version,
        acks: false,
        receiveMaximum: random.pick([1, 2, 50]),
        ...(this.#isPersistent && { clean: false, expirySeconds: 10_000 }),
      },
    )
    const afterWork = (run: () => void): void =>
      work.send(this.#workMs(), () => connection === this.connection && this.isOpen && run())
    const connection: Connection = (this.connection = { client, machine, process, afterWork })
    client.onPacket = (packet) => {
      if (connection !== this.connection) return
      if (packet.cmd === 'connack' && (packet.reasonCode ?? packet.returnCode) === 0) {
        this.#awaitsConnack = false
        this.#hasSubscribed &&= packet.sessionPresent
        this.start(connection, () => this.#hasSubscribed || client.subscribe(filter, qos))
      } else if (packet.cmd === 'suback') {
        this.#hasSubscribed = packet.granted[0] === qos
        if (!this.#hasSubscribed) client.drop()
      } else if (packet.cmd === 'publish') this.receive(packet, connection)
      if (this.#hasSubscribed && !this.#awaitsConnack)
        this.subscribedMs = Math.min(this.subscribedMs, testCluster.time.now())
    }
  }

  drop(): void {
    if (!this.isOpen) return
    this.#surroundings.log(`${this.name} closes its connection`)
    this.connection!.client.drop()
  }

  /** Called for CONNACK. @param subscribe does nothing if the session has the subscription */
  protected start({ afterWork }: Connection, subscribe: () => unknown): void {
    afterWork(subscribe)
  }

  /** Called when a message arrives, which is before the device has time for it. */
  protected abstract receive(packet: IPublishPacket, connection: Connection): void

  #workMs(): number {
    const { random, hasFaults } = this.#surroundings
    return random.below(random.pick(hasFaults ? [5, 50, 1500] : [5, 50]))
  }
}
