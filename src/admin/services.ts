import type { Broker } from '../broker/broker.ts'
import type { BrokerParts } from '../broker/parts.ts'

/** What the admin API uses of a broker. Each handler picks the members that it uses. */
export type AdminServices = BrokerParts &
  Pick<Broker, 'admission' | 'publishing' | 'destinations' | 'consuming' | 'peers' | 'clearRetained'>

export function adminServices(broker: Broker): AdminServices {
  const { parts, admission, publishing, destinations, consuming, peers } = broker
  return {
    ...parts,
    admission,
    publishing,
    destinations,
    consuming,
    peers,
    clearRetained: (topic) => broker.clearRetained(topic),
  }
}
