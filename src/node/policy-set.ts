import type { Hooks } from '../access/hooks.ts'
import type { PolicySet } from '../services/access/authorization.ts'
import type { Config } from '../config/config.ts'
import { policiesOf } from '../config/permissions.ts'

/** The permissions of a configuration, and its users. */
export function policySetOf(config: Config, hooks: Hooks): PolicySet {
  const { permissions, listenerAuth, listeners } = config
  const general = setOf(config, hooks)
  if (!listenerAuth) return general
  const own = [...listenerAuth].map(([name, auth]) => [name, setOf({ permissions, auth }, hooks)] as const)
  return { ...general, byListener: new Map(own), isUnused: listeners.every(({ authName }) => authName !== undefined) }
}

function setOf(config: Pick<Config, 'permissions' | 'auth'>, hooks: Hooks): PolicySet {
  const { auth } = config
  const policies = policiesOf(config)
  return {
    policies,
    lists(user, tenant) {
      const known = auth?.users?.users.get(user)
      return known ? known.tenant === tenant : auth?.mosquitto?.has(user) === true
    },
    named(user) {
      const known = auth?.users?.users.get(user)
      if (known) return { user, ...(known.groups && { groups: known.groups }) }
      if (auth?.mosquitto?.has(user)) return { user }
      // The permissions may come from a token or an HTTP answer, which are not stored. Without log-ins the name was not verified.
      if (auth ? auth.jwt || auth.http : policies.length > 0 && !hooks.authenticate) return undefined
      return { user }
    },
  }
}
