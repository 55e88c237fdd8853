import type { PasswordUses } from '../../clients/access/login/password-uses.ts'
import type { Device } from '../../fleet/devices/device.ts'
import type { AnswerOf, api } from '../api/index.ts'
import type { DeviceScans } from './scans.ts'

/** A user has the last of these that applies to it or to one of its devices. */
const verdicts = ['certificate', 'dashboard', 'shared', 'other', 'unknown', 'password'] as const
type Verdict = (typeof verdicts)[number]

/** Who needs a password without being a device. */
interface OtherClients {
  readonly uses: Pick<PasswordUses, 'clientOf'>
  /** Whether the user of a device may log in to the dashboard. */
  readonly isPerson: (device: Device) => boolean
  /** They record no such clients. */
  readonly olderNodes: readonly string[]
}

/** Sorts the users that have a device by how their clients last authenticated, in one scan of the registry. */
export async function usersByAuthentication(
  scans: Pick<DeviceScans, 'complete' | 'read'>,
  { uses, isPerson, olderNodes }: OtherClients,
): Promise<AnswerOf<typeof api.access.authentication>> {
  const incomplete = await scans.complete()
  if (olderNodes.length > 0) incomplete.push(`node ${olderNodes[0]} runs an older release, so finish the upgrade`)
  const ranks = new Map<string, number>()
  /** The client that has used the password of such a user is a device, which shows what it uses now. */
  const explained = new Set<string>()
  const count = (user: string | undefined, verdict: Verdict | undefined): void => {
    if (user !== undefined && verdict) ranks.set(user, Math.max(ranks.get(user) ?? 0, verdicts.indexOf(verdict)))
  }
  await scans.read({
    visit(device) {
      const { user } = device
      const verdict = verdictOf(device)
      if (user === undefined || verdict === undefined) return
      count(user, verdict)
      if (isPerson(device)) count(user, 'dashboard')
      if (uses.clientOf(user) === device.client) explained.add(user)
    },
    visitGap: ({ user }) => count(user, 'unknown'),
  })
  const users: Record<Verdict, string[]> = {
    certificate: [],
    dashboard: [],
    shared: [],
    other: [],
    unknown: [],
    password: [],
  }
  for (const user of ranks.keys()) {
    if (uses.clientOf(user) !== undefined && !explained.has(user)) count(user, 'shared')
    users[verdicts[ranks.get(user)!]!].push(user)
  }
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
