import { parseAddress } from '../../clients/access/rules/conditions.ts'
import type { z } from 'zod'
import type { Policy } from '../../clients/access/rules/rules.ts'
import type { StoredAccess, StoredUser } from '../../clients/access/stored-access.ts'
import type { ListedUser } from '../../clients/access/login/user-summary.ts'
import { logInRefusal } from '../../clients/access/identity.ts'
import { countDelayed, sumOfPreviews } from '../api/access-changes.ts'
import { accessContract, type ruleQuestion, type ruleVerdict, type userSources } from '../api/access.ts'
import type { NameProof } from '../api/name-proofs.ts'
import type { Reservations } from '../../broker/publish/admission/permission-checks.ts'
import { answerOf, answerRecord } from '../../broker/publish/admission/rule-test.ts'
import type { Definitions } from '../../destinations/definition.ts'
import { type ConfiguredTenants, tenantFault } from '../../clients/limits/tenants.ts'
import { AccessAdmin, type PasswordTools } from '../access/changes.ts'
import { AccessLists } from '../access/lists.ts'
import { unlessRefused } from '../access/refused-log-in.ts'
import type { DeviceServices } from '../devices/device-admin.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { importAttributes } from '../devices/user-attributes.ts'
import { usersByAuthentication } from '../devices/user-authentication.ts'
import { malformed, parseField } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import type { AdminServices } from '../services.ts'

/** The users and rules that a node has loaded. */
export interface AccessInUse extends Record<(typeof userSources)[number], ReadonlyMap<string, ListedUser> | undefined> {
  readonly methods: readonly string[]
  readonly nameProofs?: readonly NameProof[]
  readonly scram: boolean
  readonly policies: readonly Policy[]
  /** Rules of the configuration file. The rules of an acl_file follow. */
  readonly numbered: number
  readonly stored: StoredAccess
  readonly tenants: ConfiguredTenants
  readonly reservations?: Reservations
}

/** Users, groups and permission rules. */
export function accessRoutes(
  access: () => AccessInUse,
  services: DeviceServices & Pick<AdminServices, 'destinations'>,
  scans: DeviceScans,
  passwords: PasswordTools,
): readonly Route[] {
  const { clock } = services
  const lists = new AccessLists(access, clock)
  const admin = new AccessAdmin(access, clock, passwords)
  return bind(accessContract, {
    users: ({ query }) => lists.users(query),
    addUser: (request) => admin.addUser(request),
    updateUser: (request) => admin.updateUser(request),
    async deleteUser(request) {
      const { changed, preview } = await admin.deleteUser(request)
      if (preview === undefined) return { changed }
      const { messages, lostLetters, unreachable = [] } = await countDelayed(request.call, request.body.name)
      const silent = [...new Set([...(preview.unreachable ?? []), ...unreachable])]
      const delayed = messages > 0 && { delayedMessages: messages, ...(lostLetters && { lostLetters }) }
      return { changed, preview: { ...preview, ...delayed, ...(silent.length > 0 && { unreachable: silent }) } }
    },
    importUsers(request) {
      const { attributes, lines, dryRun } = request.body
      if (attributes === undefined) return admin.importUsers(request)
      const importUsers = async () => (lines.length === 0 ? { changed: 0 } : admin.importUsers(request))
      return importAttributes(services, scans, (name) => userIn(access(), name), { attributes, dryRun }, importUsers)
    },
    exportUsers: ({ body }) => lists.usersWithHashes(body),
    authentication: () => usersByAuthentication(scans),
    groups: ({ query }) => lists.groups(query),
    updateGroup: (request) => admin.updateGroup(request),
    deleteGroup: (request) => admin.deleteGroup(request),
    rules: ({ query }) => lists.rules(query),
    addRule: (request) => admin.addRule(request),
    deleteRule: (request) => admin.deleteRule(request),
    test: ({ query }) => testRules(access(), services.destinations.configured, query),
    apply: (request) => admin.apply(request),
    preview: { handle: (request) => admin.preview(request), combine: sumOfPreviews },
  })
}

function userIn({ users, mosquitto, stored }: AccessInUse, name: string): ListedUser | StoredUser | undefined {
  return users?.get(name) ?? mosquitto?.get(name) ?? stored.users.get(name)
}

function testRules(
  access: AccessInUse,
  destinations: Definitions,
  query: z.output<typeof ruleQuestion>,
): z.input<typeof ruleVerdict> {
  const { policies, users, tenants, reservations } = access
  const { user, action, client, retain, will } = query
  if (action === 'sub' && (retain || will)) throw malformed('action: retain and will require pub')
  const known = userIn(access, user)
  const subject = { user, groups: known?.groups ?? [], clientId: client, address: parseAddress(query.address ?? '') }
  const hasTenant = known?.tenant !== undefined
  const answer = parseField('topic', () =>
    answerOf(policies, subject, { ...query, hasTenant, reservations, destinations }),
  )
  const fault = logInRefusal(users?.get(user) ?? {}, client || undefined) ?? tenantFault(tenants, known?.tenant)
  return answerRecord(query, subject, unlessRefused(answer, fault))
}
