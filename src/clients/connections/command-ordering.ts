import type { Message } from '../../base/message/message.ts'
import type { MqttClient } from './mqtt-client.ts'
import type { Client } from './client.ts'

/**
 * Orders device commands among the other messages of a client. A command bypasses the router and the session's queue, but shares the
 * client's packet ids and in-flight window. The fleet implements this; a broker without it sends no commands.
 */
export interface CommandOrdering {
  /** The `Origin.command.latestMs` of a message that is routed now, which marks it as newer than the open commands. 0: it needs no mark. */
  commandMsOf(message: Message): number

  /** A client has received CONNACK or SUBACK, and its session has begun to send. */
  ready(client: MqttClient): void
  /** The in-flight window or the socket of a client may have space again. */
  wake(client: MqttClient): void

  /** Whether a command uses this packet id. */
  holds(client: MqttClient, packetId: number): boolean
  /** The session has handled a PUBACK, of a command or of any other message. */
  acknowledged(client: MqttClient, packetId: number, reason: number): void
  /** Offers a message whose topic may be special. True: it is an answer to a command, needs no permission, and is not routed. */
  takeAnswer(from: Client, message: Message): boolean
}
