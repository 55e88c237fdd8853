import { Connection } from '../../mqtt/connection.ts'
import type { Session } from '../../sessions/session.ts'
import type { Peer } from './peer.ts'

/** The `Peer` of MQTT: the connection of a client, with its session once CONNECT has been accepted. */
export type Client = Connection<Session>

export function isMqttClient(peer: Peer): peer is Client {
  return peer instanceof Connection
}

/** Whether a client has declared itself a bridge: by the flag of MQTT 3, or as another godwit does with MQTT 5. */
export function isBridge({ bridge, producer }: Pick<Peer, 'bridge' | 'producer'>): boolean {
  return bridge === true || producer !== undefined
}
