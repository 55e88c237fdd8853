import { BusyError, type Bytes, type Clock } from '../../../base/host.ts'
import {
  type AuthenticationResult,
  type Authenticator,
  bannedDenial,
  type Credentials,
  type Decoys,
  type Denial,
  type Identity,
  isName,
  userIdentity,
} from '../identity.ts'
import { type Rule, ruleText } from '../rules/rules.ts'
import { PasswordAuthenticator, type PasswordCheck } from './passwords.ts'
import { type SqlDatabase, UnavailableError } from './sql-database.ts'
import { type RecentLogIn, RecentLogIns } from './sql-recent.ts'
import { affiliationOf, type SqlAffiliation, type SqlUser, userOf } from './sql-rows.ts'

const maxSamples = 16

/** A user as the database has it, or as it had it if there is an `outage`. */
interface Found {
  /** A text: the row cannot be used. */
  readonly user: SqlUser | string | undefined
  readonly outage?: UnavailableError
}

type SqlTraits = Pick<Identity, 'groups' | 'tenant' | 'clientId' | 'permissions'>

/** Whether the database is asked for a name. Databases ignore spaces at the end, so `m1 ` would find the row of `m1`. */
export function isSqlName(name: string): boolean {
  return isName(name) && !name.endsWith(' ')
}

/**
 * Authenticates clients by a table of the operator.
 *
 *   query ─▶ hash ─▶ password check ─▶ query for the rules ─▶ identity, which is remembered
 *     └ no answer: the remembered row     └ no answer: the remembered rules
 */
export class SqlAuthenticator implements Authenticator {
  readonly source = 'sql'
  readonly decoys: Decoys
  readonly database: SqlDatabase
  readonly recent: RecentLogIns
  readonly #passwords: PasswordCheck
  /** Users whose hashes tell what a check costs in this table. */
  readonly #samples: SqlUser[] = []
  /** The last answer for each row with log-ins in progress. A log-in can wait long for its hash, while the row changes. */
  readonly #inUse = new Map<string, { logIns: number; latest: Found['user'] }>()
  /** The row that has accepted each identity with a password. */
  readonly #accepted = new WeakMap<Identity, SqlUser>()

  constructor(database: SqlDatabase, passwords: PasswordCheck, clock: Pick<Clock, 'now'>, recentBytes: number) {
    this.database = database
    this.#passwords = passwords
    const recent = (this.recent = new RecentLogIns(clock, recentBytes))
    const samples = this.#samples
    const table = {
      get size() {
        return Math.max(recent.size, samples.length)
      },
      get: () => undefined,
      at: (index: number) => samples[index % samples.length],
    }
    this.decoys = new PasswordAuthenticator('sql', table, passwords)
  }

