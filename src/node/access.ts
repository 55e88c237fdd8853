import { absolutePath } from '../base/platform/files/absolute-path.ts'
import { Audit } from '../clients/access/audit.ts'
import type { OldPasswords } from '../clients/access/login/old-passwords.ts'
import { PasswordCheck } from '../clients/access/login/passwords.ts'
import { RemoteKeys } from '../clients/access/login/remote-keys.ts'
import { SqlAuthenticator } from '../clients/access/login/sql.ts'
import { isSameSql, SqlDatabase, type SqlFault } from '../clients/access/login/sql-database.ts'
import type { Policy } from '../clients/access/rules/rules.ts'
import type { StoredAccess, StoredUser } from '../clients/access/stored-access.ts'
import { nameProofsOf } from '../admin/api/name-proofs.ts'
import type { AccessInUse } from '../admin/routes/access.ts'
import { reservationsOf } from '../broker/publish/admission/permission-checks.ts'
import type { Access } from '../broker/connect/authentication.ts'
import type { IdentityReview } from '../clients/access/identity.ts'
import { type AuthConfig, logInMethodsOf } from './config/auth.ts'
import type { AuditConfig, Config } from './config/config.ts'
import { filterWarnings } from './config/filter-warnings.ts'
import { ruleWarnings } from './config/permissions.ts'
import { firstProblems } from './config/problem.ts'
import { tenantWarnings } from './config/user-tenants.ts'
import type { Bytes, Host, Log, PasswordHasher } from '../base/host.ts'
import { AuditFile } from '../base/platform/files/audit-file.ts'
import { openDecoyKey } from '../base/platform/passwords/decoy-key.ts'
import { digests } from '../base/platform/passwords/digests.ts'
import { timeText } from '../base/platform/host.ts'
import { connectSql } from '../base/platform/sql/drivers.ts'
import type { Collections } from '../coordination/collections/collections.ts'
import { ListedUsers, provesNames, reviewListed, scopeOf } from './listed-users.ts'
import { getJwks, type LogInHost, type LogIns, openLogIns } from './log-ins.ts'
import { isOvertaken, reviewOf } from './review.ts'
import { reviewStored, type UserLookup } from './stored-users.ts'
import { sectionsOf } from './user-files.ts'
import { isPerson } from './user-directory.ts'

/** Hashes passwords on threads that `close` ends. */
export interface OpenHasher extends PasswordHasher {
  close(): Promise<void>
}

/** The audit log cannot be written. */
export class AuditError extends Error {
  override readonly name = 'AuditError'
}

/** How often the audit log gets a line with the number of refusals that were not logged one by one. */
const flushMs = 10_000

/** Log-ins and the audit log of a node, and what of them a reload keeps. */
export class NodeAccess {
  /** The broker reads its members on each use. */
  readonly access: Access = { logIns: undefined, audit: undefined }
  readonly remoteKeys: RemoteKeys
  readonly listedUsers: ListedUsers
  /** Called before a weak hash is replaced in the users file. */
  onRehash: (user: string, hash: string) => void = () => {}
  readonly #host: LogInHost
  readonly #hasher: OpenHasher
  readonly #hashWrites = new Set<Promise<void>>()
  readonly #file: AuditFile | undefined
  readonly #stopFlushing: () => void
  #auth: AuthConfig | undefined
  #listenerAuth: Config['listenerAuth']
  #logIns: LogIns | undefined
  #sql: SqlAuthenticator | undefined

