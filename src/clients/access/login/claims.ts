import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { type Identity, isName, type CredentialSource } from '../identity.ts'
import { hasEmqxSyntax, restrictionOf } from './emqx-acl.ts'
import { type Action, actions, checkTopic, type Rule } from '../rules/rules.ts'
import { openDenialFault } from '../rules/topic-spelling.ts'

// Identities from the claims of a token or the answer of an HTTP hook. Any invalid field refuses the log-in: ignoring
// it could ignore a rule that denies something.

/** An identity that has not been checked yet. */
export interface ClaimedIdentity {
  readonly user: unknown
  readonly tenant?: unknown
  readonly groups?: unknown
  readonly permissions?: unknown
  readonly expiresAt?: unknown
  /** The fields of EMQX. Many services write null for a field that they do not use. */
  readonly acl?: unknown
  readonly expire_at?: unknown
  readonly clientid_override?: unknown
}

const maxGroups = 100
const maxRules = 200
/** The year 2001 in milliseconds. As seconds, such an expiry would never come. */
const minExpiryMs = 1e12

/** @param place names the source of the rules in explanations. @returns a description of the first error, as text */
export function identityOf(claimed: ClaimedIdentity, source: CredentialSource, place: string): Identity | string {
  const { user, tenant, groups, permissions, expiresAt } = claimed
  const [acl, expireAt] = [claimed.acl ?? undefined, claimed.expire_at ?? undefined]
  if (!isName(user)) return 'the user name is invalid'
  if (tenant !== undefined && !isTenantName(tenant)) return `the tenant name is invalid: ${tenantNameRule}`
  if (Array.isArray(groups) && groups.length > maxGroups) return `there are more than ${maxGroups} groups`
  if (groups !== undefined && !isList(groups, maxGroups, isName)) return 'the groups are not a list of names'
  if (expiresAt !== undefined && !isTime(expiresAt)) return 'the expiry is not a time in seconds'
  if (expireAt !== undefined && !isTime(expireAt)) return 'expire_at is not a time in seconds'
  const clientId = claimed.clientid_override === '' ? undefined : (claimed.clientid_override ?? undefined)
  if (clientId !== undefined && typeof clientId !== 'string') return 'clientid_override is not text'
  const rules = permissions === undefined ? undefined : rulesOf(permissions, place, user)
  if (typeof rules === 'string') return rules
  const restriction = acl === undefined ? undefined : restrictionOf(acl, place, user)
  if (typeof restriction === 'string') return restriction
  const ends = [expiresAt, expireAt].filter(isTime).map((end) => (end >= minExpiryMs ? Math.floor(end / 1000) : end))
  const seconds = ends.length === 0 ? undefined : Math.min(...ends)
  return {
    user,
    source,
    ...definedOnly({ tenant, groups, clientId, expiresAt: seconds, permissions: rules, restriction }),
  }
}

function isTime(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value)
}

/** Parses `[{ effect: 'allow', actions: ['publish'], topics: ['a/%c/#'] }]`. The rules apply to this user only. */
function rulesOf(value: unknown, source: string, user: string): readonly Rule[] | string {
  if (!Array.isArray(value) || value.length > maxRules)
    return `the permissions are not a list of up to ${maxRules} rules`
  const rules: Rule[] = []
  for (const [at, given] of value.entries()) {
    const rule = ruleOf(given, `${source}, rule ${at + 1}`)
    if (!rule) return `rule ${at + 1} of the permissions is invalid`
    if (rule.effect === 'deny' && rule.topics.some(hasEmqxSyntax))
      return `rule ${at + 1} of the permissions would deny nothing: write %u or %c instead of \${…}, and no eq`
    const fault = rule.effect === 'deny' && rule.topics.map((topic) => openDenialFault(topic, user)).find(Boolean)
    if (fault) return `rule ${at + 1} of the permissions would leave a topic open: ${fault}`
    rules.push(rule)
  }
  return rules
}

function ruleOf(given: unknown, source: string): Rule | undefined {
  if (typeof given !== 'object' || given === null) return undefined
  const { effect, actions, topics, ...more } = given as Readonly<Record<string, unknown>>
  if (effect !== 'allow' && effect !== 'deny') return undefined
  // An unknown key could be meant to limit the rule.
  if (Object.keys(more).length > 0 || !isList(actions, 6, isAction) || !isList(topics, maxRules, isTopic))
    return undefined
  if (actions.length === 0 || topics.length === 0) return undefined
  return { effect, who: { everybody: true }, actions, topics, place: { source } }
}

function isAction(value: unknown): value is Action {
  return (actions as readonly unknown[]).includes(value)
}

function isTopic(value: unknown): value is string {
  return typeof value === 'string' && attempt(() => checkTopic(value)) !== undefined
}

function isList<T>(value: unknown, maxLength: number, is: (item: unknown) => item is T): value is readonly T[] {
  return Array.isArray(value) && value.length <= maxLength && value.every(is)
}