  authenticate(credentials: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    const { username, password } = credentials
    if (username === undefined || password === undefined || !isSqlName(username)) return 'not-mine'
    const key = this.#keysOf(username, credentials.clientId).row
    const use = this.#inUse.get(key) ?? { logIns: 0, latest: undefined }
    use.logIns++
    this.#inUse.set(key, use)
    return this.#logIn(username, password, credentials)
      .catch(denialOf)
      .finally(() => --use.logIns === 0 && this.#inUse.delete(key))
  }

  /** A query that takes the client id gets an empty one. */
  async lookUp(name: string): Promise<SqlUser | undefined> {
    const { user } = isSqlName(name) ? await this.#find(name, '') : { user: undefined }
    return typeof user === 'string' ? undefined : user
  }

  /** For a name that a certificate has proven. In an outage, the last answer counts. @returns undefined if the name has no row */
  async traitsOf(name: string, clientId: string): Promise<SqlTraits | Denial | undefined> {
    if (!isSqlName(name)) return undefined
    // No name begins with NUL, so the log-ins with a password have other keys.
    const key = `\0${this.#keysOf(name, clientId).rules}`
    const traits = ({ affiliation, rules }: RecentLogIn): SqlTraits | undefined =>
      affiliation && { ...affiliation, ...(rules && { permissions: rules }) }
    try {
      const affiliation = affiliationOf(await this.database.userRows(name, clientId), name, this.database.settings.hash)
      const rules = typeof affiliation === 'object' ? await this.database.rules(name, clientId) : affiliation
      if (typeof rules === 'string') {
        this.recent.delete(key)
        return { denied: `auth.sql: ${rules}`, verifiedUser: name }
      }
      const answer = typeof affiliation === 'object' ? { affiliation, rules } : {}
      this.recent.set(key, answer)
      return traits(answer)
    } catch (error) {
      const known = error instanceof UnavailableError && this.recent.get(key)
      return known ? traits(known) : denialOf(error)
    }
  }

  /** Whether the database would no longer give a connected client this identity. False if it does not answer. */
  async hasChanged(identity: Identity, clientId: string): Promise<boolean> {
    const { user: name, source } = identity
    try {
      if (source !== 'sql') {
        const traits = await this.traitsOf(name, clientId)
        if (traits === undefined || 'denied' in traits) return !traits?.busy
        return !isSameAffiliation(identity, traits) || !areSameRules(identity.permissions, traits.permissions)
      }
      const { user, outage } = await this.#find(name, clientId)
      if (outage) return false
      if (!isSameUser(this.#accepted.get(identity), user)) return true
      const rules = await this.database.rules(name, clientId)
      if (typeof rules !== 'string' && areSameRules(identity.permissions, rules)) return false
      this.recent.delete(this.#keysOf(name, clientId).rules)
      return true
    } catch (error) {
      if (error instanceof UnavailableError || error instanceof BusyError) return false
      throw error
    }
  }

  /** A row has no id, but its hash has a salt of its own. */
  async sameUsers(name: string, clientId: string, others: readonly string[]): Promise<readonly string[]> {
    if (others.length === 0) return []
    const found = await Promise.all([name, ...others].map((one) => this.#find(one, clientId)))
    const [own, ...rest] = found.map(({ user }) => user)
    return typeof own === 'object' ? others.filter((_, at) => isSameUser(own, rest[at])) : []
  }

  async #logIn(name: string, password: Bytes, credentials: Credentials): Promise<AuthenticationResult> {
    const { clientId, turn, refuses, bannedSpellings } = credentials
    const { user, outage } = await this.#find(name, clientId)
    if (user === undefined) return 'not-mine'
    if (typeof user === 'string') {
      await this.decoys.check(name, password, 0, turn)
      return { denied: user }
    }
    if (refuses?.(user.tenant)) return bannedDenial
    const isRight = await this.#passwords.matches(user.password, password, turn)
    // The password may be a new one. It still counts as a guess, because the right one would have been accepted.
    if (!isRight && outage) return { denied: `not the last known password, and ${outage.message}`, unavailable: true }
    if (!isRight) return { denied: 'wrong password' }
    const rules = outage ? this.#recentRules(name, clientId, user, outage) : await this.#rules(name, clientId, user)
    if (typeof rules === 'string') return { denied: rules }
    const banned = await this.sameUsers(name, clientId, bannedSpellings?.(name) ?? [])
    if (banned.some((other) => refuses?.(user.tenant, other))) return bannedDenial
    const identity = { ...userIdentity(name, user, 'sql'), ...(rules && { permissions: rules }) }
    this.#accepted.set(identity, user)
    return { identity }
  }

  async #find(name: string, clientId: string): Promise<Found> {
    const key = this.#keysOf(name, clientId).row
    try {
      const user = userOf(await this.database.userRows(name, clientId), name, this.database.settings.hash)
      if (!isSameUser(this.recent.get(key)?.user, user)) this.recent.delete(key)
      const use = this.#inUse.get(key)
      if (use) use.latest = user
      if (typeof user === 'object' && this.#samples.length === 0) this.#samples.push(user)
      return { user }
    } catch (error) {
      const known = this.recent.get(key)
      if (known && error instanceof UnavailableError) return { user: known.user, outage: error }
      throw error
    }
  }

  /** Asks for the rules, and remembers the log-in. */
  async #rules(name: string, clientId: string, user: SqlUser): Promise<readonly Rule[] | string | undefined> {
    const keys = this.#keysOf(name, clientId)
    try {
      const rules = await this.database.rules(name, clientId)
      if (typeof rules === 'string') this.recent.delete(keys.rules)
      else if (isSameUser(user, this.#inUse.get(keys.row)?.latest))
        for (const key of new Set([keys.row, keys.rules])) this.recent.set(key, { user, rules })
      if (this.#samples.push(user) > maxSamples) this.#samples.shift()
      return rules
    } catch (error) {
      if (error instanceof UnavailableError) return this.#recentRules(name, clientId, user, error)
      throw error
    }
  }

  /** @throws `outage` if the rules are not known */
  #recentRules(name: string, clientId: string, user: SqlUser, outage: UnavailableError): readonly Rule[] | undefined {
    const known = this.recent.get(this.#keysOf(name, clientId).rules)
    if (known && isSameUser(known.user, user)) return known.rules
    throw outage
  }

  /** An answer is remembered for one client id if its query takes it. */
  #keysOf(name: string, clientId: string): { readonly row: string; readonly rules: string } {
    const { query, rulesQuery } = this.database.settings
    const withId = `${name}\0${clientId}`
    const row = query.parameters === 2 ? withId : name
    return { row, rules: rulesQuery?.parameters === 2 ? withId : row }
  }
}

function isSameUser(known: SqlUser | undefined, now: Found['user']): boolean {
  return typeof now === 'object' && known?.password.text === now.password.text && isSameAffiliation(known, now)
}

/** A query without `order by` may change the order of groups and rules. */
function isSameAffiliation(one: SqlAffiliation, other: SqlAffiliation): boolean {
  const groupsOf = ({ groups = [] }: SqlAffiliation): string => groups.toSorted().join('\0')
  return one.tenant === other.tenant && one.clientId === other.clientId && groupsOf(one) === groupsOf(other)
}

function areSameRules(one: readonly Rule[] = [], other: readonly Rule[] = []): boolean {
  const textOf = (rules: readonly Rule[]): string =>
    rules
      .map((rule) => ruleText({ ...rule, topics: rule.topics.toSorted() }))
      .sort()
      .join('\0')
  return textOf(one) === textOf(other)
}

function denialOf(error: unknown): Denial {
  if (error instanceof UnavailableError) return { denied: error.message, busy: true, unavailable: true }
  throw error
}
