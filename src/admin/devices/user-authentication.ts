import type { Device } from '../../fleet/devices/device.ts'
import type { AnswerOf, api } from '../api/index.ts'
import type { DeviceScans } from './scans.ts'

/** A user has the last of these that applies to one of its devices. */
const verdicts = ['certificate', 'other', 'unknown', 'password'] as const
type Verdict = (typeof verdicts)[number]

/** Sorts the users that have a device by how their devices last authenticated, in one scan of the registry. */
export async function usersByAuthentication(
  scans: Pick<DeviceScans, 'complete' | 'read'>,
): Promise<AnswerOf<typeof api.access.authentication>> {
  const incomplete = await scans.complete()
  const ranks = new Map<string, number>()
  const count = (user: string | undefined, verdict: Verdict | undefined): void => {
    if (user !== undefined && verdict) ranks.set(user, Math.max(ranks.get(user) ?? 0, verdicts.indexOf(verdict)))
  }
  await scans.read({
    visit: (device) => count(device.user, verdictOf(device)),
    visitGap: ({ user }) => count(user, 'unknown'),
  })
  const users: Record<Verdict, string[]> = { certificate: [], other: [], unknown: [], password: [] }
  for (const [user, rank] of ranks) users[verdicts[rank]!].push(user)
  return { ...users, incomplete }
}

/** Undefined: it has no connection of its own, because it has never connected or is behind a gateway. */
function verdictOf(device: Device): Verdict | undefined {
  const { authentication } = device
  if (device.naming === 'topic' || device.lastConnectMs === undefined) return undefined
  if (authentication === 'password') return 'password'
  if (authentication === undefined || device.unknownUntilMs() !== undefined) return 'unknown'
  return authentication === 'certificate' ? 'certificate' : 'other'
}
