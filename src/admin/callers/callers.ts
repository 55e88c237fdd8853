import type { AdminProxy } from '../../base/platform/net/trusted-proxies.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { HttpRequest } from '../../base/platform/http/server.ts'
import { checkOrigin, cookieOf } from '../dashboard/cookies.ts'
import type { DashboardLogIns, StoredLogIn } from '../dashboard/log-ins.ts'
import type { BasicLogIns } from './basic.ts'
import { type Caller, type Grant, unauthorized } from './caller.ts'
import type { People } from './people.ts'
import { ProxyHeaders } from './proxy.ts'
import type { StoredTokens } from './stored-tokens.ts'
import type { AdminToken } from './tokens.ts'

/** The ways to log in besides the token of a file. */
export interface LogInWays {
  readonly tokens: StoredTokens
  readonly people: People
  readonly basic: BasicLogIns
  readonly logIns: DashboardLogIns
  readonly publicUrl?: URL | undefined
  /** Whether devices report this attribute themselves, so that no limit can rest on it. */
  readonly isReported: (attribute: string) => boolean
}

export interface CallerOptions {
  readonly tokens: readonly AdminToken[]
  readonly nodes: { readonly self: string; names(): readonly string[] }
  readonly ways?: LogInWays | undefined
}

/**
 * Finds out who has sent a request. The first of these decides:
 *
 *   a valid token ─▶ a valid cookie ─▶ the person that a trusted proxy names ─▶ HTTP Basic
 *
 * A proxy can send an Authorization header of its own. In other requests, a header with wrong credentials hides the cookie.
 */
export class Callers {
  readonly #options: CallerOptions
  /** Those of the token files. */
  #grants: readonly Grant[]
  #proxy: ProxyHeaders | undefined

  constructor(options: CallerOptions) {
    this.#options = options
    this.#grants = options.tokens.map(grantOf)
  }

  /** What the token of `admin.tokenFile` grants. */
  get owner(): Grant {
    return this.#grants[0]!
  }

  /** A log-in ends with its token, whichever node has checked that. */
  configure(proxy: AdminProxy | undefined, tokens?: readonly AdminToken[]): void {
    const logIns = this.#options.ways?.logIns
    const withToken = logIns?.all().filter(([, logIn]) => this.#hasToken(logIn)) ?? []
    if (tokens) this.#grants = tokens.map(grantOf)
    this.#proxy = proxy && new ProxyHeaders(proxy)
    for (const [key, logIn] of withToken) if (!this.#hasToken(logIn)) logIns!.end(key)
  }

  /**
   * Ends the invalid log-ins without waiting for their next request, so that they do not return with a restored file.
   * The other nodes may have newer files, so each node reviews only its own.
   */
  reviewLogIns(): void {
    const { ways, nodes } = this.#options
    for (const [key, logIn] of ways?.logIns.all() ?? [])
      if (logIn.node === nodes.self) this.#review(key, logIn).catch(() => {})
  }

  /** The address and port of the client, also behind a trusted proxy. */
  remoteOf(head: HttpRequest): string {
    return this.#proxy?.remoteOf(head) ?? head.remote
  }

  /** @param onlyTokens for a request that a web page may have sent under its own host name. @throws AdminProblem */
  async identify(head: HttpRequest, onlyTokens = false): Promise<Caller> {
    const { ways } = this.#options
    const [scheme, given = ''] = head.header('authorization')?.split(/ +/) ?? []
    const byToken = scheme?.toLowerCase() === 'bearer' ? this.ofToken(given) : undefined
    if (byToken) return byToken
    if (!ways || onlyTokens) throw unauthorized()
    const named = this.#proxy?.personOf(head)
    const byCookie = scheme === undefined || named ? await this.#byCookie(head, ways) : undefined
    const isBasic = scheme?.toLowerCase() === 'basic'
    if (!byCookie && !named && !isBasic)
      throw unauthorized(scheme === undefined && cookieOf(head) ? 'you have been logged out; log in again' : undefined)
    // Browsers add all of these to the requests of other pages too. Only scripts with a password send no Origin.
    checkOrigin(head, head.method !== 'GET' && (byCookie ?? named) !== undefined, ways.publicUrl)
    const remote = this.remoteOf(head)
    const caller =
      byCookie ?? (named ? ways.people.vouchedFor(named.user, named.groups) : await ways.basic.logIn(given, remote))
    if (caller.person) await ways.people.checkBans(caller.person, remote)
    return caller
  }

  /** @throws RefusedCaller for a token that has expired */
  ofToken(given: string): Grant | undefined {
    // Only hashes are compared, so the time does not tell how similar a token is.
    const hash = fingerprint(given)
    return this.#grants.find(({ token }) => token!.fingerprint === hash) ?? this.#options.ways?.tokens.use(hash)
  }

  /** Whether a stored token has been revoked, or has expired, since it gave this grant. */
  hasEnded({ token }: Grant): boolean {
    return token?.isStored === true && !this.#options.ways?.tokens.isValid(token.fingerprint)
  }

  hasTokenFile(name: string): boolean {
    return this.#grants.some(({ token }) => token!.name === name)
  }

  /** The grant of a code, which cannot be used again. Undefined: the code or its token is no longer valid. */
  ofCode(code: string): Grant | undefined {
    const grant = this.#options.ways?.logIns.redeem(code)
    if (grant?.token?.isStored) return this.hasEnded(grant) ? undefined : grant
    return grant && this.#hasToken(grant) ? grant : undefined
  }

  async #byCookie(head: HttpRequest, { logIns, tokens }: LogInWays): Promise<Caller | undefined> {
    const secret = cookieOf(head)
    const found = secret === undefined ? undefined : logIns.find(secret)
    if (!found || !(await this.#review(...found))) return undefined
    const [key, { scope, limit, token, person, expiresMs }] = found
    if (token?.isStored) tokens.use(token.fingerprint)
    return { scope, limit, token, person, cookie: { key, expiresMs } }
  }

  /** Ends a log-in that is no longer valid. @throws AdminProblem if that is not known */
  async #review(key: string, logIn: StoredLogIn): Promise<boolean> {
    const { ways, nodes } = this.#options
    const { person, node } = logIn
    // The row stays, because a new token may not have reached this node yet. A revoked one never returns.
    if (logIn.token?.isStored) return !this.hasEnded(logIn)
    // Each node has token files of its own, which work for the whole cluster. That node ends the log-in when it loses the token.
    const isValid = person
      ? await ways!.people.isCurrent(person, logIn)
      : this.#hasToken(logIn) || nodes.names().includes(node)
    if (!isValid) ways!.logIns.end(key)
    return isValid
  }

  #hasToken({ token, scope }: Grant): boolean {
    return this.#grants.some((one) => one.scope === scope && one.token!.fingerprint === token?.fingerprint)
  }
}

function grantOf({ secret, scope, name }: AdminToken): Grant {
  return { scope, token: { name, fingerprint: fingerprint(secret) } }
}
