import { readAcl } from '../../clients/access/rules/acl-file.ts'
import type { CertificateName } from '../../clients/access/login/certificate.ts'
import { bodyFaults } from '../../clients/access/login/http-body.ts'
import type { HttpHookSettings } from '../../clients/access/login/http-hook.ts'
import type { JwtSettings } from '../../clients/access/login/jwt.ts'
import { type JwtKey, jwtKey, parseJwks, secretKey } from '../../clients/access/login/jwt-keys.ts'
import { type LineError, readMosquittoPasswords } from '../../clients/access/login/mosquitto-passwords.ts'
import type { PasswordUser } from '../../clients/access/login/passwords.ts'
import type { JwksSource } from '../../clients/access/login/remote-keys.ts'
import type { SqlSettings } from '../../clients/access/login/sql-database.ts'
import type { Policy } from '../../clients/access/rules/rules.ts'
import type { Steps } from '../../base/util/steps.ts'
import { type FileUser, readUsersFile } from '../../clients/access/login/users-file.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { publicJwk } from '../../base/platform/identity/public-keys.ts'
import { authOrder, type AuthStep, type FileAuth, jwksUrlFault, type SameClientId, urlFault } from './auth-schema.ts'
import { sqlOf } from './auth-sql.ts'
import type { ParsedFile } from './file.ts'
import { besideFile, guessedText, readFaultText, type ReadFile, type ReadPieces, tryRead } from './files.ts'
import { authHeaderFault, parseHeaders } from './http-headers.ts'
import { authNameOf, hasCertificates, type RequestedListener } from './listeners.ts'
import type { KeyPath, Problem } from './problem.ts'
import { passwordIn } from './replica.ts'

/** How clients log in. With it, anonymous clients are accepted only by listeners that allow them. */
export interface AuthConfig {
  /** Log-in methods in order. */
  readonly order: readonly AuthStep[]
  readonly users?: { readonly file: string; readonly users: ReadonlyMap<string, FileUser> } | undefined
  /** Users in the store can log in. */
  readonly stored: boolean
  /** Users of Mosquitto's password_file, which is read-only. */
  readonly mosquitto?: ReadonlyMap<string, PasswordUser> | undefined
  /** The path of that password_file. */
  readonly passwordFile?: string | undefined
  /** For the path of each file of users that is not empty: whether it ends with a line feed. */
  readonly fileEndings: ReadonlyMap<string, boolean>
  /** Mosquitto's acl_file. */
  readonly acl?: Policy | undefined
  readonly jwt?: JwtSettings | undefined
  readonly certificate?: CertificateName | undefined
  /** For certificates whose name is not a user. Never empty. */
  readonly certificateGroups?: readonly string[]
  /** The identity of a pre-shared key is a user name. */
  readonly psk?: true
  /** SCRAM-SHA-256 is enabled for users with a verifier. */
  readonly scram: boolean
  readonly sql?: SqlSettings | undefined
  readonly http?: HttpAuth | undefined
  readonly sameClientId: SameClientId
  /** Problems in usable files. */
  readonly warnings: readonly Problem[]
}

export interface HttpAuth extends HttpHookSettings {
  readonly url: string
  readonly timeoutMs: number
  readonly token: string | undefined
  /** By names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  /** PEM. */
  readonly ca: string | undefined
}

interface FileReaders {
  readonly readFile: ReadFile
  readonly readPieces: ReadPieces | undefined
}

interface AuthInput extends FileReaders {
  readonly file: ParsedFile | undefined
  /** A listener asks for client certificates. */
  readonly asksForCertificates: boolean
  /** The variables name a first user, which turns on the log-in of stored users. */
  readonly hasFirstUser?: boolean
}

const noKeys = 'needs a listener with pre-shared keys: tls: { psk: { file: FILE } }'

const noTenantClaim =
  'names no claim for the tenant, so all clients with a token would share one namespace. Add claims: { tenant: CLAIM }, ' +
  'or claims: { tenant: CLAIM, optional: [tenant] } to also accept tokens without a tenant'

/** What `auth: { stored: true }` gives. */
const onlyStoredUsers: AuthConfig = {
  order: [],
  stored: true,
  fileEndings: new Map(),
  scram: false,
  sameClientId: 'refuse',
  warnings: [],
}

/**
 * Opens the files of the `auth` section. @returns undefined if clients need no log-in. Adds mistakes to `problems`; with any, the
 * broker must not start.
 */
