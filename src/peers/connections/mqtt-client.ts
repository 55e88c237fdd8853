import { Connection } from '../../mqtt/connection.ts'
import type { Session } from '../../sessions/session.ts'
import type { Peer } from './peer.ts'

/** The `Peer` of MQTT: the connection of a client, with its session once CONNECT has been accepted. */
export type Client = Connection<Session>

export function isMqttClient(peer: Peer): peer is Client {
  return peer instanceof Connection
}