  /** @param data the data directory, for secrets that must survive a restart. @throws AuditError, ClusterIdentityError */
  constructor(
    config: Config,
    host: Host,
    hasher: OpenHasher,
    data: string | undefined,
    collections: Collections,
    oldPasswords?: OldPasswords,
  ) {
    const storedUsers = collections.of<StoredUser>('stored-users')
    this.listedUsers = new ListedUsers(storedUsers, collections.of('listed-names'))
    storedUsers.onChange((name, user) => user === undefined && this.rememberListed(name))
    this.#hasher = hasher
    this.remoteKeys = new RemoteKeys(host.clock, host.log, getJwks)
    let key: Bytes | undefined
    this.#host = {
      ...host,
      hasher,
      storedUsers,
      rememberListed: (user) => this.rememberListed(user),
      oldPasswords,
      keepsWeakHashes: config.cluster !== undefined,
      rehashed: new Map(),
      onRehash: (user, hash) => this.onRehash(user, hash),
      hashWrites: this.#hashWrites,
      remoteKeys: this.remoteKeys,
      check: new PasswordCheck(hasher, digests, host.random),
      // Created on first use: only SCRAM needs it.
      get decoyKey() {
        return (key ??= data === undefined ? host.random.bytes(32) : openDecoyKey(data, host.random))
      },
    }
    this.#file = config.audit && openAuditFile(config.audit, data, host.log)
    this.access.audit = this.#file && new Audit(this.#file, () => timeText(host.clock.wall()))
    this.#stopFlushing = host.clock.every(flushMs, () => this.access.audit?.flush())
    this.#prepare(config)()
  }

  /** This user has logged in, or is removed. Its certificate may connect for the first time only after its removal. */
  rememberListed(user: string): void {
    if ([this.#auth, ...(this.#listenerAuth?.values() ?? [])].some(provesNames)) this.listedUsers.remember(user)
  }

  /** Undefined: clients need not log in. */
  get logIns(): LogIns | undefined {
    return this.#logIns
  }

  /** The weak hash of the same password that a hash has replaced. */
  replacedBy(hash: string): string | undefined {
    return this.#host.rehashed.get(hash)
  }

  get sql(): SqlAuthenticator | undefined {
    return this.#sql
  }

  /** Why the database of `auth.sql` cannot check log-ins; undefined: it can, or there is none. */
  get sqlFault(): SqlFault | undefined {
    return this.#sql?.database.fault
  }

  /** Gives the identity that a connected client would have with another configuration, see `reviewOf`. */
  judge(next: Config, stored: UserLookup = this.#host.storedUsers!): IdentityReview {
    const { rehashed } = this.#host
    const reviews = new Map<string | undefined, IdentityReview>([
      [undefined, reviewOf(this.#auth, next.auth, rehashed)],
    ])
    for (const [name, auth] of next.listenerAuth ?? [])
      reviews.set(name, reviewOf(this.#listenerAuth?.get(name), auth, rehashed))
    const keepsSql = isSameSql(this.#auth?.sql, next.auth?.sql)
    const current = { auth: this.#auth, listenerAuth: this.#listenerAuth }
    return (identity, authName, presented) => {
      const [before, after] = [scopeOf(current, authName).own, scopeOf(next, authName).own]
      if (before && after && presented && isOvertaken(identity, presented, before, after, stored)) return undefined
      if (identity.storedSecret !== undefined && next.auth) return reviewStored(next.auth, stored, identity)
      const proven = reviews.get(authName)?.(identity)
      if (proven?.listedIn === undefined) return proven
      if (!keepsSql && (proven.listedIn === 'sql' || proven.listedIn === 'nowhere')) return undefined
      return reviewListed(scopeOf(next, authName), stored, proven)
    }
  }

  /**
   * Creates the new log-in sources, which may fail, and changes nothing.
   * @returns applies them, and returns what gives the current identity of a connected client, see `reviewOf`
   */
  prepareReload(next: Config): () => IdentityReview {
    const judge = this.judge(next)
    const use = this.#prepare(next)
    return () => {
      this.#reopen()
      use()
      return judge
    }
  }

  async close(): Promise<void> {
    this.#logIns?.close()
    this.#sql?.database.close()
    this.remoteKeys.use(undefined)
    this.#stopFlushing()
    this.access.audit?.flush()
    await this.#file?.close()
    await this.#hasher.close()
    // A write holds the lock of the users file, and another one may follow it.
    while (this.#hashWrites.size > 0) {
      await Promise.allSettled(this.#hashWrites)
      await new Promise<void>((resolve) => this.#host.clock.endOfTurn(resolve))
    }
  }

  #reopen(): void {
    const { log } = this.#host
    try {
      this.#file?.reopen()
    } catch (error) {
      log.error(
        { err: (error as Error).message },
        'the audit log cannot be reopened; writing continues in the old file',
      )
    }
  }

  #prepare(config: Config): () => void {
    const { auth, listenerAuth, file } = config
    const filters = filterWarnings(file?.written).map(([path, message]) => ({ source: path.join('.'), message }))
    if (filters.length > 0)
      this.#host.log.warn(
        { warnings: firstProblems(filters) },
        'some topic filters are valid, but probably not what was intended',
      )
    const warnings = [
      ...sectionsOf(config).flatMap((one) => one.warnings),
      ...ruleWarnings(config),
      ...tenantWarnings(config),
    ]
    if (warnings.length > 0)
      this.#host.log.warn(
        { count: warnings.length, warnings: firstProblems(warnings) },
        'the user and ACL files are usable, but contain errors',
      )
    const sql = this.#sqlOf(config)
    const open = (own: AuthConfig): LogIns =>
      openLogIns(own, this.#host, sql, (prover) => this.listedUsers.around(prover, { own, auth, listenerAuth }, sql))
    const logIns = auth && open(auth)
    // They have no HTTP client, so there is nothing to close.
    const byListener = listenerAuth && new Map([...listenerAuth].map(([name, own]) => [name, open(own)]))
    return () => {
      this.#logIns?.close()
      this.#auth = auth
      this.#listenerAuth = listenerAuth
      this.listedUsers.configure(config)
      this.remoteKeys.use(auth?.jwt?.source)
      this.#logIns = this.access.logIns = logIns
      this.access.byListener = byListener
      this.#useSql(sql, config)
    }
  }

  /** The same database and queries keep their connections and their recent log-ins. */
  #sqlOf(config: Config): SqlAuthenticator | undefined {
    const { clock, check } = this.#host
    const settings = config.auth?.sql
    if (!settings) return undefined
    if (isSameSql(this.#sql?.database.settings, settings)) return this.#sql
    return new SqlAuthenticator(new SqlDatabase(settings, connectSql, clock), check, clock, recentBytesOf(config))
  }

  #useSql(sql: SqlAuthenticator | undefined, config: Config): void {
    if (sql !== this.#sql) this.#sql?.database.close()
    this.#sql = sql
    if (!sql) return
    sql.recent.maxBytes = recentBytesOf(config)
    sql.database.settings = config.auth!.sql!
    sql.database.watch()
  }
}

/** The memory for the log-ins that are remembered for an outage of the database. */
function recentBytesOf({ memory }: Config): number {
  return (memory?.limitBytes ?? 2 ** 30) / 20
}

/** @param policies the compiled rules of the configuration */
export function accessInUse(
  { auth, listeners, listenerAuth, permissions, tenants, presence, formats, rewrite, people, file }: Config,
  policies: readonly Policy[],
  stored: StoredAccess,
): AccessInUse {
  const numbered = permissions?.length ?? 0
  return {
    methods: auth ? logInMethodsOf(auth) : [],
    nameProofs: nameProofsOf(sectionsOf({ auth, listenerAuth })),
    certificateGroups: auth?.certificateGroups,
    hasCertificateGroups: sectionsOf({ auth, listenerAuth }).some((one) => one.certificateGroups),
    scram: auth?.scram ?? false,
    users: auth?.users?.users,
    mosquitto: auth?.mosquitto,
    policies,
    numbered,
    hasListenerAuth: listenerAuth !== undefined,
    usesNamesAsIds: listeners.some(({ userNameAsClientId }) => userNameAsClientId),
    configFile: file && { path: absolutePath(file.name), written: file.written },
    usersFile: auth?.users && absolutePath(auth.users.file),
    stored,
    tenants,
    reservations: reservationsOf({ presence, formats }),
    rewrite,
    isPerson: (user) => isPerson(people, user),
  }
}

/** @param data the data directory, if there is one. @throws AuditError */
function openAuditFile({ file, inData }: AuditConfig, data: string | undefined, log: Log): AuditFile {
  try {
    return new AuditFile(file, log)
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    const instead = data !== undefined && inData !== undefined ? `${data}/${inData}` : undefined
    if (instead === undefined || !['EROFS', 'EACCES', 'EPERM'].includes(code))
      throw new AuditError(`cannot write the audit log ${file}: ${message}`, { cause: error })
    log.warn(
      { file, instead, why: message },
      'the configured audit log is not writable; writing to the data directory instead',
    )
    return openAuditFile({ file: instead }, data, log)
  }
}
