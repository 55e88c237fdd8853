import type { Who } from '../../../clients/access/rules/rules.ts'
import { firstUserGroup } from '../first-user.ts'
import { didYouMean } from '../suggest.ts'
import { isList, isNamePattern, type Mistake } from './spelling.ts'

/**
 * How many of the names that clients can have are known. `some`: the store may have further ones. `open`: tokens,
 * certificates or a service can supply any name.
 */
export type Coverage = 'all' | 'some' | 'open'

export interface NameSources {
  readonly users: Iterable<readonly [name: string, groups: readonly string[]]>
  readonly userCoverage: Coverage
  readonly groupCoverage: Coverage
}

/** Each suggestion compares a name with all known ones, so their number is limited. */
const maxComparisons = 200_000

/** A new installation has rules for these groups before they have a member. */
const initialGroups = ['admins', firstUserGroup]

/** The users and groups that rules can name. */
export class KnownNames {
  readonly #sources: NameSources
  readonly #groupsOfUser = new Map<string, readonly string[]>()
  /** For each group, the groups of its members. */
  readonly #relatedGroups = new Map<string, Set<string>>()
  readonly #suggestions = new Map<string, string>()
  #comparisons = 0

  constructor(sources: NameSources) {
    this.#sources = sources
    for (const [name, groups] of sources.users) {
      // A user in a file hides a later one with the same name.
      if (this.#groupsOfUser.has(name)) continue
      this.#groupsOfUser.set(name, groups)
      for (const group of groups) {
        const related = this.#relatedGroups.getOrInsertComputed(group, () => new Set())
        for (const other of groups) related.add(other)
      }
    }
  }

  groupsOf(user: string): readonly string[] {
    return this.#groupsOfUser.get(user) ?? []
  }

  /** Whether `groupsOf` has all groups of this user. */
  knowsGroupsOf(user: string): boolean {
    const { groupCoverage } = this.#sources
    return groupCoverage === 'all' || (groupCoverage === 'some' && this.#groupsOfUser.has(user))
  }

  /** Whether one of these users, or a member of one of these groups, can be in `group`. */
  mayBeMember({ users = [], groups = [] }: Who, group: string): boolean {
    if (this.#sources.groupCoverage !== 'all') return users.length + groups.length > 0
    const related = this.#relatedGroups.get(group)
    return groups.some((other) => related?.has(other)) || users.some((user) => this.groupsOf(user).includes(group))
  }

  /** Without any user, the rules are being written first, and no name is a mistake. */
  mistakesOf({ users = [], groups = [] }: Who): Mistake[] {
    if (this.#groupsOfUser.size === 0) return []
    return [
      ...users.flatMap((name) => this.#unknown('user', name)),
      ...groups.flatMap((name) => this.#unknown('group', name)),
    ]
  }

  #unknown(kind: 'user' | 'group', name: string): Mistake[] {
    const known = kind === 'user' ? this.#groupsOfUser : this.#relatedGroups
    const coverage = this.#sources[`${kind}Coverage`]
    if (coverage === 'open' || known.has(name) || isList(name) || isNamePattern(name)) return []
    // The subject of a certificate is not a user that could be added.
    if (/(^|,)CN=/.test(name)) return []
    const suggestion = this.#suggestion(kind, name, known)
    if (suggestion === '' && (coverage === 'some' || (kind === 'group' && initialGroups.includes(name)))) return []
    const fault = kind === 'user' ? 'there is no user' : 'no user is in the group'
    const unless = coverage === 'some' ? ' outside the built-in database' : ''
    const fix = kind === 'user' ? 'add the user' : 'add a user to it'
    const advice = suggestion === '' ? `; correct the name, or ${fix}` : suggestion
    return [[`who.${kind}s`, `${fault} ${JSON.stringify(name)}${unless}${advice}`]]
  }

  #suggestion(kind: string, name: string, known: ReadonlyMap<string, unknown>): string {
    const key = `${kind} ${name}`
    if (!this.#suggestions.has(key) && this.#comparisons < maxComparisons) {
      this.#comparisons += known.size
      this.#suggestions.set(key, didYouMean(name, known.keys()))
    }
    return this.#suggestions.get(key) ?? ''
  }
}
