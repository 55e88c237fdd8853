import { isSameJson } from '../../../base/util/compare.ts'
import { BusyError, type Clock } from '../../../base/host.ts'
import {
  ParameterError,
  QueryError,
  type SqlAccess,
  type SqlConnect,
  type SqlResult,
  type SqlValue,
} from '../../../base/platform/sql/connection.ts'
import { withBinaryParameter } from '../../../base/platform/sql/parameters.ts'
import { SqlPool } from '../../../base/platform/sql/pool.ts'
import type { Rule } from '../rules/rules.ts'
import type { EmqxScheme } from './emqx-scheme.ts'
import { goAuthRules, oneColumnFault } from './sql-go-auth.ts'
import { hasUserColumn, ruleColumnsFault, rulesOf, userColumnsFault, type UserRows } from './sql-rows.ts'

export interface SqlQuery {
  readonly text: string
  /** 1 or 2. */
  readonly parameters: number
}

export interface SqlSettings extends SqlAccess {
  readonly query: SqlQuery
  /** Undefined: each hash names its own algorithm. */
  readonly hash?: EmqxScheme | undefined
  /** The broker has tenants, so `query` must have a column for them. */
  readonly needsTenant?: boolean
  readonly rulesQuery: SqlQuery | undefined
  readonly goAuth:
    { readonly aclQuery: SqlQuery | undefined; readonly superuserQuery: SqlQuery | undefined } | undefined
}

/** Whether both give the same users and rules. The password of the database may differ, and a first tenant changes no row. */
export function isSameSql(a: SqlSettings | undefined, b: SqlSettings | undefined): boolean {
  return isSameJson(a && { ...a, needsTenant: false }, b && { ...b, needsTenant: false })
}

/** Why log-ins cannot be checked. */
export interface SqlFault {
  /** The key of the query that fails; undefined: the database is not reachable. */
  readonly key: string | undefined
  readonly message: string
}

export function sqlFaultText({ key, message }: SqlFault): string {
  return key === undefined ? `the auth.sql database is unavailable: ${message}` : `${key} fails: ${message}`
}

/** The database has not answered a query. */
export class UnavailableError extends Error {
  override readonly name = 'UnavailableError'

  constructor(fault: SqlFault) {
    super(sqlFaultText(fault))
  }
}

interface Statement extends SqlQuery {
  readonly key: string
  readonly columnsFault: (columns: readonly string[]) => string | undefined
  /** Parameter 2 of a probe. */
  readonly neutral: SqlValue
}

export const probeMs = 2000
const maxMessageChars = 500
/** The spellings in which databases write an integer and a UUID. A column of such a type finds many others too. */
const canonicalInteger = /^(0|[1-9]\d*)$/
const canonicalUuid = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/

/**
 * Runs the queries of `auth.sql`, and knows whether they work.
 *
 *   works ── no connection, or no answer in time ──▶ down: queries fail at once
 *     ▲                                                │
 *     └───────── a probe every 2 s is answered ────────┘
 *
 * After unfinished handshakes, the probes pause longer and longer.
 * A query that the database refuses is a fault too, but the next log-in tries it again.
 */
export class SqlDatabase {
  /** May be replaced by settings for which `isSameSql` holds. */
  settings: SqlSettings
  readonly #clock: Pick<Clock, 'every'>
  readonly #pool: SqlPool
  readonly #statements: Readonly<Record<'user' | 'rules' | 'acl' | 'superuser', Statement | undefined>>
  /** Replaces the statement `user` in MySQL, which ignores case and accents, if that does not return the stored name. */
  readonly #binaryUser: Statement | undefined
  #usesBinary = false
  /** The statement `user` is known to tell upper from lower case. */
  #isCaseSensitive = false
  #firstTest: Promise<unknown> | undefined
  /** Queries in progress, so that equal log-ins share one. */
  readonly #running = new Map<string, Promise<SqlResult>>()
  readonly #refusals = new Map<string, SqlFault>()
  #outage: SqlFault | undefined
  #isProbing = false
  #sinceProbeMs = 0
  #isClosed = false
  #stopTimer: (() => void) | undefined

  constructor(settings: SqlSettings, connect: SqlConnect, clock: Pick<Clock, 'every'>) {
    this.settings = settings
    this.#clock = clock
    this.#pool = new SqlPool((signal, ended) => connect(this.settings, signal, ended), clock)
    const { query, rulesQuery, goAuth } = settings
    const statement = (key: string, of: SqlQuery | undefined, columnsFault = oneColumnFault, neutral: SqlValue = '') =>
      of && { ...of, key: `auth.sql.${key}`, columnsFault, neutral }
    this.#statements = {
      user: statement('query', query, (columns) => userColumnsFault(columns, settings.hash, this.settings.needsTenant)),
      rules: statement('rulesQuery', rulesQuery, ruleColumnsFault),
      acl: statement('goAuth.aclQuery', goAuth?.aclQuery, oneColumnFault, 1),
      superuser: statement('goAuth.superuserQuery', goAuth?.superuserQuery),
    }
    this.#binaryUser =
      settings.dialect === 'mysql' ? { ...this.#statements.user!, text: withBinaryParameter(query.text) } : undefined
  }

