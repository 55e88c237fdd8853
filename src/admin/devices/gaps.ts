import type { DeviceFilter } from '../api/devices.ts'
import type { ListGap } from '../../fleet/devices/device.ts'
import { cutText } from '../../base/message/own-text.ts'
import { deviceTest } from './selection.ts'
import { plural } from '../../base/util/quantities.ts'

// Says what the list of devices cannot tell, and which setting would settle it.

export const gapRemedy =
  'give each device a fixed client ID, or its own user with devices.identifyBy: user; ' +
  'exclude backends with devices.groups.NAME.listed: false'

const maxNameChars = 40
const maxListed = 3

export function quotedName(name: string): string {
  return JSON.stringify(name.length > maxNameChars ? `${cutText(name, maxNameChars)}…` : name)
}

function tenantText(tenant: string | undefined): string {
  return tenant === undefined ? '' : ` in tenant ${quotedName(tenant)}`
}

/** For example `nameless clients share the user "pumps"`. */
export function gapSubject({ user, tenant, namedDevice }: ListGap): string {
  const ofTenant = tenantText(tenant)
  if (user === undefined) return `clients${ofTenant} have neither a fixed client ID nor a user`
  const beside = namedDevice === undefined ? '' : ` with the device ${quotedName(namedDevice)}`
  return `clients without a fixed client ID share the user ${quotedName(user)}${ofTenant}${beside}`
}

export function connectedText({ connected, most }: ListGap): string {
  const ofMost = most > connected ? ` of at least ${most}` : ''
  return `${connected}${ofMost} ${connected === 1 ? 'is' : 'are'} connected`
}

/** Whether a missing client could meet a filter. Its state, its times and its id are not known. */
export function gapTest(filter: DeviceFilter): (gap: ListGap) => boolean {
  const { connected, id, search, user, group, tenant, where } = filter
  const isSelected = deviceTest({ id, search, user, group, tenant, where }, 0)
  return ({ device }) => connected !== true && isSelected(device)
}

function gapText(gap: ListGap, subject: string): string {
  const { user, tenant, namedDevice, connected, most } = gap
  // Idle devices and the half-open connections of one device look the same until an older connection sends a packet.
  if (user !== undefined && namedDevice === undefined && connected > 1 && most < 2)
    return (
      `The ${subject} may be incomplete or have duplicates: the user ${quotedName(user)}${tenantText(tenant)} has ${connected} ` +
      'connections without a fixed client ID, and godwit cannot tell several devices from one with half-open connections. ' +
      'For one device, set devices.identifyBy: user. For several, give each a fixed client ID.'
    )
  return (
    `The ${subject} is incomplete, because ${gapSubject(gap)}: ${connectedText(gap)}, and godwit cannot tell which devices are ` +
    'missing. Give each a fixed client ID, or its own user with devices.identifyBy: user.'
  )
}

/** Collects a few sentences for any number of gaps. */
export class GapTexts {
  readonly #first: ListGap[] = []
  #count = 0

  add(gap: ListGap): void {
    if (this.#count++ < maxListed) this.#first.push(gap)
  }

  /** @param subject what is incomplete, such as `list` */
  sentences(subject: string): string[] {
    const shown = this.#first.slice(0, this.#count > maxListed ? maxListed - 1 : maxListed)
    const texts = shown.map((gap) => gapText(gap, subject))
    const others = this.#count - shown.length
    return others === 0 ? texts : [...texts, `The same applies to ${plural(others, 'other user')}.`]
  }
}