export function* authOf(input: AuthInput, problems: Problem[]): Steps<AuthConfig | undefined> {
  const { file, asksForCertificates, hasFirstUser } = input
  const written = file?.values.auth
  if (!file || !written) return hasFirstUser ? onlyStoredUsers : undefined
  const auth = hasFirstUser ? { ...written, stored: written.stored ?? true } : written
  const reader = new SecretReader(file, ['auth'], input, problems)
  if (Object.keys(auth).every((key) => key === 'order' || key === 'sameClientId' || (key === 'stored' && !auth.stored)))
    reader.wrong([], 'must configure an authentication method, or be omitted')
  if (auth.psk && !file.values.listeners?.some(({ tls }) => tls?.psk)) reader.wrong(['psk'], noKeys)
  return yield* openAuth(auth, asksForCertificates, reader)
}

/** As `authOf`, for the listeners that have their own `auth`, by their names. Undefined: none has. */
export function* listenerAuthOf(
  listeners: readonly RequestedListener[],
  { file, ...readers }: Omit<AuthInput, 'asksForCertificates' | 'hasFirstUser'>,
  problems: Problem[],
): Steps<ReadonlyMap<string, AuthConfig> | undefined> {
  if (!file || !listeners.some(({ auth }) => auth)) return undefined
  const byName = new Map<string, AuthConfig>()
  for (const [at, listener] of listeners.entries()) {
    const { auth, where } = listener
    const name = authNameOf(listener)
    if (name === undefined) {
      // Its user names would be unverified in a broker that gives sessions and quotas to users.
      const message =
        'needs auth, because another listener has it. To allow clients without authentication, add: auth: ' +
        '{}, allowAnonymous: true'
      if (!file.values.auth) problems.push({ ...where(), message })
      continue
    }
    if (byName.has(name))
      problems.push({ ...where(), message: `another listener is also named ${name}: give each its own name` })
    const reader = new SecretReader(file, ['listeners', at, 'auth'], readers, problems)
    if (auth?.psk && !listener.tls?.psk) reader.wrong(['psk'], noKeys)
    const own = { ...auth, stored: false, sameClientId: auth?.sameClientId ?? 'refuse' }
    byName.set(name, yield* openAuth(own, hasCertificates(listener), reader))
  }
  return byName
}

function* openAuth(auth: FileAuth, asksForCertificates: boolean, reader: SecretReader): Steps<AuthConfig> {
  const { users, mosquitto, jwt, certificate, scram, sql, http } = auth
  if (mosquitto && mosquitto.password_file === undefined && mosquitto.acl_file === undefined)
    reader.wrong(['mosquitto'], 'must name a password_file or an acl_file')
  if (certificate && !asksForCertificates)
    reader.wrong(
      ['certificate'],
      'no listener requests client certificates: add tls: { …, ca: FILE, requestCert: true }',
    )
  if (scram && users === undefined && !auth.stored)
    reader.wrong(['scram'], 'SCRAM verifiers are kept in a users file: set one with users')
  return {
    order: orderOf(auth, reader),
    users: users === undefined ? undefined : yield* reader.users(users),
    stored: auth.stored ?? (users ?? mosquitto?.password_file) !== undefined,
    mosquitto: mosquitto?.password_file === undefined ? undefined : yield* reader.mosquitto(mosquitto.password_file),
    passwordFile: mosquitto?.password_file === undefined ? undefined : reader.pathOf(mosquitto.password_file),
    fileEndings: reader.fileEndings,
    acl: mosquitto?.acl_file === undefined ? undefined : yield* reader.acl(mosquitto.acl_file),
    jwt: jwt && jwtOf(jwt, reader),
    certificate: certificate?.user,
    ...(certificate?.groups?.length && { certificateGroups: [...new Set(certificate.groups)] }),
    ...(auth.psk && { psk: true }),
    scram: scram ?? false,
    sql: sql && sqlOf(sql, reader),
    http: http && httpOf(http, reader),
    sameClientId: auth.sameClientId,
    warnings: reader.warnings,
  }
}

/** The log-in methods. Stored users count as `users`. */
export function logInMethodsOf({ order, stored, mosquitto }: AuthConfig): readonly AuthStep[] {
  return stored && !mosquitto && !order.includes('users') ? ['users', ...order] : order
}

/** Path of the users file in a configuration. The file may not exist yet. */
export function usersFileOf(file: ParsedFile): string | undefined {
  const named = file.values.auth?.users
  return named === undefined ? undefined : besideFile(file.source, named)
}

/** An explicit order must list every configured method, so that none is left out by mistake. */
function orderOf(auth: FileAuth, reader: SecretReader): readonly AuthStep[] {
  const configured = authOrder.filter(
    (step) => (step === 'mosquitto' ? auth.mosquitto?.password_file : auth[step] || undefined) !== undefined,
  )
  if (!auth.order) return configured
  const { order } = auth
  for (const [at, step] of order.entries()) {
    if (!configured.includes(step)) reader.wrong(['order', at], `${step} is not configured here`)
    if (order.indexOf(step) < at) reader.wrong(['order', at], `${step} is listed twice`)
  }
  const missing = configured.filter((step) => !order.includes(step))
  if (missing.length > 0) reader.wrong(['order'], `must also list ${missing.join(' and ')}`)
  return order
}

