import type { Accounts } from '../../../clients/access/authorization/accounts.ts'

const maxCached = 1024

/** A name that a deleted user had is followed by its generation. */
export function formatScope(
  tenant: string | undefined,
  user: string | undefined,
  generation: string | undefined,
): string {
  return JSON.stringify([tenant, user, ...(generation === undefined ? [] : [generation])])
}

/** A user who was removed and added again on several sides of a partition has a scope from each. An id in one counts for all. */
export class ScopeAliases {
  readonly #accounts: Accounts
  readonly #cache = new Map<string, readonly string[]>()

  constructor(accounts: Accounts) {
    this.#accounts = accounts
    accounts.onEnd(() => this.#cache.clear())
  }

  /** The other scopes of the same user. */
  of(scope: string): readonly string[] {
    let aliases = this.#cache.get(scope)
    if (aliases !== undefined) return aliases
    if (this.#cache.size >= maxCached) this.#cache.clear()
    this.#cache.set(scope, (aliases = this.#find(scope)))
    return aliases
  }

  #find(scope: string): readonly string[] {
    const [tenant, user, own] = JSON.parse(scope) as [string | null, string, string?]
    if (own === undefined) return []
    const generations = this.#accounts.generationsOf(user)
    if (!generations.includes(own)) return []
    return generations.filter((other) => other !== own).map((other) => formatScope(tenant ?? undefined, user, other))
  }
}
