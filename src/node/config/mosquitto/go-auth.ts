import { hostPortText } from '../../../base/util/host-port.ts'
import { isLoopback } from '../listener.ts'
import type { Problem } from '../problem.ts'
import type { ConfLine } from './lines.ts'

/** For the password of the database, beside a converted configuration. */
export const sqlPasswordFile = 'sql-password'

/** The backends that become `auth.sql`, with the prefix of their options. */
const databases = new Map([
  ['postgres', 'pg'],
  ['mysql', 'mysql'],
])

/** Options that cannot change who has access. */
const harmless: readonly (readonly [RegExp, string])[] = [
  [
    /^(cache|cache_\w+|(auth|acl)_(cache|jitter)_seconds)$/,
    'godwit queries the database at each authentication, and never per message',
  ],
  [/^log_(level|dest|file)$/, 'godwit has one log'],
  [/^((pg|mysql|files)_)?(hasher|hasher_\w+|salt_encoding)$/, "godwit detects each hash's algorithm"],
  [/^(retry_count|(pg|mysql)_(connect_tries|max_life_time))$/, 'godwit reconnects whenever it needs to'],
  [/^(exhaust_backend_first|mysql_allow_native_passwords)$/, 'godwit does not need this setting'],
  [/^(prefixes|strip_prefix)$/, 'it applies only with check_prefix'],
]

const ofBackend = /^(pg|mysql|files|jwt|redis|http|sqlite|mongo|plugin|grpc|js|ldap)_/

/** The `sslmode` of godwit for each one of the backend `mysql`. */
const mysqlModes = {
  false: 'disable',
  disable: 'disable',
  preferred: 'prefer',
  'skip-verify': 'require',
  true: 'verify-full',
  custom: 'verify-full',
}

export function isGoAuth(plugin: ConfLine, options: readonly ConfLine[]): boolean {
  return (
    /go[-_]?auth[^/\\]*$/.test(plugin.value) || options.some(({ option }) => /_opt_(pg|mysql)_userquery$/.test(option))
  )
}

/** The options of the plugin mosquitto-go-auth as an `auth` section. The constructor marks each option. */
export class GoAuth {
  /** The first option without which godwit would allow more than the plugin, and the reason. */
  obstacle: readonly [ConfLine, string] | undefined = undefined
  /** Empty if there is an obstacle. */
  readonly auth: object = {}
  readonly password: string | undefined = undefined
  /** The option for each key of `auth`, for messages. */
  readonly places = new Map<string, ConfLine>()
  readonly hints: Problem[] = []
  readonly #plugin: ConfLine
  readonly #passwordFile: string | undefined
  /** By their names without `auth_opt_`. */
  readonly #options = new Map<string, ConfLine>()
  readonly #unread = new Set<string>()

  /** @param passwordFile is named instead of the password of the database @throws ConfigError */
  constructor(plugin: ConfLine, options: readonly ConfLine[], passwordFile: string | undefined) {
    this.#plugin = plugin
    this.#passwordFile = passwordFile
    for (const line of options) {
      const name = line.option.replace(/^(auth|plugin)_opt_/, '')
      this.#options.get(name)?.mark('ignored', `replaced by ${line.place}`)
      this.#options.set(name, line)
      this.#unread.add(name)
    }
    const backends = this.#backends()
    const prefix = backends.map((name) => databases.get(name)).find(Boolean)
    if (prefix === undefined) return
    const password = this.#take(`${prefix}_password`, 'sql.url')?.value
    this.password = prefix === 'pg' ? unquoted(password) : password
    const sql = this.#sql(prefix)
    const password_file = backends.includes('files') ? this.#fileOfUsers() : undefined
    this.#markOthers([prefix, ...backends])
    if (!this.obstacle) this.auth = { ...(password_file && { mosquitto: { password_file } }), sql }
  }

  /** The query that limits the topics of each user. */
  get aclQuery(): ConfLine | undefined {
    return this.places.get('sql.goAuth.aclQuery')
  }

