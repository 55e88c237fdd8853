// The new users and their rules. A user that the broker has is never changed, and no rule is added for its name.
import { random } from '../../../../base/platform/host.ts'
import { filterCovers } from '../../../../base/message/filter-cover.ts'
import { blockingHasher } from '../../../../base/platform/passwords/password-work.ts'
import { definedOnly } from '../../../../base/util/defined-only.ts'
import { isName } from '../../../../clients/access/identity.ts'
import { hashPassword } from '../../../../clients/access/login/password-hash.ts'
import { type Rule, ruleText } from '../../../../clients/access/rules/rules.ts'
import { CliError, Exit } from '../../../support/io.ts'
import { shellWord } from '../../../support/text.ts'
import type { DefinitionChange } from '../definitions.ts'
import { takesCertificateUsers } from '../certificate-users.ts'
import type { RabbitmqFile, Warn } from './file.ts'
import { allowCommand, allowsNothing, allTopics, grantsOf, type Resources } from './grants.ts'
import { openRule } from './open-rule.ts'
import { allowingRules, denyingRules, joinedRules, rankedRules } from './rules.ts'
import type { Target } from './target.ts'

/** A virtual host in the broker. */
export interface Place extends Resources {
  readonly tenant: string | undefined
  /** Clients that RabbitMQ did not have may use its MQTT topics. */
  readonly isShared: boolean
  /** The topics of its queues and exchanges that are not in the file. */
  readonly foreignTopics: readonly string[]
}

interface Context {
  readonly file: RabbitmqFile
  readonly target: Target
  readonly places: ReadonlyMap<string, Place>
}

type User = RabbitmqFile['users'][number]
type Permission = RabbitmqFile['permissions'][number]
type WarnOfUser = (text: string) => void

export async function planUsers(context: Context, warn: Warn): Promise<DefinitionChange[]> {
  const { file, target } = context
  if (target.files?.usersFile === undefined) {
    if (file.users.some(({ name }) => name !== 'guest'))
      warn(
        'users',
        'are skipped with their permissions; set auth: { users: users.yaml } in the configuration file, and import again',
      )
    return []
  }
  const added = target.fileRules.length === 0 && !target.hasAclFile ? [openRule] : []
  const present = [...added, ...target.fileRules, ...target.storedRules]
  const permissions = Map.groupBy(file.permissions, ({ user }) => user)
  const changes: DefinitionChange[] = []
  const rules: Rule[] = []
  for (const user of file.users) {
    const { name } = user
    const warnOfUser: WarnOfUser = (text) => warn(`user "${name}"`, text)
    if (name === 'guest' || !isName(name)) {
      warnOfUser('is not imported; give its applications a user with another name')
      continue
    }
    const permission = chosenPermission(permissions.get(name) ?? [], context, warnOfUser)
    const tenant = permission && context.places.get(permission.vhost)!.tenant
    if (target.users.has(name)) {
      reviewExisting(name, permission, context, warnOfUser)
      continue
    }
    const certificate = !user.hasPassword && takesCertificateUsers(target.files.config) ? true : undefined
    const password = certificate ? undefined : await passwordOf(user, tenant, warnOfUser)
    if ((password ?? certificate) === undefined) continue
    const access = accessOf(name, permission, present, context, warnOfUser)
    warnOfExtras(user, warnOfUser)
    if (access.whyDisabled)
      warnOfUser(
        `is disabled, because ${access.whyDisabled}; when its rules are right, remove "disabled" in the users file`,
      )
    const after = definedOnly({ password, certificate, tenant, disabled: access.whyDisabled && true })
    changes.push({ action: 'add', section: 'users', name, before: undefined, after })
    rules.push(...access.rules)
  }
  if (changes.length > 0 && target.unlistedLogIns.length > 0)
    warn(
      'users',
      `their passwords and rules can also apply to users with the same names in ${target.unlistedLogIns.join(' and ')}; remove such users from the file first`,
    )
  if (rules.length === 0) return changes
  if (added.length > 0) checkFirstRules(target, warn)
  const before = target.files.definitions.permissions as unknown[] | undefined
  const appended = [...added, ...joinedRules(rules)]
  // Shared lists would become YAML anchors.
  const after: unknown = JSON.parse(JSON.stringify([...(before ?? []), ...appended]))
  return [
    ...changes,
    { action: 'add', section: 'permissions', name: undefined, before, after, details: appended.map(ruleText) },
  ]
}

/** @throws CliError if `openRule` would change the rights of a client */
function checkFirstRules({ unlistedLogIns, storedRules }: Target, warn: Warn): void {
  const withRules = unlistedLogIns.filter((one) => one !== 'auth.certificate' && one !== 'auth.psk')
  const [other] = [...withRules, ...storedRules.map(() => 'the built-in database')]
  if (other !== undefined)
    throw new CliError(
      Exit.refused,
      `the first rules of the configuration would change the effect of those from ${other}: add "permissions" for the clients that you have now, and import again`,
    )
  warn(
    'permissions',
    'the broker had no rules, so a new one lets all but the imported users do everything; if clients have their own topics that begin with $, add these to it',
  )
}

