import type { BanItem } from '../api/bans.ts'
import type { DeviceChoice, Revocation, RevocationRequest } from '../api/devices.ts'
import { api, type ApiCall } from '../api/index.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { noPasswordHash } from '../../clients/access/login/no-password.ts'
import { AdminProblem } from '../http/problem.ts'
import { unlessMissing } from '../http/requests.ts'
import type { AccessInUse } from '../routes/access.ts'
import type { AdminServices } from '../services.ts'
import type { DeviceAdmin } from './device-admin.ts'
import type { DeviceScans } from './scans.ts'
import { certificatesText, usedCertificatesOf } from './used-certificates.ts'
import { plural } from '../../base/util/quantities.ts'

export interface RevocationParts extends Pick<AdminServices, 'collections'> {
  readonly devices: DeviceAdmin
  readonly scans: DeviceScans
  readonly access: () => AccessInUse
}

const banByFile = 'If you have the certificate, ban it with "godwit bans add --fingerprint"'

/**
 * Bans the certificate of a device. The ban names only the fingerprint, so it outlasts the user and applies to any client ID.
 * @throws AdminProblem if no certificate is recorded, it is unclear which one is meant, or a node has not confirmed the ban
 */
export async function revokeCertificate(
  parts: RevocationParts,
  choice: DeviceChoice,
  { fingerprint: chosen, reason, dryRun }: RevocationRequest,
  call: ApiCall,
): Promise<Revocation> {
  const { devices, scans, collections } = parts
  const gaps = await scans.complete()
  const device = await devices.find(choice)
  const { id, user, tenant } = device
  const { known, doubts } = await usedCertificatesOf(device, scans, call)
  const [fingerprint] = chosen !== undefined && known.size > 0 ? [chosen] : known.keys()
  const otherAccess = otherAccessOf(device, parts.access())
  if (gaps.length > 0) otherAccess.push(`The registry may lack its latest connection: ${gaps.join('; ')}.`)
  if (fingerprint === undefined) {
    const why = `nothing was revoked: ${JSON.stringify(id)} ${whyUnknown(device)}.`
    throw new AdminProblem(409, 'no-certificate', [why, ...otherAccess].join(' '))
  }
  const used = `${JSON.stringify(id)} has used ${certificatesText(known)}.`
  const others = new Map(known)
  for (const other of known.keys())
    if (other === fingerprint || (await bansOf(other, call)).some(isRevocation)) others.delete(other)
  // Also if the others are revoked: repeating the request must not ban the replacement.
  if (chosen === undefined && (known.size > 1 || doubts.length > 0)) {
    const why = 'nothing was revoked, because it is unclear which certificate is meant:'
    const remedy = 'Repeat the request with the fingerprint to revoke (--fingerprint).'
    const certificates = Array.from(known, ([fingerprint, use]) => ({ fingerprint, use }))
    throw new AdminProblem(409, 'ambiguous-certificate', [why, used, ...doubts, remedy].join(' '), {}, { certificates })
  }
  // A repeated request verifies a revocation, when the registry may already show the replacement.
  if (!known.has(fingerprint) && (await bansOf(fingerprint, call)).length === 0) {
    const why = `nothing was revoked: ${used} To ban another certificate, run "godwit bans add --fingerprint ${fingerprint}".`
    throw new AdminProblem(409, 'other-certificate', why)
  }
  if (!dryRun) {
    await call(api.bans.add, { fingerprint, reason: reason || `revoked certificate of ${id}` })
    // The ban disconnects only clients that have presented the certificate.
    if (
      device.isConnected &&
      device.certificateExpiresMs === undefined &&
      fingerprint === device.certificateFingerprint
    )
      await unlessMissing(call(api.sessions.disconnect, { id: device.client!, user, tenant })).catch((error: Error) =>
        otherAccess.push(`It may still be connected without the certificate: ${error.message}.`),
      )
  }
  const { sync } = collections
  const unconfirmed = dryRun || !sync ? [] : await new Promise<string[]>((resolve) => sync.whenCopied(resolve))
  const nodes = sync ? [sync.channel.self, ...sync.channel.members().map(({ node }) => node)] : []
  const confirmed = nodes.filter((node) => !unconfirmed.includes(node)).sort()
  const warnings = [
    ...(await sharingOf(device, fingerprint, scans)),
    ...otherCertificatesOf(others),
    ...doubts,
    ...otherAccess,
  ]
  if (unconfirmed.length === 0) return { fingerprint, nodes: dryRun ? [] : confirmed, warnings }
  const why =
    `certificate ${fingerprint} is revoked on ${confirmed.join(', ')}, but ${unconfirmed.join(', ')} did not confirm it ` +
    'and may still accept the certificate. A node receives the revocation when it reconnects; revoke this fingerprint again (--fingerprint) to verify that.'
  throw new AdminProblem(503, 'not-confirmed', [why, ...warnings].join(' '))
}