  #backends(): string[] {
    const line = this.#take('backends', 'sql')
    const names = listIn(line)
    const [database, ...others] = [...new Set(names)].filter((name) => name !== 'files')
    if (!line || !databases.has(database ?? '') || others.length > 0)
      this.#refuse(
        line ?? this.#plugin,
        'godwit supports one mosquitto-go-auth backend, postgres or mysql, optionally with files; otherwise ' +
          'use password_file and acl_file',
      )
    return names
  }

  /** @throws ConfigError */
  #sql(prefix: string): object {
    const register = this.#take(`${prefix}_register`, 'sql')
    const checks = register ? listIn(register) : ['user', 'acl', 'superuser']
    if (!checks.includes('user') || !checks.includes('acl'))
      this.#refuse(register!, 'the database backend must be registered for the user and acl checks')
    const hasSuperusers = this.#take('disable_superuser', 'sql')?.word !== 'true' && checks.includes('superuser')
    const aclQuery = this.#take(`${prefix}_aclquery`, 'sql.goAuth.aclQuery')?.value
    const superuser = this.#take(`${prefix}_superquery`, 'sql.goAuth.superuserQuery')
    if (!hasSuperusers) superuser?.mark('ignored', 'superusers are disabled')
    else if (aclQuery === undefined) superuser?.mark('ignored', 'without an ACL query, each user may use all topics')
    return {
      url: this.#url(prefix),
      passwordFile: this.password && this.#passwordFile,
      query: this.#need(`${prefix}_userquery`, 'sql.query'),
      goAuth: aclQuery && { aclQuery, superuserQuery: hasSuperusers ? superuser?.value : undefined },
    }
  }

  /** @throws ConfigError */
  #url(prefix: string): string {
    const isPostgres = prefix === 'pg'
    const [user, database] = ['user', 'dbname'].map((name) => {
      const value = this.#need(`${prefix}_${name}`, 'sql.url')
      return encodeURIComponent(isPostgres ? unquoted(value)! : value)
    })
    const portLine = this.#take(`${prefix}_port`, 'sql.url')
    const port = portLine?.number() ?? (isPostgres ? 5432 : 3306)
    if (port < 1 || port > 65_535) throw portLine!.mistake('must be a port from 1 to 65535')
    const hostLine = this.#take(`${prefix}_host`, 'sql.url')
    this.places.set('sql.url', hostLine ?? this.#plugin)
    const host = hostLine?.word.replace(/^\[(.*)\]$/, '$1') ?? 'localhost'
    const address = hostPortText({ host: host.includes(':') ? host : encodeURIComponent(host), port })
    const secret = this.password && this.#passwordFile === undefined ? `:${encodeURIComponent(this.password)}` : ''
    const query = Object.entries(isPostgres ? this.#postgresParameters(host) : this.#mysqlParameters(host))
      .flatMap(([name, value]) => (value ? `${name}=${encodeURIComponent(value).replaceAll('%2F', '/')}` : []))
      .join('&')
    return `${isPostgres ? 'postgres' : 'mysql'}://${user}${secret}@${address}/${database}?${query}`
  }

  /** @throws ConfigError */
  #postgresParameters(host: string): Record<string, string | undefined> {
    const line = this.#take('pg_sslmode', 'sql.url')
    // The default was disable before version 2.0 of the plugin. On this machine, prefer serves both versions.
    const byDefault = host.startsWith('/') || isLoopback(host) ? 'prefer' : 'verify-full'
    const sslmode = line?.choice('disable', 'require', 'verify-ca', 'verify-full') ?? byDefault
    if (!line && sslmode === 'verify-full') {
      const message =
        'as in mosquitto-go-auth 2.0, the database needs TLS with a certificate that matches its host name'
      this.hints.push(this.#plugin.problem(`${message}. Without TLS, add "auth_opt_pg_sslmode disable"`))
    }
    const files = this.#tlsFiles('pg', sslmode !== 'disable')
    if (sslmode === 'verify-ca' && !files['sslrootcert']) throw line!.mistake('verify-ca needs auth_opt_pg_sslrootcert')
    return { sslmode, ...files }
  }

  /** @throws ConfigError */
  #mysqlParameters(host: string): Record<string, string | undefined> {
    const modes = Object.keys(mysqlModes) as (keyof typeof mysqlModes)[]
    const given = this.#take('mysql_sslmode', 'sql.url')?.choice(...modes)
    const isUnix = this.#take('mysql_protocol', 'sql.url')?.choice('tcp', 'unix') === 'unix'
    const mode = given ?? (isUnix || isLoopback(host) ? 'false' : 'true')
    if (given === undefined && mode === 'true') {
      const message =
        'unlike in mosquitto-go-auth, a database on another machine needs TLS with a certificate that matches its host name'
      this.hints.push(this.#plugin.problem(`${message}. Without TLS, add "auth_opt_mysql_sslmode false"`))
    }
    if (!isUnix) this.#take('mysql_socket')?.mark('ignored', 'it applies only with the protocol unix')
    const socket = isUnix ? this.#need('mysql_socket', 'sql.url') : undefined
    return { socket, sslmode: mysqlModes[mode], ...this.#tlsFiles('mysql', mode === 'custom') }
  }

  #tlsFiles(prefix: string, areUsed: boolean): Record<string, string | undefined> {
    const files = ['sslrootcert', 'sslcert', 'sslkey'].map((name) => {
      const line = this.#take(`${prefix}_${name}`, 'sql.url')
      if (!areUsed) line?.mark('ignored', 'this sslmode does not use this file')
      return [name, areUsed ? line?.file() : undefined] as const
    })
    return Object.fromEntries(files)
  }

  /**
   * In the plugin, the rules of each backend apply to the users of all backends, and its ACL file means more than Mosquitto's. So
   * only files without any rules are taken.
   */
  #fileOfUsers(): string | undefined {
    const key = 'mosquitto.password_file'
    const passwords = this.#take('files_password_path', key) ?? this.#take('password_path', key)
    const acl = this.#take('files_acl_path') ?? this.#take('acl_path')
    const register = this.#take('files_register', key)
    const remedy = 'Remove the backend files, run godwit config convert, and add its users and rules to the result'
    if (acl) this.#refuse(acl, `the ACL file of mosquitto-go-auth is not supported. ${remedy}`)
    else if (passwords && this.aclQuery)
      this.#refuse(passwords, `the ACL query would not apply to the users of this file. ${remedy}`)
    if (register && !listIn(register).includes('user'))
      this.#refuse(register, 'the files backend must be registered for the user check')
    return passwords?.file()
  }

  /** @param used prefixes of the options of the backends in use */
  #markOthers(used: readonly string[]): void {
    for (const name of this.#unread) {
      const line = this.#options.get(name)!
      const backend = /^(password|acl)_path$/.test(name) ? 'files' : ofBackend.exec(name)?.[1]
      const note = harmless.find(([names]) => names.test(name))?.[1]
      if (backend !== undefined && !used.includes(backend)) line.mark('ignored', 'its backend is not used', true)
      else if (note !== undefined) line.mark('ignored', note)
      else if (/^(check_prefix|use_clientid_as_username)$/.test(name) && line.word !== 'true')
        line.mark('ignored', 'this value needs no setting', true)
      else
        this.#refuse(
          line,
          'godwit does not support this mosquitto-go-auth option, and might allow more access without it',
        )
    }
  }

  /** Marks an option as converted to a key of `auth`. An empty one is like none. */
  #take(name: string, key?: string): ConfLine | undefined {
    const line = this.#options.get(name)
    this.#unread.delete(name)
    if (line?.value === '') return void line.mark('ignored', 'it has no value', true)
    if (line && key !== undefined) {
      line.mark('converted', `auth.${key}`)
      if (!this.places.has(key)) this.places.set(key, line)
    }
    return line
  }

  /** @throws ConfigError */
  #need(name: string, key: string): string {
    const line = this.#take(name, key)
    if (!line && !this.obstacle) throw this.#plugin.mistake(`needs auth_opt_${name}`)
    return line?.value ?? ''
  }

  #refuse(line: ConfLine, why: string): void {
    line.mark('unsupported', why)
    this.obstacle ??= [line, why]
  }
}

function listIn(line: ConfLine | undefined): string[] {
  return line?.words.join('').split(',').filter(Boolean) ?? []
}

/** The plugin puts these values into a connection string of libpq as they are, so a value with spaces has quotes. */
function unquoted(value: string | undefined): string | undefined {
  return /^'(.*)'$/.exec(value ?? '')?.[1]!.replace(/\\(.)/g, '$1') ?? value
}
