import { Connection } from '../../mqtt/connection.ts'
import type { Session } from '../../sessions/session.ts'
import type { Client } from './client.ts'

/** The `Client` of MQTT: a connection, with its session once CONNECT has been accepted. */
export type MqttClient = Connection<Session>

export function isMqttClient(client: Client): client is MqttClient {
  return client instanceof Connection
}