/** `/` comes first if it is used, because for the user of a tenant that name would silently mean the tenant. */
function chosenPermission(all: readonly Permission[], { places }: Context, warn: WarnOfUser): Permission | undefined {
  const rank = ({ vhost }: Permission): number => {
    const { queues, exchanges } = places.get(vhost)!
    const size = queues.size + exchanges.length
    return vhost === '/' && size > 0 ? Number.MAX_SAFE_INTEGER : size
  }
  const useful = all.filter(({ configure, write, read }) => ![configure, write, read].every(allowsNothing))
  const [first, ...others] = useful.sort((a, b) => rank(b) - rank(a) || (a.vhost < b.vhost ? -1 : 1))
  for (const { vhost } of others)
    warn(
      `a user can belong to only one virtual host, so it is assigned to "${first!.vhost}" and not "${vhost}"; create a user for that one in RabbitMQ, and import again`,
    )
  return first
}

async function passwordOf(
  { name, hash, password }: User,
  tenant: string | undefined,
  warn: WarnOfUser,
): Promise<string | undefined> {
  if (hash !== undefined) return hash
  if (password) return hashPassword(blockingHasher, random, Buffer.from(password))
  const command = `godwit users add ${shellWord(name)}${tenant === undefined ? '' : ` --tenant ${tenant}`}`
  warn(`is skipped, because it has no password that godwit can check; run ${command}, and give it rules`)
  return undefined
}

function warnOfExtras({ tags, limits }: User, warn: WarnOfUser): void {
  if (tags.length > 0) warn(`its tags (${String(tags)}) are skipped; admin.groups gives access to the dashboard`)
  if (Object.keys(limits).length > 0) warn('its limits are skipped; set those of its tenant in the configuration')
}

function accessOf(
  user: string,
  permission: Permission | undefined,
  present: readonly Rule[],
  context: Context,
  warn: WarnOfUser,
): { rules: Rule[]; whyDisabled?: string } {
  const own = permission ? rankedRules(rulesFor(permission, context, warn), context.target.fileRules, warn) : []
  const denials = denyingRules(user, own, present)
  const rules = [...own, ...foreignDenial(permission, context, warn)]
  if (typeof denials === 'string')
    return { rules, whyDisabled: `the rule "${denials}" would grant more access than the user had in RabbitMQ` }
  rules.push(...denials)
  if (permission === undefined) return { rules, whyDisabled: 'it has no permissions' }
  if (context.target.hasAclFile) return { rules, whyDisabled: 'the acl_file would let it subscribe to every topic' }
  const denied = denials.flatMap(({ priority = 0, topics }) => (priority < 0 ? [] : topics))
  if (denied.length > 0)
    warn(
      `is denied ${[...new Set(denied)].join(', ')}, which the broker's rules would give it; godwit acl rm removes that deny rule`,
    )
  return { rules }
}

function rulesFor(permission: Permission, { file, places }: Context, warn: WarnOfUser): Rule[] {
  const { user, vhost, read } = permission
  const place = places.get(vhost)!
  const ofTopics = file.topic_permissions.filter((one) => one.user === user && one.vhost === vhost)
  const rules = allowingRules(user, grantsOf(permission, ofTopics, place, warn), allowsNothing(read) ? [] : allTopics)
  const withheld = place.isShared ? rules.flatMap(({ actions, topics }) => (topics.includes('#') ? actions : [])) : []
  if (withheld.length === 0) return rules
  warn(
    `cannot use amq.topic, which has the MQTT topics of the broker's other clients; to share them, run ${allowCommand(user, withheld.join(), ['#'])}`,
  )
  return rules
    .map((rule) => ({ ...rule, topics: rule.topics.filter((topic) => topic !== '#') }))
    .filter(({ topics }) => topics.length > 0)
}

function foreignDenial(permission: Permission | undefined, { places }: Context, warn: WarnOfUser): Rule[] {
  const topics = permission ? places.get(permission.vhost)!.foreignTopics : []
  if (topics.length === 0) return []
  warn(
    `is denied the broker's other queues and exchanges in its virtual host, such as ${topics[0]}; godwit acl rm removes that deny rule`,
  )
  return [{ effect: 'deny', who: { users: [permission!.user] }, actions: ['publish', 'subscribe', 'receive'], topics }]
}

/** It may be another person, or its operator may have narrowed its rules after an earlier import. */
function reviewExisting(user: string, permission: Permission | undefined, context: Context, warn: WarnOfUser): void {
  const { users, fileRules, storedRules } = context.target
  const kept = 'already exists, and keeps its password and permissions'
  if (permission === undefined) return warn(kept)
  if (users.get(user) !== context.places.get(permission.vhost)!.tenant)
    return warn(`${kept}, so it cannot use "${permission.vhost}"; rename it in the file, and import again`)
  const own = [...fileRules, ...storedRules].filter(
    ({ effect, who }) => effect === 'allow' && who.users?.includes(user),
  )
  // The first rule of a broker would take all other rights away.
  const wanted = fileRules.length === 0 ? [] : rulesFor(permission, context, () => {})
  const commands = wanted.flatMap(({ actions, topics }) => {
    const allowed = actions.map((action) => own.flatMap((rule) => (rule.actions.includes(action) ? rule.topics : [])))
    const missing = topics.filter(
      (topic) => !allowed.every((filters) => filters.some((one) => filterCovers(one, topic))),
    )
    return missing.length > 0 ? allowCommand(user, actions.join(), missing) : []
  })
  warn(commands.length === 0 ? kept : `${kept}; to add those from RabbitMQ, run ${commands.join(' && ')}`)
}
