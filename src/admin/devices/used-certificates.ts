import { api, type ApiCall, pagesOf } from '../api/index.ts'
import { Reason, reasonName } from '../../base/message/reason.ts'
import { timeText } from '../../base/platform/host.ts'
import type { Device } from '../../fleet/devices/device.ts'
import type { DeviceScans } from './scans.ts'
import { maxEarlierCertificates } from '../../fleet/devices/row.ts'

/** A stolen unit and its replacement are the same device, and either can have connected last. */
export interface UsedCertificates {
  /** Describes the connection of each fingerprint. The first is the one that the device last used. */
  readonly known: ReadonlyMap<string, string>
  /** Why the device may be using a further certificate. */
  readonly doubts: readonly string[]
}

/** The certificate that a device last used, its unexpired earlier ones, and those of its user's other devices and connections. */
export async function usedCertificatesOf(device: Device, scans: DeviceScans, call: ApiCall): Promise<UsedCertificates> {
  const { id, user, tenant, certificateFingerprint: last, earlierCertificates, lastDisconnect } = device
  const known = new Map<string, string>()
  const doubts = new Set<string>()
  const isOfLastConnection = device.certificateExpiresMs !== undefined
  if (last !== undefined) {
    const use = useText(device.client!, device.remote, timeText(device.lastConnectMs!))
    known.set(last, isOfLastConnection ? use : 'an earlier connection')
  }
  for (const [fingerprint, expiresMs] of earlierCertificates)
    known.set(fingerprint, `an earlier connection, valid until ${timeText(expiresMs)}`)
  if (earlierCertificates.size >= maxEarlierCertificates)
    doubts.add(
      `The registry keeps only ${maxEarlierCertificates} earlier certificates, and the device may have used more.`,
    )
  if (isOfLastConnection && lastDisconnect?.reason.includes(reasonName(Reason.sessionTakenOver)))
    doubts.add(
      `A connection from ${lastDisconnect.remote} with the same client ID was taken over, and its certificate may not be recorded.`,
    )
  const { firstConnectMs = Infinity, certificateFromMs = 0 } = device
  if (known.size === 1 && firstConnectMs < certificateFromMs)
    doubts.add(
      'The device first connected before this certificate became valid. Its earlier one has expired, or is not recorded.',
    )
  // Only the name of a user can stand for several clients.
  if (id !== user || device.naming === 'topic') return { known, doubts: [...doubts] }
  for (const [fingerprint, { device: other }] of await certificatesOfUser(user, scans))
    if (!known.has(fingerprint)) known.set(fingerprint, `device ${JSON.stringify(other)}`)
  // The registry has forgotten the devices of an earlier user with this name.
  for (const { fingerprint, reason } of (await call(api.bans.list, { search: removalReason(user) })).items)
    if (fingerprint !== undefined && reason === removalReason(user) && !known.has(fingerprint))
      known.set(fingerprint, 'revoked when the user was removed')
  const online = { user, tenant, state: 'online', limit: 1000 } as const
  for await (const page of pagesOf((cursor?: string) => call(api.sessions.list, { ...online, cursor }))) {
    for (const { fingerprint, client, address, since, ...owner } of page.items)
      if (fingerprint !== undefined && owner.user === user && owner.tenant === tenant)
        known.set(fingerprint, `${useText(client, address, since)}, still connected`)
    for (const node of page.unreachable ?? [])
      doubts.add(`Node ${node} did not respond, and may have a connection with another certificate.`)
  }
  return { known, doubts: [...doubts] }
}

/** The certificates that the registry has for the devices of a user, by fingerprint. */
export async function certificatesOfUser(
  user: string,
  scans: DeviceScans,
): Promise<Map<string, { readonly device: string; readonly expiresMs: number | undefined }>> {
  const found = new Map<string, { device: string; expiresMs: number | undefined }>()
  await scans.read({
    names: [user],
    visit({ id: device, user: owner, certificateFingerprint: last, certificateExpiresMs, earlierCertificates }) {
      if (owner !== user) return
      for (const [fingerprint, expiresMs] of earlierCertificates) found.set(fingerprint, { device, expiresMs })
      if (last !== undefined) found.set(last, { device, expiresMs: certificateExpiresMs })
    },
  })
  return found
}

/** The reason of the bans that the removal of a user adds. */
export function removalReason(user: string): string {
  return `certificate of the removed user ${user}`
}

const maxListed = 10

export function certificatesText(known: Iterable<readonly [fingerprint: string, use: string]>): string {
  const all = [...known].map(([fingerprint, use]) => `${fingerprint} (${use})`)
  const rest = all.length > maxListed ? `; and ${all.length - maxListed} more` : ''
  return all.slice(0, maxListed).join('; ') + rest
}

function useText(client: string, address: string | undefined, since: string): string {
  return `client ${JSON.stringify(client)} from ${address ?? 'an unknown address'} at ${since}`
}
