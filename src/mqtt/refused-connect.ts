import type { IConnackPacket } from 'mqtt-packet'
import { allowedReason, connackCodes, connackReasons, connectReasons, Reason } from '../base/message/reason.ts'
import type { ProtocolVersion } from './packets.ts'

/**
 * How a CONNECT is refused that can succeed later. mqtt.js stops reconnecting after any CONNACK with an error, but not after a
 * closed connection. `auto` is for applications that read the codes of MQTT 5, and omits them only if a restart can be the cause.
 */
export type TemporaryRefusals = 'auto' | 'code' | 'close'

export const defaultTemporaryRefusals: TemporaryRefusals = 'close'

interface RefusedClient {
  readonly version: ProtocolVersion
  readonly isTool: boolean
  readonly bridge: boolean
  readonly producer: object | undefined
}

/** Whether a client gets no CONNACK for a temporary refusal [MQTT-3.1.4-2]. */
export function omitsConnack(setting: TemporaryRefusals, client: RefusedClient, mayBeRestart: boolean): boolean {
  // Tools and bridges show the code, and would take a closed connection for a broker that lacks their protocol version.
  if (client.isTool || client.bridge || client.producer !== undefined) return false
  return setting === 'close' || (setting === 'auto' && (client.version !== 5 || mayBeRestart))
}

/** Whether this node is stopping or draining, and the CONNACK would name no other server to try. */
export function isPlainDeparture(reason: Reason, serverReference: string | undefined): boolean {
  return departureReasons.includes(reason) && serverReference === undefined
}

/** Undefined: no return code fits, so the connection is closed without CONNACK [MQTT-3.2.2-6 of 3.1.1]. */
export function refusingConnack(
  version: ProtocolVersion,
  reason: Reason,
  properties: NonNullable<IConnackPacket['properties']>,
): IConnackPacket | undefined {
  const reasonCode = allowedReason(connectReasons, connackReasons.get(reason) ?? reason)
  if (version === 5) return { cmd: 'connack', sessionPresent: false, reasonCode, properties }
  const returnCode = departureReasons.includes(reason) ? undefined : connackCodes.get(reasonCode)
  return returnCode === undefined ? undefined : { cmd: 'connack', sessionPresent: false, returnCode }
}

/** No return code of MQTT 3 sends a client to another node. */
const departureReasons: readonly Reason[] = [Reason.serverMoved, Reason.serverShuttingDown]
