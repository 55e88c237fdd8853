import { isName } from '../../../../clients/access/identity.ts'
import { parseHash } from '../../../../clients/access/login/password-hash.ts'
import { type Action, actions, type Rule, type Who } from '../../../../clients/access/rules/rules.ts'
import type { UserFields } from '../../../../clients/access/login/users-file.ts'
import { definedOnly } from '../../../../base/util/defined-only.ts'
import { type CheckKind, overturns, type RankedCheck, RoleChecks } from './checks.ts'
import type { DynamicSecurity, PluginClient } from './file.ts'

//   client ─▶ its roles, then those of its groups, by priority ─▶ checks ─┐
//                                                                         ├─▶ for each check: who has it ─▶ rules
//   anonymous group ─▶ its roles ─▶ checks ───────────────────────────────┘
//
// A rule names a group unless that would change a decision for one of its members, and other users by name. So each user gets the
// decisions of its own checks.

export interface PluginDefinitions {
  readonly users: Readonly<Record<string, UserFields>>
  readonly permissions: readonly Rule[]
  /** What differs from Mosquitto. */
  readonly differences: readonly string[]
}

/** Allows nothing. Without any rule, everything would be allowed. */
export const denyAll: Rule = { effect: 'deny', who: { everybody: true }, actions, topics: ['#'] }

/** A user, or a group of godwit: one of the plugin, or `role:NAME` for a role that clients have directly. */
interface RoleHolder {
  readonly name: string
  /** In the order of the checks. */
  readonly roles: readonly string[]
}

interface ImportedUser extends RoleHolder {
  readonly groups: readonly string[]
  /** Undefined: it has no usable password. */
  readonly fields: UserFields | undefined
}

/**
 * The users and rules that allow what the plugin allowed, and nothing more.
 * @param usesGroups false: rules name all users, because a certificate has no groups unless its user is listed
 * @param takesCertificates clients without a password become users with `certificate: true`
 */
export function pluginDefinitions(
  file: DynamicSecurity,
  usesGroups: boolean,
  takesCertificates = false,
): PluginDefinitions {
  const differences = new Set<string>()
  const note = (text: string): void => void differences.add(text)
  const checks = new RoleChecks(file, note)
  const groupRoles = new Map(file.groups.map(({ groupname, roles }) => [groupname, rolesInOrder(roles)]))
  const { users, groups } = holdersOf(file, groupRoles, takesCertificates, note)
  const anonymous = groupRoles.get(file.anonymousgroup ?? '') ?? []
  const rules = rulesOf(whoByCheck(checks, users, usesGroups ? groups : [], anonymous, note))
  noteDifferences(file, note)
  return {
    users: Object.fromEntries(users.flatMap(({ name, fields }) => (fields ? [[name, fields]] : []))),
    // The priority lets later rules of the file grant access.
    permissions: rules.length > 0 ? rules : [{ ...denyAll, priority: -1 }],
    differences: [...differences],
  }
}

/** The highest priority first, then by the bytes of the names. Of a repeated name, the first entry counts. */
function inOrder(entries: readonly (readonly [name: string, priority: number])[]): string[] {
  return [...new Map(entries.toReversed())]
    .sort(([a, ofA], [b, ofB]) => ofB - ofA || Buffer.compare(Buffer.from(a), Buffer.from(b)))
    .map(([name]) => name)
}

function rolesInOrder(roles: PluginClient['roles']): string[] {
  return inOrder(roles.map(({ rolename, priority }) => [rolename, priority]))
}

function holdersOf(
  file: DynamicSecurity,
  groupRoles: ReadonlyMap<string, readonly string[]>,
  takesCertificates: boolean,
  note: (text: string) => void,
): { users: ImportedUser[]; groups: RoleHolder[] } {
  const memberships = new Map(file.clients.map(({ username }) => [username, [] as [string, number][]]))
  for (const { groupname, clients } of file.groups)
    for (const { username, priority } of clients) memberships.get(username)?.push([groupname, priority])
  const groups = new Map([...groupRoles].filter(([name]) => isName(name)))
  const users = file.clients.flatMap((client): ImportedUser[] => {
    const name = client.username
    const noteOfClient = (text: string): void => note(`client "${name}": ${text}`)
    if (!isName(name)) return (noteOfClient('omitted: the name is too long, or has control characters'), [])
    const [own, joined] = [rolesInOrder(client.roles), inOrder(memberships.get(name)!)]
    for (const { groupname } of client.groups)
      if (!joined.includes(groupname))
        noteOfClient(`as in Mosquitto, it is not a member of "${groupname}", which does not list it`)
    const asGroups = own.filter((role) => isName(`role:${role}`) && !groupRoles.has(`role:${role}`))
    for (const role of asGroups) groups.set(`role:${role}`, [role])
    const names = [...asGroups.map((role) => `role:${role}`), ...joined.filter(isName)]
    const roles = [...new Set([...own, ...joined.flatMap((group) => groupRoles.get(group)!)])]
    const logIn = logInOf(client, takesCertificates, noteOfClient)
    const fields = logIn && { ...logIn, ...(names.length > 0 && { groups: names }) }
    return [{ name, roles, groups: fields ? names : [], fields }]
  })
  return { users, groups: [...groups].map(([name, roles]) => ({ name, roles })) }
}

