import type { TlsFailure } from '../../base/message/tls-failure.ts'
import type { DeviceDisconnect } from './device.ts'
import type { DeviceRow, RowRefusal } from './row.ts'

// A problem is a fault that ends several connections of a device in a row. It is stored as the device's own refusal, with the time
// and address of the last disconnect. So the next disconnect ends or renews it.

/** A device that sends a packet so long after CONNACK has recovered. */
export const recoveredAfterMs = 30_000

export interface PendingCommand {
  readonly id: string
  /** The Unix time since which the device could have acknowledged it. */
  readonly sinceMs: number
}

/** What was wrong when a connection ended. */
export interface Faults {
  readonly tls: TlsFailure | undefined
  readonly command: PendingCommand | undefined
}

/** @param earlier the disconnects before this one, the latest first */
export function repeatedFault(
  { tls, command }: Faults,
  { reason }: DeviceDisconnect,
  earlier: readonly DeviceDisconnect[],
): { readonly detail: string; readonly remedy: string } | undefined {
  if (tls && earlier[0]?.reason === reason)
    return {
      detail: `TLS fails repeatedly after authentication: ${tls.why}`,
      remedy:
        "a message may be larger than the device's TLS buffer: enlarge that buffer, make the device request a maximum fragment length, or remove the large queued message, retained message or command",
    }
  // Two connections are not enough, because the first copy often goes to one that a sleeping device has left open.
  if (command && earlier[1] && earlier[1].atMs >= command.sinceMs)
    return {
      detail: `the device repeatedly disconnects without acknowledging command ${command.id}`,
      remedy: `make the device read and acknowledge its messages before it sleeps, and check that the command fits into its MQTT buffer; godwit commands cancel ${command.id} withdraws the command`,
    }
  return undefined
}

export function problemOf(row: Pick<DeviceRow, 'refusal' | 'disconnects'>): RowRefusal | undefined {
  const { refusal } = row
  if (!refusal?.isOwn) return undefined
  const [last] = row.disconnects
  return last?.atMs === refusal.atMs && last.remote === refusal.remote ? refusal : undefined
}
