import { Broker } from '../broker/broker.ts'
import type { BrokerCoreOptions, BrokerSettings } from '../broker/options.ts'
import { Fleet, type FleetSettings } from './fleet.ts'

export type FleetBrokerOptions = BrokerCoreOptions & FleetSettings

/** A broker with the list of devices, commands, desired state and Sparkplug. */
export class FleetBroker extends Broker {
  readonly fleet: Fleet
  readonly devices: Fleet['devices']
  readonly commands: Fleet['commands']
  readonly desired: Fleet['desired']

  constructor(options: FleetBrokerOptions) {
    let fleet!: Fleet
    super(options, (parts, broker) => {
      fleet = new Fleet(parts, broker, options)
      return { clientObserver: fleet, commandOrdering: fleet, sparkplug: fleet.births }
    })
    this.fleet = fleet
    this.devices = fleet.devices
    this.commands = fleet.commands
    this.desired = fleet.desired
  }

  override get sharedBytes(): number {
    return super.sharedBytes + this.devices.bytes + this.commands.bytes + this.desired.bytes
  }

  override reload(settings: BrokerSettings & FleetSettings): void {
    super.reload(settings)
  }
}
