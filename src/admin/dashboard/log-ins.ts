import type { Scope } from '../../api/scopes.ts'
import type { Clock, Random } from '../../host.ts'
import { sameSecret, type HttpRequest } from '../../platform/http/server.ts'
import { AdminProblem } from '../http/problem.ts'
import { isPublicHost } from './public-url.ts'

/** A log-in code, or the value of a cookie. */
export interface Credential {
  readonly secret: string
  readonly scope: Scope
  /** Unix time, so that the time in which a computer sleeps counts. */
  readonly expiresMs: number
}

interface CredentialHost {
  readonly clock: Pick<Clock, 'wall'>
  readonly random: Pick<Random, 'bytes'>
}

/** For each scope, so that a token with few rights cannot log out administrators. */
const maxCredentials = 64

/** Secrets that expire. When there are too many, the oldest one is revoked. */
class CredentialSet {
  readonly #all = new Set<Credential>()
  readonly #host: CredentialHost
  readonly #lifetimeMs: number

  constructor(host: CredentialHost, lifetimeMs: number) {
    this.#host = host
    this.#lifetimeMs = lifetimeMs
  }

  create(scope: Scope): Credential {
    const { clock, random } = this.#host
    const others = [...this.#all].filter((other) => other.scope === scope)
    if (others.length >= maxCredentials) this.revoke(others[0]!)
    const secret = Buffer.from(random.bytes(24)).toString('base64url')
    const credential = { secret, scope, expiresMs: clock.wall() + this.#lifetimeMs }
    this.#all.add(credential)
    return credential
  }

  find(secret: string): Credential | undefined {
    return [...this.#all].find((one) => this.isValid(one) && sameSecret(secret, one.secret))
  }

  isValid(credential: Credential): boolean {
    return this.#all.has(credential) && this.#host.clock.wall() < credential.expiresMs
  }

  revoke(credential: Credential): void {
    this.#all.delete(credential)
  }
}

/** Who is logged in to the dashboard. A restart logs everybody out. */
export class DashboardLogIns {
  readonly codes: CredentialSet
  readonly cookies: CredentialSet

  constructor(host: CredentialHost) {
    this.codes = new CredentialSet(host, 10 * 60_000)
    this.cookies = new CredentialSet(host, 12 * 3_600_000)
  }

  /** The scope of a valid code, which cannot be used again. */
  redeem(code: string): Scope | undefined {
    const found = this.codes.find(code)
    if (found) this.codes.revoke(found)
    return found?.scope
  }
}

/** Browsers share cookies between the ports of a host, where each node needs its own. */
function cookieName({ header }: HttpRequest): string {
  return `godwit-${/:([0-9]+)$/.exec(header('host') ?? '')?.[1] ?? 'default'}`
}

export function cookieOf(request: HttpRequest): string | undefined {
  const start = `${cookieName(request)}=`
  const cookies = request.header('cookie')?.split(/; */)
  return cookies?.find((cookie) => cookie.startsWith(start))?.slice(start.length)
}

/** A value for `Set-Cookie`. With 0 seconds it deletes the cookie. */
export function cookieText(request: HttpRequest, value: string, seconds: number, publicUrl: URL | undefined): string {
  const origin = request.header('origin')
  const secure = origin?.startsWith('https:') ? '; Secure' : ''
  const path = publicUrl && origin === publicUrl.origin ? publicUrl.pathname : '/'
  return `${cookieName(request)}=${value}; Max-Age=${seconds}; Path=${path}v1; HttpOnly; SameSite=Strict${secure}`
}

/**
 * Refuses requests of other web pages. SameSite is not enough: all ports of a host are the same site.
 * @param isRequired browsers send an Origin with all methods but GET
 * @throws AdminProblem
 */
export function checkOrigin({ header }: HttpRequest, isRequired: boolean, publicUrl: URL | undefined): void {
  const origin = header('origin')
  const host = header('host')?.toLowerCase() ?? ''
  const direct = isPublicHost(host, publicUrl) ? [] : [`http://${host}`, `https://${host}`]
  const isOwn = origin === undefined ? !isRequired : origin === publicUrl?.origin || direct.includes(origin)
  if (isOwn && ['same-origin', 'none'].includes(header('sec-fetch-site') ?? 'none')) return
  throw new AdminProblem(
    403,
    'origin',
    'the request must come from the dashboard: its Origin must match its Host, or admin.publicUrl behind a proxy',
  )
}