  get fault(): SqlFault | undefined {
    const outage = this.#outage
    if (!outage || this.#pool.pauseMs <= probeMs) return outage ?? this.#refusals.values().next().value
    return {
      ...outage,
      message: `${outage.message}; retrying with backoff; godwit config reload retries immediately`,
    }
  }

  /** Tries all queries now, so that a fault is known before the first log-in, and again while one lasts. */
  watch(): void {
    this.#stopTimer ??= this.#clock.every(probeMs, () => this.#tick())
    void this.#probe()
  }

  close(): void {
    this.#isClosed = true
    this.#stopTimer?.()
    this.#pool.close()
  }

  /**
   * The result of `query`. Rules, sessions and bans belong to the exact name, so a row must be found by one spelling only.
   * Rejects with UnavailableError or BusyError.
   */
  async userRows(user: string, clientId: string): Promise<UserRows> {
    const result = await this.#rowsOf(user, clientId)
    if (result.rows.length === 0 || hasUserColumn(result.columns)) return result
    if (this.#isCaseSensitive || canonicalInteger.test(user) || canonicalUuid.test(user)) return result
    // The first test usually settles it for a whole storm of log-ins.
    if (this.#firstTest) await this.#firstTest
    if (this.#isCaseSensitive) return result
    const test = this.#findsOtherSpelling(user, clientId, result)
    this.#firstTest ??= test.catch(() => {})
    return (await test) ? { ...result, isAmbiguous: true } : result
  }

  /** Such as a query with `lower($1)`, a stored procedure, or a numeric column, which ignores a leading space. */
  async #findsOtherSpelling(user: string, clientId: string, { rows }: SqlResult): Promise<boolean> {
    const otherCase = user.replace(/[a-z]/gi, (one) => (one < 'a' ? one.toLowerCase() : one.toUpperCase()))
    const other = await this.#rowsOf(otherCase === user ? ` ${user}` : otherCase, clientId)
    // A row that was deleted between the two queries proves nothing.
    if (otherCase !== user && other.rows.length === 0 && (await this.#rowsOf(user, clientId)).rows.length > 0)
      this.#isCaseSensitive = true
    return isSameJson(other.rows, rows)
  }

  async #rowsOf(user: string, clientId: string): Promise<SqlResult> {
    try {
      const asWritten = (name: string): Promise<SqlResult> => this.#ask(this.#statements.user!, name, clientId)
      if (!this.#usesBinary) {
        const result = await asWritten(user)
        if (!this.#binaryUser || hasUserColumn(result.columns)) return result
        this.#usesBinary = true
      }
      const exact = await this.#ask(this.#binaryUser!, user, clientId)
      if (exact.rows.length > 0 || !canonicalUuid.test(user)) return exact
      // MariaDB's type UUID equals no binary text. Unlike a text column, it ignores hyphens.
      const [written, compact] = await Promise.all([asWritten(user), asWritten(user.replaceAll('-', ''))])
      return isSameJson(written.rows, compact.rows) ? written : exact
    } catch (error) {
      if (error instanceof ParameterError) return { columns: [], rows: [] }
      throw error
    }
  }

  /** Rejects as `userRows`. @returns undefined if the database has no rules, and a text if its rows cannot be used */
  async rules(user: string, clientId: string): Promise<readonly Rule[] | string | undefined> {
    const { rules, acl, superuser } = this.#statements
    try {
      if (rules) return rulesOf(await this.#ask(rules, user, clientId), user)
      if (!this.settings.goAuth) return undefined
      return await goAuthRules({
        superuser: superuser && (() => this.#ask(superuser, user, clientId)),
        acl: acl && ((access) => this.#ask(acl, user, access)),
      })
    } catch (error) {
      if (error instanceof ParameterError) return error.message
      throw error
    }
  }

  #ask(statement: Statement, user: string, second: SqlValue): Promise<SqlResult> {
    if (this.#outage) return Promise.reject(new UnavailableError(this.#outage))
    const values = [user, second].slice(0, statement.parameters)
    // Names do not contain NUL.
    const key = [statement.key, statement === this.#binaryUser, ...values].join('\0')
    return this.#running.getOrInsertComputed(key, () =>
      this.#run(statement, values).finally(() => this.#running.delete(key)),
    )
  }

  async #run(statement: Statement, values: readonly SqlValue[]): Promise<SqlResult> {
    if (this.#isClosed) throw new BusyError('the database settings have changed')
    try {
      // A log-in that needs its rules has waited once already.
      const result = await this.#pool.query(statement.text, values, statement.key !== 'auth.sql.query')
      const fault = statement.columnsFault(result.columns)
      if (fault !== undefined) throw new QueryError(fault)
      this.#outage = undefined
      this.#refusals.delete(statement.key)
      return result
    } catch (error) {
      if (error instanceof QueryError) this.#outage = undefined
      if (error instanceof ParameterError) this.#refusals.delete(statement.key)
      if (error instanceof BusyError || error instanceof ParameterError) throw error
      const message = (error as Error).message.slice(0, maxMessageChars)
      const fault = { key: error instanceof QueryError ? statement.key : undefined, message }
      if (error instanceof QueryError) this.#refusals.set(statement.key, fault)
      else this.#outage = fault
      throw new UnavailableError(fault)
    }
  }

  #tick(): void {
    this.#sinceProbeMs += probeMs
    if (this.fault && (!this.#outage || this.#sinceProbeMs >= this.#pool.pauseMs)) void this.#probe()
  }

  /** No user has the empty name. */
  async #probe(): Promise<void> {
    if (this.#isProbing) return
    this.#isProbing = true
    this.#sinceProbeMs = 0
    for (const statement of Object.values(this.#statements)) {
      if (statement) await this.#run(statement, ['', statement.neutral].slice(0, statement.parameters)).catch(() => {})
      if (this.#outage) break
    }
    this.#isProbing = false
  }
}
