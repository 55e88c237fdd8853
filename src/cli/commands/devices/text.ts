import { untilText } from '../../../clients/access/login/old-password.ts'
import type { DeviceItem, DeviceSummary } from '../../../admin/api/devices.ts'
import { whyOf } from '../../../admin/api/device-csv.ts'
import { desiredStates } from '../../../fleet/devices/desired-status.ts'
import { type DeviceState, deviceStates } from '../../../fleet/devices/states.ts'
import { type Column, type FieldRow, identifiers, numbers, shortened } from '../../support/output.ts'
import { countText, durationText, plural } from '../../support/text.ts'

// How `godwit devices` shows devices and their counts.

function agoText(time: string): string {
  return `${durationText(Math.max(0, (Date.now() - Date.parse(time)) / 1000))} ago`
}

function attributesOf({ attributes }: DeviceItem): [name: string, value: string][] {
  return Object.entries(attributes).sort(([a], [b]) => (a < b ? -1 : 1))
}

export const listColumns: readonly Column<DeviceItem>[] = [
  identifiers('DEVICE', ({ id }) => id),
  'state',
  { head: 'CONNECTED', plain: ({ connected }) => (connected ? 'yes' : 'no') },
  {
    head: 'LAST MESSAGE',
    plain: ({ lastMessage }) => lastMessage ?? '-',
    shown: ({ lastMessage, unknownUntil }) =>
      lastMessage === null ? '-' : agoText(lastMessage) + (unknownUntil ? ' or later' : ''),
  },
  { head: 'WHY', plain: (device) => whyOf(device) ?? '-' },
  shortened('USER', ({ user }) => user),
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  {
    head: 'ATTRIBUTES',
    plain: (device) =>
      attributesOf(device)
        .map((pair) => pair.join('='))
        .join(', ') || '-',
  },
]

export const certificateColumn: Column<DeviceItem> = {
  head: 'CERTIFICATE EXPIRES',
  plain: ({ certificateExpires }) => certificateExpires ?? '-',
  shown: ({ certificateExpires }) => certificateExpires?.replace(/T(\d\d:\d\d).*/, ' $1 UTC') ?? '-',
}

export const desiredColumns: readonly Column<DeviceItem>[] = [
  { head: 'SYNC', plain: ({ desired }) => desired?.state ?? '-' },
  { head: 'DESIRED', plain: (device) => valuesText(device, 'desired') },
  { head: 'REPORTED', plain: (device) => valuesText(device, 'reported') },
  {
    head: 'SINCE',
    plain: ({ desired }) => desired?.since ?? '-',
    shown: ({ desired }) => (desired ? agoText(desired.since) : '-'),
  },
  { head: 'REASON', plain: ({ desired }) => desired?.reason ?? '-' },
]

function valuesText({ desired }: DeviceItem, side: 'desired' | 'reported'): string {
  const values = Object.entries(desired?.values ?? {})
  return values.map(([name, value]) => `${name}=${value[side] ?? ''}`).join(', ') || '-'
}

export function detailRows(device: DeviceItem): readonly FieldRow[] {
  const { lastDisconnect, lastRefusal, oldPasswordUntil, certificateExpires, desired } = device
  const timeText = (time: string | null): string => (time === null ? 'never' : `${time} (${agoText(time)})`)
  const endingText = (ending: DeviceItem['lastDisconnect']): string | undefined =>
    ending ? `${timeText(ending.at)} ${ending.address}: ${ending.reason}` : undefined
  return [
    ['device', device.id],
    ['id', device.nameless && 'generated, so it is listed only while it is connected'],
    ['state', device.state],
    ['connected', device.connected ? 'yes' : 'no'],
    ['user', device.user],
    ['tenant', device.tenant],
    ['groups', device.groups.join(', ') || undefined],
    ['authentication', device.authentication],
    ['certificate fingerprint', device.certificateFingerprint],
    ['password', oldPasswordUntil && `the old one, valid until ${untilText(oldPasswordUntil)}`],
    [
      'certificate expires',
      certificateExpires && certificateExpires + (device.certificateExpiring ? ' (renew it)' : ''),
    ],
    ['gateway', device.gateway?.client],
    ['topic', device.topics?.[0]],
    ['client', device.client === (device.gateway?.client ?? device.id) ? undefined : device.client],
    ['node', device.node],
    ['address', device.address ?? undefined],
    ['first connect', timeText(device.firstConnect)],
    ['last connect', timeText(device.lastConnect)],
    ['last message', timeText(device.lastMessage) + (device.unknownUntil ? ` or up to ${device.unknownUntil}` : '')],
    ['last disconnect', endingText(lastDisconnect)],
    ['last refusal', endingText(lastRefusal)],
    ['remedy', lastRefusal?.remedy],
    ...attributesOf(device).map((pair) => ['attribute', pair.join('=')] as const),
    ['desired state', desired && `${desired.state} since ${timeText(desired.since)}`],
    ['reason', desired?.why && desired.why + (desired.attempts > 0 ? ` (${plural(desired.attempts, 'attempt')})` : '')],
    ...Object.entries(desired?.values ?? {}).flatMap(([name, value]) => [
      ['desired', `${name}=${value.desired} since ${timeText(value.desiredSince)}, by change ${value.change}`] as const,
      [
        'reported',
        value.reported === null ? `no ${name}` : `${name}=${value.reported} since ${timeText(value.reportedSince)}`,
      ] as const,
    ]),
  ]
}

const verbs: Record<DeviceState, readonly [one: string, more: string]> = {
  active: ['is active', 'are active'],
  silent: ['is silent', 'are silent'],
  refused: ['is being rejected', 'are being rejected'],
  'never-seen': ['has never connected', 'have never connected'],
}

/** `Of 50 devices, 48 are active, and 2 are silent.` */
export function summarySentence({ total, states, incomplete, desired }: DeviceSummary, isFiltered: boolean): string {
  if (total === 0 && incomplete) return 'No devices are currently listed.'
  if (total === 0) return isFiltered ? 'No device matches.' : 'No device has connected yet.'
  const parts = deviceStates
    .filter((state) => state === 'active' || states[state] > 0)
    .map((state) => plural(states[state], ...verbs[state]))
  const listed = parts.length === 1 ? parts[0] : `${parts.slice(0, -1).join(', ')}, and ${parts.at(-1)}`
  const sentence = `Of ${plural(total, 'device')}, ${listed}.`
  if (desired === undefined) return sentence
  const [inSync, pending, stuck] = desiredStates.map((state) => plural(desired[state], 'is', 'are'))
  return `${sentence} Of ${countText(desired.total)} with desired values, ${inSync} in sync, ${pending} pending, and ${stuck} stuck.`
}

type CountRow = NonNullable<DeviceSummary['by']>[number]

/** @param by the attribute whose values name the rows */
export function countColumns(by: string | undefined): Column<CountRow>[] {
  return [
    ...(by === undefined ? [] : [shortened(by.toUpperCase(), ({ value }: CountRow) => value ?? undefined)]),
    numbers('DEVICES', ({ total }) => total),
    ...deviceStates.map((state) => numbers(state.toUpperCase(), ({ states }: CountRow) => states[state])),
    numbers('CONNECTED', ({ connected }) => connected),
  ]
}