function jwtOf(jwt: NonNullable<FileAuth['jwt']>, reader: SecretReader): JwtSettings {
  const { issuer, audience, claims, leewaySeconds } = jwt
  const { required, ...named } = claims
  const names = { user: claims.user, ...definedOnly(named) }
  for (const [list, keys = []] of Object.entries({ required, optional: claims.optional }))
    for (const key of keys) if (!claims[key]) reader.wrong(['jwt', 'claims', list], `needs a claim name in ${key}`)
  for (const key of required ?? [])
    if (claims.optional?.includes(key)) reader.wrong(['jwt', 'claims', 'optional'], `${key} is also listed in required`)
  if (reader.hasTenants && claims.tenant === undefined) reader.wrong(['jwt'], noTenantClaim)
  const source = jwksSourceOf(jwt, reader)
  return { keys: keysOf(jwt, reader), ...(source && { source }), issuer, audience, claims: names, leewaySeconds }
}

function isUrl(name: string | undefined): name is string {
  return name !== undefined && /^\s*[a-z]+:\/\//i.test(name)
}

function jwksSourceOf(
  { jwks, ca, refreshSeconds }: NonNullable<FileAuth['jwt']>,
  reader: SecretReader,
): JwksSource | undefined {
  if (!isUrl(jwks)) return ca === undefined ? undefined : void reader.wrong(['jwt', 'ca'], 'needs a URL in jwks')
  const fault = jwksUrlFault(jwks)
  if (fault !== undefined) reader.wrong(['jwt', 'jwks'], fault)
  return { url: jwks, ca: ca === undefined ? undefined : reader.authority(['jwt', 'ca'], ca), refreshSeconds }
}

function keysOf({ key, jwks, secretFile }: NonNullable<FileAuth['jwt']>, reader: SecretReader): readonly JwtKey[] {
  if ([key, jwks, secretFile].filter((file) => file !== undefined).length !== 1) {
    reader.wrong(['jwt'], 'must set exactly one of key (PEM), jwks and secretFile')
    return []
  }
  if (key !== undefined)
    return reader.keys(['jwt', 'key'], key, false, (text) => [
      jwtKey(publicJwk(text)) ?? 'uses an unsupported algorithm',
    ])
  if (isUrl(jwks)) return []
  if (jwks !== undefined) return reader.keys(['jwt', 'jwks'], jwks, false, parseJwks)
  return reader.keys(['jwt', 'secretFile'], secretFile!, true, (text) => [secretKey(text)])
}

function httpOf(http: NonNullable<FileAuth['http']>, reader: SecretReader): HttpAuth {
  const { url, allowPlaintext, tenantOptional, tokenFile, ca, body, headers: _, headersFile: __, ...numbers } = http
  const error = urlFault(url, allowPlaintext)
  if (error !== undefined) reader.wrong(['http', 'url'], error)
  const faults = body ? bodyFaults(body) : []
  for (const [path, message] of faults) reader.wrong(['http', 'body', ...path], message)
  const template = body && faults.length === 0 ? JSON.stringify(body) : undefined
  return {
    url,
    ...numbers,
    body: template,
    headers: headersOf(http, reader),
    ...(reader.hasTenants && !tenantOptional && { needsTenant: true }),
    token: tokenFile === undefined ? undefined : reader.token(tokenFile),
    ca: ca === undefined ? undefined : reader.authority(['http', 'ca'], ca),
  }
}

function headersOf(
  { headers = {}, headersFile, tokenFile }: NonNullable<FileAuth['http']>,
  reader: SecretReader,
): HttpAuth['headers'] {
  const all = new Map<string, string>()
  const add = (path: KeyPath, name: string, value: string): void => {
    const isRepeated = all.has(name) || (name === 'authorization' && tokenFile !== undefined)
    const fault = authHeaderFault(name, value) ?? (isRepeated ? `the header ${name} is set twice` : undefined)
    if (fault !== undefined) reader.wrong(['http', ...path], fault)
    all.set(name, value)
  }
  for (const [name, value] of Object.entries(headers))
    if (/^(proxy-)?authorization$/i.test(name))
      reader.wrong(['http', 'headers', name], 'is a secret: use tokenFile or headersFile')
    else add(['headers', name], name.toLowerCase(), String(value))
  for (const [name, value] of headersFile === undefined ? [] : reader.headers(headersFile))
    add(['headersFile'], name, value)
  return Object.fromEntries(all)
}

/** Opens the files of the section. Messages never contain their content. */
export class SecretReader {
  readonly warnings: Problem[] = []
  readonly fileEndings = new Map<string, boolean>()
  readonly #file: ParsedFile
  readonly #section: KeyPath
  readonly #readFile: ReadFile
  readonly #readPieces: ReadPieces
  readonly #problems: Problem[]