function logInOf(
  client: PluginClient,
  takesCertificates: boolean,
  note: (text: string) => void,
): UserFields | undefined {
  const { encoded_password, password, salt, iterations, clientid } = client
  const text = encoded_password ?? (password && `$7$${iterations}$${salt}$${password}`)
  const hash = text ? parseHash(text) : takesCertificates ? undefined : 'is missing'
  if (typeof hash === 'string') return void note(`it has rules, but no entry in the users file: its password ${hash}`)
  const isBindable = clientid === undefined || isName(clientid)
  if (!isBindable) note('it is disabled: its client ID is empty or too long, or has control characters')
  return {
    ...(hash ? { password: hash.text } : { certificate: true }),
    ...(isBindable && definedOnly({ clientId: clientid })),
    ...((client.disabled || !isBindable) && { disabled: true }),
  }
}

/** Each different check, with the clients that have it. */
function whoByCheck(
  checks: RoleChecks,
  users: readonly ImportedUser[],
  groups: readonly RoleHolder[],
  anonymous: readonly string[],
  note: (text: string) => void,
): [RankedCheck, Who][] {
  const all = new Map<string, { check: RankedCheck; anonymous?: true; groups: Set<string>; users: string[] }>()
  const cache = new Map<string, ReadonlySet<string>>()
  const keysOf = (roles: readonly string[]): ReadonlySet<string> =>
    cache.getOrInsertComputed(JSON.stringify(roles), () => {
      const keys = new Set<string>()
      for (const check of checks.ranked(roles)) {
        const key = JSON.stringify([check.kind, check.priority, check.effect, check.filters, check.topic])
        if (!all.has(key)) all.set(key, { check, groups: new Set(), users: [] })
        keys.add(key)
      }
      return keys
    })
  const checkOf = (key: string): RankedCheck => all.get(key)!.check
  // One member for each list of checks, because most members have the same.
  const members = new Map(groups.map(({ name }) => [name, new Map<ReadonlySet<string>, string>()]))
  for (const { name, roles, groups: joined } of users)
    for (const group of joined) members.get(group)?.getOrInsert(keysOf(roles), name)
  for (const { name: group, roles } of groups) {
    const whole = keysOf(roles)
    const exceptions = new Map<string, string>()
    for (const [keys, member] of members.get(group)!) {
      const own = [...keys].map(checkOf)
      for (const key of whole) if (!keys.has(key) && overturns(checkOf(key), own)) exceptions.getOrInsert(key, member)
    }
    // With only some of its checks, a later member could get a right without the denial that limits it.
    const broken = new Set([...exceptions.keys()].map((key) => checkOf(key).kind))
    for (const key of whole) {
      const { kind, effect, topic } = checkOf(key)
      const member = exceptions.get(key)
      if (effect === 'allow' ? !broken.has(kind) : member === undefined) all.get(key)!.groups.add(group)
      else if (effect === 'deny')
        note(
          `group "${group}": later members do not get the denial of "${topic}", because "${member}" has an exception`,
        )
    }
  }
  for (const { name, roles, groups: joined } of users)
    for (const key of keysOf(roles)) {
      const holders = all.get(key)!
      if (!joined.some((group) => holders.groups.has(group))) holders.users.push(name)
    }
  for (const key of keysOf(anonymous)) all.get(key)!.anonymous = true
  const listed = (names: Iterable<string>): string[] | undefined => ([...names].length > 0 ? [...names] : undefined)
  return [...all.values()]
    .map(({ check, anonymous, groups, users }): [RankedCheck, Who] => [
      check,
      definedOnly({ anonymous, users: listed(users), groups: listed(groups) }),
    ])
    .filter(([, who]) => Object.keys(who).length > 0)
}

const actionsByKind: Readonly<Record<CheckKind, readonly Action[]>> = {
  publish: ['publish', 'retain', 'will'],
  subscribe: ['subscribe'],
  shared: ['shared'],
  receive: ['receive'],
}

/** Joins the topics of equal checks, and then the actions of equal topics. */
function rulesOf(checks: readonly (readonly [RankedCheck, Who])[]): Rule[] {
  const single = checks.map(([{ kind, effect, topic, priority, filters }, who]): Rule => ({
    effect,
    who,
    actions: actionsByKind[kind],
    topics: [topic],
    // Without a priority, the broker would reject a denial that a wider filter gets around, as it does in Mosquitto.
    ...definedOnly({
      priority: priority || (effect === 'deny' && kind === 'subscribe' && !filters ? 0 : undefined),
      filters,
    }),
  }))
  return joinedBy('actions', joinedBy('topics', single)).sort((a, b) => (b.priority ?? 0) - (a.priority ?? 0))
}

function joinedBy(field: 'topics' | 'actions', rules: readonly Rule[]): Rule[] {
  const byRest = new Map<string, readonly [Rule, string[]]>()
  for (const rule of rules) {
    const rest = JSON.stringify({ ...rule, [field]: undefined })
    byRest.getOrInsertComputed(rest, () => [rule, []])[1].push(...rule[field])
  }
  return [...byRest.values()].map(([rule, values]) => ({ ...rule, [field]: values }))
}

function noteDifferences(file: DynamicSecurity, note: (text: string) => void): void {
  const known = new Set(file.roles.map(({ rolename }) => rolename))
  for (const { roles } of [...file.clients, ...file.groups])
    for (const { rolename } of roles) if (!known.has(rolename)) note(`role "${rolename}" is used, but not defined`)
  if (!file.defaultaclaccess.unsubscribe)
    note('the default denial of UNSUBSCRIBE is omitted: a client can always unsubscribe')
  if (file.hasPlaceholders)
    note('a shared subscription needs ACLs that allow both its filter and $share/GROUP/FILTER, such as the pattern #')
  const hasAllowingPlaceholder = ({ acls }: DynamicSecurity['roles'][number]): boolean =>
    acls.some(({ topic, allow }) => allow && /%[cu]/.test(topic))
  if (file.hasPlaceholders && file.roles.some(hasAllowingPlaceholder))
    note('%c and %u allow nothing for names with "/"')
}
