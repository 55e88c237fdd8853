import { allowsEverySubscription, compileRules, type Policy, type Rule } from '../../../clients/access/rules/rules.ts'
import type { AuthConfig } from '../auth.ts'
import type { Config } from '../config.ts'
import type { Problem } from '../problem.ts'
import type { Coverage, NameSources } from './names.ts'
import { type ReviewContext, RuleReview } from './review.ts'

/** What is known about the users and rules in the store. */
export interface StoredEntries {
  readonly users: NameSources['users']
  readonly rules: readonly Rule[]
  /** False: the store may have further ones. */
  readonly isComplete: boolean
}

type AccessConfig = Pick<Config, 'auth' | 'listenerAuth' | 'listeners' | 'permissions' | 'destinations'>

/** The first policy is that of `permissions`. */
export function reviewContextOf(config: AccessConfig, stored: StoredEntries): ReviewContext {
  const { auth, listenerAuth, listeners, permissions = [] } = config
  const auths = [...(auth ? [auth] : []), ...(listenerAuth?.values() ?? [])]
  const acls = auths.flatMap(({ acl }) => acl ?? [])
  const hasService = auths.some(({ http, sql }) => http ?? sql)
  const isTrusting = listeners.some(({ trustUserNames }) => trustUserNames) && !auths.every(checksPasswords)
  const known: Coverage = auth?.stored && !stored.isComplete ? 'some' : 'all'
  const ofFile = compileRules(permissions)
  return {
    policies: [ofFile, compileRules(stored.rules), ...acls],
    ofFile,
    destinations: config.destinations,
    ofListeners: listenerAuth ? acls : [],
    hasOtherRules:
      auths.some(({ http, sql }) => http ?? sql?.rulesQuery ?? sql?.goAuth) ||
      auth?.jwt?.claims.permissions !== undefined,
    users: usersOf(auths, auth?.stored ? stored.users : []),
    userCoverage: hasService || isTrusting || auths.some(({ jwt, certificate }) => jwt ?? certificate) ? 'open' : known,
    groupCoverage: hasService || auths.some((one) => one.jwt?.claims.groups ?? one.certificateGroups) ? 'open' : known,
  }
}

/** The mistakes in all rules of a broker, with their places. */
export function reviewRules(config: AccessConfig, stored: StoredEntries): Problem[] {
  const context = reviewContextOf(config, stored)
  const review = new RuleReview(context)
  const problemsOf = (policy: Policy): Problem[] =>
    Array.from(review.mistakesIn(policy), ([{ place }, at, [key, message]]) => ({
      source: 'permissions',
      ...place,
      // A line of an acl_file has no keys.
      ...(!allowsEverySubscription(policy) && { key: policy === context.ofFile ? `permissions.${at}.${key}` : key }),
      message,
    }))
  return context.policies.flatMap(problemsOf)
}

function checksPasswords({ users, mosquitto, sql, stored }: AuthConfig): boolean {
  return stored || (users ?? mosquitto ?? sql) !== undefined
}

function* usersOf(auths: readonly AuthConfig[], stored: NameSources['users']): NameSources['users'] {
  for (const { users, mosquitto } of auths) {
    for (const [name, { groups = [] }] of users?.users ?? []) yield [name, groups]
    for (const name of mosquitto?.keys() ?? []) yield [name, []]
  }
  yield* stored
}
