import { cutText } from '../../base/message/own-text.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { DeviceName, DeviceOwner } from './device.ts'
import { rowText } from './row.ts'

// The keys of the table `devices`, with U+0001 for each dot:
//
//   d tenant · user · id     a device
//   d tenant · user          a device whose id is its user name, or that is known only by its user
//   g tenant · user · id     a gateway, with its first client id
//   n tenant · user · id     the connection of a nameless client
//   s tenant · user          a `NamelessRecord`
//   u tenant · user          the attributes of a user
//   r node · run · from      a time in which a node was running

const separator = '\u0001'
export const maxNameChars = 256

const kinds = { d: 'device', g: 'gateway', n: 'nameless', s: 'nameless-user', u: 'user', r: 'run' } as const
type KeyKind = (typeof kinds)[keyof typeof kinds]
const kindsByCode: KeyKind[] = []
for (const [letter, kind] of Object.entries(kinds)) kindsByCode[letter.charCodeAt(0)] = kind

/** Undefined: the key comes from a later release. */
export function kindOf(key: string): KeyKind | undefined {
  return kindsByCode[key.charCodeAt(0)]
}

/** A long name ends with its fingerprint, so that it stays different from others. */
export function boundedName(name: string): string {
  return rowText(name.length <= maxNameChars ? name : `${cutText(name, maxNameChars - 23)}~${fingerprint(name)}`)
}

// `join` gives flat strings, which take less memory than concatenated ones.

export function deviceKey({ id, user = '', tenant = '' }: DeviceName): string {
  const owner = [`d${tenant}`, boundedName(user)]
  if (id !== user) owner.push(boundedName(id))
  return owner.join(separator)
}

/** The key of the device that has the name of its user. */
export function userDeviceKey({ user, tenant }: DeviceOwner): string {
  return deviceKey({ id: user ?? '', user, tenant })
}

export function gatewayKey({ user = '', tenant = '' }: DeviceOwner, clientId: string): string {
  return [`g${tenant}`, boundedName(user), boundedName(clientId)].join(separator)
}

export function namelessKey({ id, user = '', tenant = '' }: DeviceName): string {
  return [`n${tenant}`, boundedName(user), id].join(separator)
}

export function namelessUserKey({ user = '', tenant = '' }: DeviceOwner): string {
  return [`s${tenant}`, boundedName(user)].join(separator)
}

export function userKey(user: string, tenant = ''): string {
  return [`u${tenant}`, boundedName(user)].join(separator)
}

/** For any key but that of a run. */
export function nameOf(key: string): DeviceName {
  const userAt = key.indexOf(separator) + 1
  const idAt = key.indexOf(separator, userAt) + 1
  const user = idAt === 0 ? key.slice(userAt) : key.slice(userAt, idAt - 1)
  return {
    id: idAt === 0 ? user : key.slice(idAt),
    user: user || undefined,
    tenant: key.slice(1, userAt - 1) || undefined,
  }
}

/** Whether this is the key of a device without a tenant, whose id is its only name. */
export function hasSingleName(key: string): boolean {
  return key.startsWith(`d${separator}`) && key.indexOf(separator, 2) <= 2
}

export interface RunName {
  readonly node: string
  /** Tells the processes of a node apart, and grows with each start. */
  readonly run: number
  readonly fromMs: number
}

export function runKey({ node, run, fromMs }: RunName): string {
  return [`r${node}`, run, fromMs].join(separator)
}

export function runNameOf(key: string): RunName {
  const [node = '', run, fromMs] = key.slice(1).split(separator)
  return { node, run: Number(run), fromMs: Number(fromMs) }
}
