import type { IPublishPacket } from 'mqtt-packet'
import type { RecipientName } from '../../../src/fleet/commands/command.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { ConnectingDevice, type Connection, type DeviceProfile, type Surroundings } from './connecting-device.ts'

/** Commands are identified by their payloads. */
export interface DeviceEnvironment extends Surroundings {
  /** Called before the device records the delivery. */
  delivered(device: SimulatedDevice, text: string, node: string): void
}

/** A device that acknowledges commands and answers questions. During the faults it refuses some commands. */
export class SimulatedDevice extends ConnectingDevice {
  readonly received = new Set<string>()
  readonly acknowledged = new Set<string>()
  readonly refused = new Set<string>()
  readonly #environment: DeviceEnvironment

  constructor(profile: DeviceProfile, environment: DeviceEnvironment) {
    super(profile, environment)
    this.#environment = environment
  }

  is({ id, user, isAnyClient }: RecipientName): boolean {
    return user === this.profile.user && (isAnyClient || id === this.profile.id)
  }

  protected receive(packet: IPublishPacket, { client, machine, afterWork }: Connection): void {
    if (!packet.topic.endsWith('/set')) return
    const text = String(packet.payload).trimEnd()
    this.#environment.delivered(this, text, machine.name)
    this.received.add(text)
    afterWork(() => this.#respond(client, packet))
  }

  #respond(client: TestClient, packet: IPublishPacket): void {
    const { random, hasFaults, log } = this.#environment
    const text = String(packet.payload).trimEnd()
    if (packet.qos > 0) {
      const refuses = hasFaults && this.version === 5 && random.chance(0.05)
      log(`${this.name} ${refuses ? 'refuses' : 'acknowledges'} ${text}`)
      ;(refuses ? this.refused : this.acknowledged).add(text)
      client.answer(packet, refuses ? 0x80 : 0)
    }
    if (text.startsWith('question')) client.publish(`answers/${this.profile.user}`, this.name, 0)
  }
}
