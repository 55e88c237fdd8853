import type { FleetBroker } from '../fleet/fleet-broker.ts'
import type { BrokerParts } from '../broker/parts.ts'

/** What the admin API uses of a broker. Each handler picks the members that it uses. */
export type AdminServices = BrokerParts &
  Pick<
    FleetBroker,
    | 'admission'
    | 'publishing'
    | 'destinations'
    | 'consuming'
    | 'clients'
    | 'devices'
    | 'commands'
    | 'desired'
    | 'clearRetained'
  >

export function adminServices(broker: FleetBroker): AdminServices {
  const { parts, admission, publishing, destinations, consuming, clients, devices, commands, desired } = broker
  return {
    ...parts,
    admission,
    publishing,
    destinations,
    consuming,
    clients,
    devices,
    commands,
    desired,
    clearRetained: (topic) => broker.clearRetained(topic),
  }
}
