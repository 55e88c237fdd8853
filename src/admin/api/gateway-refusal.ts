import type { DeviceItem } from './devices.ts'

/** A report that was refused after the gateway of the device had left. The gateway may have returned with another user. */
export function refusalAfterGateway({ gateway, lastDisconnect, lastRefusal }: DeviceItem): string | undefined {
  if (gateway?.connected !== false || !lastRefusal || !lastDisconnect) return undefined
  if (Date.parse(lastRefusal.at) < Date.parse(lastDisconnect.at)) return undefined
  return lastRefusal.remedy === undefined ? lastRefusal.reason : `${lastRefusal.reason}; ${lastRefusal.remedy}`
}
