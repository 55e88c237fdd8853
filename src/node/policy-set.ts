import type { Hooks } from '../clients/connections/hooks.ts'
import { everyAction, type Policy } from '../clients/access/rules/rules.ts'
import type { PolicySet } from '../clients/access/authorization/authorization.ts'
import type { Config } from './config/config.ts'
import { policiesOf } from './config/permissions.ts'
import { configuresRules } from './config/rule-sources.ts'
import { listedUserOf, type ListingScope, provesNames, scopeOf } from './listed-users.ts'
import type { UserLookup } from './stored-users.ts'

/** The users and rules in the store. */
export interface StoredView {
  readonly users: UserLookup
  readonly policies: readonly Policy[]
  /** The store has or had a rule, so deleting the last one does not open the broker to all clients. */
  readonly hasHadRules?: boolean
}

const allowsEverything: Policy = { stages: [], always: everyAction }

/** Whether clients may do only what a stored rule allows, although the configuration has no rules. */
export function hasOnlyStoredRules(config: Config, stored: StoredView | undefined): boolean {
  return stored?.hasHadRules === true && !config.allowsAll && !configuresRules(config)
}

/** The permissions of a configuration, and its users. */
export function policySetOf(config: Config, hooks: Hooks, stored?: StoredView): PolicySet {
  const { listenerAuth, listeners } = config
  // A listener without a source of rules still obeys stored deny rules.
  const unconfigured = hasOnlyStoredRules(config, stored) ? [] : [allowsEverything]
  const setFor = (authName?: string): PolicySet => {
    const scope = scopeOf(config, authName)
    const configured = policiesOf(config, scope.own)
    if (configured.length > 0) return setOf([...configured, ...(stored?.policies ?? [])], scope, hooks, stored)
    return setOf(stored?.hasHadRules ? [...unconfigured, ...stored.policies] : [], scope, hooks, stored)
  }
  const general = setFor()
  if (!listenerAuth) return general
  const own = [...listenerAuth.keys()].map((name) => [name, setFor(name)] as const)
  return { ...general, byListener: new Map(own), isUnused: listeners.every(({ authName }) => authName !== undefined) }
}

function setOf(
  policies: readonly Policy[],
  all: ListingScope,
  hooks: Hooks,
  stored: StoredView | undefined,
): PolicySet {
  const auth = all.own
  // A certificate can name any user of the configuration, and a password only one of its own section.
  const scope = provesNames(auth) ? all : { own: auth, auth, listenerAuth: undefined }
  const userOf = (name: string) => listedUserOf(scope, stored?.users, name)?.traits
  const has = (user: string): boolean => userOf(user) !== undefined
  return {
    policies,
    lists(user, tenant) {
      const known = userOf(user)
      return known !== undefined && (known.tenant === tenant || known === auth?.mosquitto?.get(user))
    },
    has,
    misses: (user) => (auth?.mosquitto ?? scope.auth?.users ?? scope.auth?.mosquitto) !== undefined && !has(user),
    named(user) {
      const known = userOf(user)
      if (known) return { user, ...(known.groups && { groups: known.groups }) }
      // The permissions may come from a token, an HTTP answer or a database, which are not stored. Without log-ins the name was not verified.
      if (auth ? auth.jwt || auth.http || scope.auth?.sql : policies.length > 0 && !hooks.authenticate) return undefined
      if (!auth?.certificateGroups) return { user }
      // Only a certificate gives these groups, and the method of the last authentication is not stored.
      return auth.psk || hooks.authenticate ? undefined : { user, groups: auth.certificateGroups }
    },
  }
}
