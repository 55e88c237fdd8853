import type { DeviceItem } from './devices.ts'
import { refusalAfterGateway } from './gateway-refusal.ts'

// The CSV export of the device registry, for `godwit devices ls --csv` and the dashboard.

interface CsvColumn {
  readonly head: string
  readonly plain: (device: DeviceItem) => string
}

/** All fields, and a column for each attribute of these devices. A missing value is an empty cell. */
export function csvColumns(devices: readonly DeviceItem[]): CsvColumn[] {
  const names = new Set<string>()
  for (const { attributes } of devices) for (const name of Object.keys(attributes)) names.add(name)
  const column = (head: string, value: (device: DeviceItem) => string | null | undefined): CsvColumn => ({
    head,
    plain: (device) => value(device) ?? '',
  })
  const optional = (head: string, value: (device: DeviceItem) => string | undefined): CsvColumn[] =>
    devices.some((device) => value(device) !== undefined) ? [column(head, value)] : []
  return [
    column('DEVICE', ({ id }) => id),
    column('STATE', ({ state }) => state),
    column('CONNECTED', ({ connected }) => (connected ? 'yes' : 'no')),
    column('LAST MESSAGE', ({ lastMessage }) => lastMessage),
    column('WHY', whyOf),
    column('USER', ({ user }) => user),
    column('TENANT', ({ tenant }) => tenant),
    column('GROUPS', ({ groups }) => groups.join(',')),
    column('ADDRESS', ({ address }) => address),
    column('FIRST CONNECT', ({ firstConnect }) => firstConnect),
    column('LAST CONNECT', ({ lastConnect }) => lastConnect),
    column('LAST DISCONNECT', ({ lastDisconnect }) => lastDisconnect?.at),
    column('LAST REFUSAL', ({ lastRefusal }) => lastRefusal?.at),
    ...optional('UNKNOWN UNTIL', ({ unknownUntil }) => unknownUntil),
    ...optional('OLD PASSWORD UNTIL', ({ oldPasswordUntil }) => oldPasswordUntil),
    ...optional('CERTIFICATE EXPIRES', ({ certificateExpires }) => certificateExpires),
    ...[...names]
      .sort()
      .map((name) =>
        column(name, ({ attributes }) => (Object.hasOwn(attributes, name) ? attributes[name] : undefined)),
      ),
  ]
}

/** Why a device does not report. */
export function whyOf(device: DeviceItem): string | undefined {
  const { state, connected, gateway, lastDisconnect, lastRefusal } = device
  if (gateway?.connected === false)
    return refusalAfterGateway(device) ?? `its gateway ${gateway.client} is not connected`
  if (state === 'refused') return lastRefusal?.reason
  if (state !== 'silent') return undefined
  if (gateway) return `its gateway ${gateway.client} is connected, but reports nothing for it`
  return connected ? 'connected, but publishes nothing' : lastDisconnect?.reason
}
