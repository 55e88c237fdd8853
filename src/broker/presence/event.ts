import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import { eventLevel } from '../../base/message/event-topic.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { tenantLevel } from '../../base/message/tenant-name.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'

/** What all events of one connection tell about it. */
export interface Visit {
  readonly user: string | null
  readonly address: string
}

export interface Ending {
  readonly reason:
    | 'disconnect'
    | 'connection-lost'
    | 'keep-alive'
    | 'taken-over'
    | 'shutdown'
    | 'closed-by-broker'
    | 'broker-crashed'
    | 'node-lost'
  readonly detail?: string
}

const maxLevelBytes = 1000

/** @param key of the session */
export function eventTopic(
  event: 'connected' | 'disconnected' | 'silent' | 'active' | 'command' | 'desired',
  key: string,
): string {
  const tenant = tenantOf(key)
  const id = clientIdOf(key)
  const escaped = id.replace(/[%/+#]/g, encodeURIComponent)
  // No escaped id has two percent signs in a row.
  const level = Buffer.byteLength(escaped) > maxLevelBytes ? `%%${fingerprint(id)}` : escaped
  return `${tenant === undefined ? '' : `${tenantLevel}/${tenant}/`}${eventLevel}/${event}/${level}`
}

const brokerReasons = new Map<Reason, Ending['reason']>([
  [Reason.keepAliveTimeout, 'keep-alive'],
  [Reason.sessionTakenOver, 'taken-over'],
  [Reason.serverShuttingDown, 'shutdown'],
  [Reason.serverMoved, 'shutdown'],
])

/** @param error with which the connection was closed */
export function endingOf(error: Error | undefined): Ending {
  if (error === undefined) return { reason: 'disconnect' }
  const detail = (error instanceof ClosedByBroker && error.why) || error.message
  if (error instanceof ClosedByBroker || error instanceof MqttError)
    return { reason: brokerReasons.get(error.reason) ?? 'closed-by-broker', detail }
  return { reason: detail.startsWith('the client left') ? 'disconnect' : 'connection-lost', detail }
}