async function bansOf(fingerprint: string, call: ApiCall): Promise<BanItem[]> {
  const { items } = await call(api.bans.list, { search: fingerprint })
  return items.filter((ban) => ban.fingerprint === fingerprint)
}

/** Whether a ban of a fingerprint is permanent, and applies to every client. */
function isRevocation({ client, user, address, tenant, expiresAt }: BanItem): boolean {
  return (client ?? user ?? address ?? tenant ?? expiresAt) === undefined
}

/** The certificates of the device that the revocation does not cover. @param others those that are known and not revoked */
function otherCertificatesOf(others: ReadonlyMap<string, string>): string[] {
  if (others.size === 0) return []
  return [
    `The revocation does not cover ${certificatesText(others)}. To revoke another certificate, repeat the request with its fingerprint (--fingerprint).`,
  ]
}

function whyUnknown(device: Device): string {
  if (device.naming === 'topic') return 'reports through a gateway, and has no certificate of its own'
  if (device.lastConnectMs === undefined) return `has no recorded connection. ${banByFile}`
  if (device.authentication === undefined) return `has no recorded authentication method or fingerprint. ${banByFile}`
  if (device.authentication === 'certificate')
    return 'connects through a proxy that terminates TLS, so only the proxy sees its certificate. Revoke it at the proxy'
  return 'has not presented a verified certificate to the broker'
}

/** How the device can connect without the certificate. */
function otherAccessOf(device: Device, access: AccessInUse): string[] {
  const { user, authentication, certificateFingerprint, certificateExpiresMs } = device
  if (device.naming === 'topic') return []
  const warnings: string[] = []
  const password = user === undefined ? undefined : passwordRemedyOf(user, access)
  if (password !== undefined)
    warnings.push(`User ${JSON.stringify(user)} can still authenticate with its password. ${password}.`)
  else if (authentication === 'password' || authentication === 'psk' || authentication === 'other')
    warnings.push(
      `Its last connection was not authenticated by a certificate (${authentication}), so check that access too.`,
    )
  else if (access.methods.some((method) => ['sql', 'http', 'jwt', 'psk'].includes(method)))
    warnings.push('A password, token or pre-shared key that is managed outside the user list remains valid.')
  if (authentication === 'certificate' && certificateFingerprint !== undefined && certificateExpiresMs === undefined)
    warnings.push(
      'It last connected through a proxy that terminates TLS, where the revocation has no effect. Revoke its certificate at the proxy too.',
    )
  return warnings
}

/** Undefined: no file or stored user gives this name a password. */
function passwordRemedyOf(name: string, { users, mosquitto, stored }: AccessInUse): string | undefined {
  const remedy = 'Replace it with "godwit users passwd", or remove it by adding --certificate'
  const inFile = users?.get(name)
  if (inFile) {
    const hasPassword = (inFile.password?.text ?? noPasswordHash) !== noPasswordHash || inFile.scram !== undefined
    return hasPassword && !inFile.disabled ? remedy : undefined
  }
  if (mosquitto?.has(name)) return 'Replace it in the Mosquitto password file'
  const user = stored.unused('users') === undefined ? stored.users.get(name) : undefined
  return user && user.password !== noPasswordHash ? `${remedy} (both with --stored)` : undefined
}

/** Some fleets install one certificate on many devices. */
async function sharingOf({ id, user, tenant }: Device, fingerprint: string, scans: DeviceScans): Promise<string[]> {
  let count = 0
  let example: string | undefined
  await scans.read({
    visit(other) {
      if (other.certificateFingerprint !== fingerprint) return
      if (other.id === id && other.user === user && other.tenant === tenant) return
      example ??= other.id
      count++
    },
  })
  if (count === 0) return []
  return [
    `The revocation also affects ${plural(count, 'other device')} with the same certificate, such as ${JSON.stringify(example)}.`,
  ]
}
