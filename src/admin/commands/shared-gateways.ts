import type { CommandDraft } from '../../fleet/commands/command.ts'
import type { Device } from '../../fleet/devices/device.ts'
import type { Devices } from '../../fleet/devices/devices.ts'
import { gatewayKey, userDeviceKey } from '../../fleet/devices/keys.ts'
import { inSlices, type SliceClock, visitInSteps } from '../../base/util/steps.ts'
import type { DeviceLimit } from '../api/device-limit.ts'
import { beyondLimit } from '../callers/limit.ts'
import { quotedName } from '../devices/gaps.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { limitTest } from '../devices/selection.ts'

interface GatewayParts {
  readonly devices: Pick<Devices, 'hasGateway'>
  /** Of all devices. */
  readonly scans: DeviceScans
  readonly clock: SliceClock
}

type Topics = Pick<CommandDraft, 'topic' | 'answerTopic'>

/**
 * A command goes only to the connections of its recipients. But a gateway passes it on to the device that the topic names, and
 * publishes the answers of all its devices. So if a gateway also serves devices beyond the sender's limit, the topics must name the
 * recipient where the gateway expects a name.
 */
export class SharedGateways {
  readonly #parts: GatewayParts
  readonly #limit: DeviceLimit
  /** The recipients whose user has a gateway. */
  readonly #recipients: Device[] = []
  /** For the devices beyond the limit: the keys of their users and gateways, and of the first levels of their names. */
  readonly #others = new Set<string>()

  constructor(parts: GatewayParts, limit: DeviceLimit) {
    this.#parts = parts
    this.#limit = limit
  }

  add(recipient: Device): void {
    if (this.#parts.devices.hasGateway(recipient)) this.#recipients.push(recipient)
  }

  /** @throws AdminProblem if the command could reach or read a device beyond the limit */
  async check(topics: Topics): Promise<void> {
    const { scans, clock } = this.#parts
    const recipients = this.#recipients
    if (recipients.length === 0) return
    const users = [...new Set(recipients.map(({ user }) => user))]
    const isWithin = limitTest(this.#limit)
    await scans.read({
      names: users.every((user) => user !== undefined) ? users : undefined,
      visit: (device) => void (device.isBehindGateway && !isWithin(device) && this.#addOther(device)),
    })
    await inSlices(
      visitInSteps(recipients, recipients.length, (device) => this.#checkRecipient(device, topics)),
      clock,
    )
  }

  #addOther(device: Device): void {
    const { id } = device
    this.#others.add(userDeviceKey(device)).add(gatewayKey(device, device.gateway!.client))
    for (let end = id.indexOf('/'); end > 0; end = id.indexOf('/', end + 1))
      this.#others.add(prefixKey(device, id.slice(0, end)))
  }

  #checkRecipient(device: Device, topics: Topics): void {
    // A device can move between the gateways of its user, so all of those count.
    if (!this.#others.has(userDeviceKey(device))) return
    const name = quotedName(device.id)
    if (!device.isBehindGateway) {
      const isOneClient = device.naming === 'id' || device.naming === 'connection'
      if (isOneClient && !this.#others.has(gatewayKey(device, device.client ?? device.id))) return
      throw beyondLimit(this.#limit, `a command cannot go to ${name}, which is also the gateway of other devices`)
    }
    const level = device.nameLevel
    if (level === undefined || this.#others.has(prefixKey(device, device.id)))
      throw beyondLimit(this.#limit, `a command cannot go to ${name}: its topics may be those of another device`)
    for (const field of ['topic', 'answerTopic'] as const)
      if (topics[field] !== undefined && topics[field].split('/')[level] !== '%d')
        throw beyondLimit(
          this.#limit,
          `level ${level + 1} of ${field} must be %d: the gateway of ${name} also serves other devices`,
        )
  }
}

/** The topics of the device `kitchen` include those of `kitchen/lamp`. */
function prefixKey(owner: Device, levels: string): string {
  return `${userDeviceKey(owner)}\0${levels}`
}
