import type { Policy } from '../../clients/access/rules/rules.ts'
import type { StoredAccess } from '../../clients/access/stored-access.ts'
import type { ListedUser } from '../../clients/access/login/user-summary.ts'
import { countDelayed, sumOfPreviews } from '../api/access-changes.ts'
import { accessContract, type userSources } from '../api/access.ts'
import type { NameProof } from '../api/name-proofs.ts'
import type { Reservations } from '../../broker/publish/admission/permission-checks.ts'
import type { ConfiguredTenants } from '../../clients/limits/tenants.ts'
import { AccessAdmin, type PasswordTools } from '../access/changes.ts'
import { checkEnrolment, type Enrolment } from '../access/enrolment.ts'
import { AccessLists } from '../access/lists.ts'
import type { RewriteRule } from '../../broker/rewrite/rules.ts'
import { type RuleTestServices, testRules } from '../access/test.ts'
import { userIn } from '../access/user-in.ts'
import { affiliationWithin } from '../callers/bounds.ts'
import type { DeviceServices } from '../devices/device-admin.ts'
import { prepareRevocation } from '../devices/removed-user.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { importAttributes } from '../devices/user-attributes.ts'
import { PasswordUses } from '../../clients/access/login/password-uses.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { usersByAuthentication } from '../devices/user-authentication.ts'
import { bind, type Route } from '../http/route.ts'

/** The users and rules that a node has loaded. */
export interface AccessInUse extends Record<(typeof userSources)[number], ReadonlyMap<string, ListedUser> | undefined> {
  readonly methods: readonly string[]
  readonly nameProofs?: readonly NameProof[]
  /** Those of the general `auth` section. */
  readonly certificateGroups?: readonly string[] | undefined
  /** Also true if only a listener's own `auth` has them. */
  readonly hasCertificateGroups?: boolean
  readonly scram: boolean
  readonly policies: readonly Policy[]
  /** Rules of the configuration file. The rules of an acl_file follow. */
  readonly numbered: number
  readonly stored: StoredAccess
  /** Some listeners have their own `auth`. */
  readonly hasListenerAuth?: boolean
  /** Some listeners have `userNameAsClientId`. */
  readonly usesNamesAsIds?: boolean
  /** The configuration file, and the users file. Their paths are absolute. */
  readonly configFile?: { readonly path: string; readonly written: unknown } | undefined
  readonly usersFile?: string | undefined
  readonly tenants: ConfiguredTenants
  readonly reservations?: Reservations
  readonly rewrite?: readonly RewriteRule[] | undefined
  /** Whether a user may log in to the dashboard with its password. */
  readonly isPerson?: (user: Pick<Device, 'tenant' | 'groups'>) => boolean
}

/** Users, groups and permission rules. */
export function accessRoutes(
  access: () => AccessInUse,
  services: DeviceServices & RuleTestServices & Pick<BrokerServices, 'collections' | 'releases'>,
  scans: DeviceScans,
  node: PasswordTools & Enrolment & { readonly name: string },
): readonly Route[] {
  const { clock } = services
  const lists = new AccessLists(access, clock)
  const admin = new AccessAdmin(access, clock, node)
  return bind(accessContract, {
    users: ({ query }) => lists.users(query),
    async addUser(request) {
      const { body, sender, call } = request
      if (!sender?.bounds) return admin.addUser(request)
      const user = { ...body, ...affiliationWithin(sender.bounds, body) }
      await checkEnrolment(node, { devices: services.devices, access: access(), clock, call }, user)
      return admin.addUser({ ...request, body: user })
    },
    updateUser: (request) => admin.updateUser(request),
    async deleteUser(request) {
      const { name, dryRun } = request.body
      // A file that hides the stored user keeps the name.
      const revokes = !dryRun && !access().users?.has(name) && !access().mosquitto?.has(name)
      const revoke = revokes ? await prepareRevocation({ scans, access, clock }, name, request.call) : undefined
      const { preview, ...result } = await admin.deleteUser(request)
      await revoke?.()
      if (preview === undefined) return result
      const { messages, lostLetters, unreachable = [] } = await countDelayed(request.call, request.body.name)
      const silent = [...new Set([...(preview.unreachable ?? []), ...unreachable])]
      const delayed = messages > 0 && { delayedMessages: messages, ...(lostLetters && { lostLetters }) }
      return { ...result, preview: { ...preview, ...delayed, ...(silent.length > 0 && { unreachable: silent }) } }
    },
    importUsers(request) {
      const { attributes, lines, dryRun } = request.body
      if (attributes === undefined) return admin.importUsers(request)
      const importUsers = async () => (lines.length === 0 ? { changed: 0 } : admin.importUsers(request))
      return importAttributes(services, scans, (name) => userIn(access(), name), { attributes, dryRun }, importUsers)
    },
    exportUsers: ({ body }) => lists.usersWithHashes(body),
    removedUsers: ({ body }) => ({ names: body.names.filter((name) => access().stored.wasRemoved(name)) }),
    authentication: () =>
      usersByAuthentication(scans, {
        uses: new PasswordUses(services.collections, clock),
        isPerson: (device) => access().isPerson?.(device) === true,
        olderNodes: services.releases.olderNodes(),
      }),
    groups: ({ query }) => lists.groups(query),
    updateGroup: (request) => admin.updateGroup(request),
    deleteGroup: (request) => admin.deleteGroup(request),
    rules: ({ query }) => lists.rules(query),
    addRule: (request) => admin.addRule(request),
    deleteRule: (request) => admin.deleteRule(request),
    test: (request) => testRules(access(), services, node.name, request),
    apply: (request) => admin.apply(request),
    preview: { handle: (request) => admin.preview(request), combine: sumOfPreviews },
  })
}
