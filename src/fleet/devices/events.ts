import type { Device } from './device.ts'
import type { DeviceRow } from './row.ts'

export type DeviceEvent = 'silent' | 'active'

export interface DeviceEvents {
  /** Whether this node publishes the events of the cluster now. */
  isResponsible(): boolean
  publish(event: DeviceEvent, device: Device): void
}

/** The event that is still to be published for the present state of a device. */
export function dueEventOf(device: Device, row: DeviceRow): DeviceEvent | undefined {
  if (!device.isEstablished) return undefined
  if (row.silentEventMs > row.activeEventMs) return device.state === 'active' ? 'active' : undefined
  // A device that is locked out has stopped reporting too.
  return device.silentSinceMs === undefined ? undefined : 'silent'
}
