import { Broker } from '../broker/broker.ts'
import type { BrokerCoreOptions, BrokerSettings } from '../broker/options.ts'
import { Fleet, type FleetSettings } from './fleet.ts'

export type FleetBrokerOptions = BrokerCoreOptions & FleetSettings

/** A broker with the list of devices, commands and Sparkplug. */
export class FleetBroker extends Broker {
  readonly fleet: Fleet
  readonly devices: Fleet['devices']
  readonly commands: Fleet['commands']

  constructor(options: FleetBrokerOptions) {
    let fleet!: Fleet
    super(options, (parts, broker) => {
      fleet = new Fleet(parts, broker, options)
      return { clientObserver: fleet, commandOrdering: fleet.delivery, sparkplug: fleet.births }
    })
    this.fleet = fleet
    this.devices = fleet.devices
    this.commands = fleet.commands
  }

  override get sharedBytes(): number {
    return super.sharedBytes + this.devices.bytes + this.commands.bytes
  }

  override reload(settings: BrokerSettings & FleetSettings): void {
    super.reload(settings)
  }
}