  constructor(file: ParsedFile, section: KeyPath, { readFile, readPieces }: FileReaders, problems: Problem[]) {
    this.#file = file
    this.#section = section
    this.#readFile = readFile
    this.#readPieces = readPieces ?? ((name, secret) => [readFile(name, secret)])
    this.#problems = problems
  }

  wrong(path: KeyPath, message: string): void {
    this.#problems.push({ ...this.#file.where([...this.#section, ...path]), message })
  }

  get hasTenants(): boolean {
    return Object.keys(this.#file.values.tenants ?? {}).length > 0
  }

  *users(name: string): Steps<AuthConfig['users']> {
    const read = yield* this.#lines(['users'], name, true, readUsersFile)
    return { file: this.pathOf(name), users: read ?? new Map<string, FileUser>() }
  }

  mosquitto(name: string): Steps<AuthConfig['mosquitto']> {
    return this.#lines(['mosquitto', 'password_file'], name, false, readMosquittoPasswords)
  }

  acl(name: string): Steps<Policy | undefined> {
    const source = this.pathOf(name)
    return this.#lines(['mosquitto', 'acl_file'], name, false, (...read) => readAcl(source, ...read))
  }

  /** @param parse returns keys, or the faults */
  keys(
    path: KeyPath,
    name: string,
    secret: boolean,
    parse: (text: string) => readonly (JwtKey | string)[] | string,
  ): readonly JwtKey[] {
    const text = this.#text(path, name, secret)
    if (text === undefined) return []
    const keys = [parsed(parse, text)].flat()
    for (const error of keys.filter((key) => typeof key === 'string')) this.wrong(path, `${this.pathOf(name)} ${error}`)
    return keys.filter((key) => typeof key !== 'string')
  }

  token(name: string): string | undefined {
    const token = this.#text(['http', 'tokenFile'], name, true)?.trim()
    if (token !== undefined && !/^[\x21-\x7e]{1,4096}$/.test(token))
      this.wrong(['http', 'tokenFile'], `${this.pathOf(name)} contains no token: write it as one line without spaces`)
    return token
  }

  headers(name: string): Map<string, string> {
    const path = ['http', 'headersFile']
    const wrong = (line: number, message: string): void => this.wrong(path, `${this.pathOf(name)}:${line}: ${message}`)
    return parseHeaders(this.#text(path, name, true) ?? '', wrong)
  }

  authority(path: KeyPath, name: string): string | undefined {
    const pem = this.#text(path, name, false)
    if (pem !== undefined && !pem.includes('-----BEGIN CERTIFICATE-----'))
      this.wrong(path, `${this.pathOf(name)} contains no "-----BEGIN CERTIFICATE-----"`)
    return pem
  }

  /** @throws with a message that names the file */
  password(name: string): string {
    return passwordIn(this.pathOf(name), this.#readFile)
  }

  pathOf(name: string): string {
    return besideFile(this.#file.source, name)
  }

  *#lines<T>(
    path: KeyPath,
    name: string,
    secret: boolean,
    parse: (pieces: readonly string[], faults: LineError[], warnings: LineError[]) => Steps<T>,
  ): Steps<T | undefined> {
    const pieces = yield* this.#pieces(path, name, secret)
    if (pieces === undefined) return undefined
    const faults: LineError[] = []
    const warnings: LineError[] = []
    const read = yield* parse(pieces, faults, warnings)
    const source = this.pathOf(name)
    const last = pieces.findLast((piece) => piece !== '')
    if (last !== undefined && !path.includes('acl_file')) this.fileEndings.set(source, last.endsWith('\n'))
    for (const error of faults) this.#problems.push({ source, column: 1, ...error })
    for (const warning of warnings) this.warnings.push({ source, column: 1, ...warning })
    return read
  }

  *#pieces(path: KeyPath, name: string, secret: boolean): Steps<readonly string[] | undefined> {
    const source = this.pathOf(name)
    const pieces: string[] = []
    let guesses = 0
    try {
      for (const piece of this.#readPieces(source, secret, () => guesses++)) {
        pieces.push(piece)
        yield
      }
    } catch (error) {
      this.wrong(path, `cannot read ${source}: ${readFaultText(error)}`)
      return undefined
    }
    if (guesses > 0) this.warnings.push({ source, message: guessedText })
    return pieces
  }

  #text(path: KeyPath, name: string, secret: boolean): string | undefined {
    return tryRead(this.#readFile, this.pathOf(name), secret, (message) => this.wrong(path, message))
  }
}

function parsed(parse: (text: string) => readonly (JwtKey | string)[] | string, text: string) {
  try {
    return parse(text)
  } catch (error) {
    return (error as Error).message
  }
}
