import { timeText } from '../../base/platform/host.ts'
import { api, type ApiCall } from '../api/index.ts'
import { type AdminProblem, notPossible } from '../http/problem.ts'
import type { AccessInUse } from '../routes/access.ts'
import type { DeviceScans } from './scans.ts'
import { certificatesOfUser, removalReason } from './used-certificates.ts'

export interface RemovalParts {
  readonly scans: DeviceScans
  readonly access: () => AccessInUse
  readonly clock: { wall(): number }
}

/** A certificate that expires sooner would expire before its ban is added. */
const minLeftMs = 60_000

/**
 * A certificate proves only a name, so it would authenticate a later user with that name. Call this before a user is removed, because
 * the registry then forgets its devices. The bans name the user too, as other users may share a certificate that only admits them to TLS.
 * @returns bans the certificates with which the user has connected. Rejects with AdminProblem
 */
export async function prepareRevocation(
  { scans, access, clock }: RemovalParts,
  user: string,
  call: ApiCall,
): Promise<() => Promise<void>> {
  if (!access().nameProofs?.includes('certificate')) return async () => {}
  await scans.complete()
  const certificates = await certificatesOfUser(user, scans)
  return async () => {
    const bans = Array.from(certificates, ([fingerprint, { expiresMs }]) => {
      const expiresAt = expiresMs && timeText(Math.max(expiresMs, clock.wall() + minLeftMs))
      return { fingerprint, user, literal: true, reason: removalReason(user), ...(expiresAt && { expiresAt }) }
    })
    // The certificate may already have a longer ban.
    const added = bans.map((ban) =>
      call(api.bans.add, ban).catch((error: AdminProblem) => {
        if (error.code !== 'needs-force') throw error
      }),
    )
    await Promise.all(added).catch((error: Error) => {
      const remedy = `Run "godwit bans add --fingerprint" for ${[...certificates.keys()].slice(0, 20).join(', ')}`
      const why = `the user was removed, but its certificates were not revoked: ${error.message}. ${remedy}`
      throw notPossible(why)
    })
  }
}
