import type { Bytes, Clock, DigestFunctions, HttpService, Log, Random } from '../../../base/host.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { editDistance } from '../../../base/platform/text/spelling.ts'
import { certificateFacts } from '../../connections/certificate-facts.ts'
import { identityOf, type ClaimedIdentity } from './claims.ts'
import { setLatest } from './counts.ts'
import { renderBody } from './http-body.ts'
import type { AuthenticationResult, Authenticator, Credentials, Identity } from '../identity.ts'

export interface HttpHookSettings {
  /** JSON with placeholders, in place of the default request. See `renderBody`. */
  readonly body?: string | undefined
  /** The broker has tenants, so a response must name one, or say with null that the client has none. */
  readonly needsTenant?: boolean
  /** Simultaneous requests, and requests that may wait. */
  readonly concurrency: number
  readonly waiting: number
  /** How long, and how many, accepted log-ins are cached. */
  readonly cacheSeconds: number
  readonly cacheEntries: number
}

interface HookHost {
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly random: Random
  readonly log: Pick<Log, 'warn'>
}

const restrictions = ['tenant', 'groups', 'permissions', 'expiresAt']
/** Not checked for misspellings: `acr`, for example, is a field of its own. */
const otherFields = ['user', 'acl', 'expire_at', 'clientid_override']
const maxReportedFields = 20
const noTenant =
  'http: the response has no "tenant"; for a client without one, respond with null, or set auth.http.tenantOptional: true'

interface CachedLogIn {
  readonly identity: Identity
  readonly untilMs: number
}

/**
 * Authenticates clients by an HTTP service of the operator:
 *
 * { clientId, user, password, remote, protocol, certificate } ─▶ { result: allow | deny | ignore, user?, tenant?,
 * groups?, permissions?, expiresAt?, acl?, expire_at?, clientid_override? }
 *
 * Any other answer denies the log-in, including redirections and late answers. If the service does not answer, is
 * overloaded or has an internal error, this does not count as a failed attempt.
 */
export class HttpHook implements Authenticator {
  readonly source = 'http'
  readonly #service: HttpService
  readonly #digests: DigestFunctions
  readonly #host: HookHost
  readonly #settings: HttpHookSettings
  readonly #key: Bytes
  /** Unknown fields that were logged. */
  readonly #reported = new Set<string>()
  /** Accepted log-ins, oldest first. */
  readonly #cache = new Map<string, CachedLogIn>()
  /** Requests in progress, so that equal log-ins share one request. */
  readonly #open = new Map<string, Promise<AuthenticationResult>>()
  readonly #queue: (() => void)[] = []
  #running = 0

  constructor(service: HttpService, digests: DigestFunctions, host: HookHost, settings: HttpHookSettings) {
    this.#service = service
    this.#digests = digests
    this.#host = host
    this.#settings = settings
    this.#key = host.random.bytes(32)
  }

  authenticate(credentials: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    const facts = requestBodyOf(credentials)
    if (facts === undefined) return { denied: 'http: the password is not UTF-8' }
    const { body } = this.#settings
    const json = body === undefined ? facts : renderBody(body, credentials)
    // A custom body may leave out the user name, which is part of the cached identity.
    const asked = body === undefined ? facts : facts + json
    const key = Buffer.from(this.#digests.hmacSha256(this.#key, Buffer.from(asked))).toString('base64')
    const known = this.#cached(key)
    if (known) return { identity: known }
    const open = this.#open.get(key)
    if (open) return open
    const { concurrency, waiting } = this.#settings
    if (this.#running >= concurrency && this.#queue.length >= waiting)
      return { denied: 'http: too many requests are waiting', busy: true }
    const answer = this.#request(credentials, json, key).finally(() => this.#open.delete(key))
    this.#open.set(key, answer)
    return answer
  }

  async #request(credentials: Credentials, json: string, key: string): Promise<AuthenticationResult> {
    if (this.#running >= this.#settings.concurrency) await new Promise<void>((go) => this.#queue.push(go))
    else this.#running++
    try {
      const answer = answerOf(await this.#service.post(json), credentials, this.#settings, (field) =>
        this.#reportUnknown(field),
      )
      if (typeof answer === 'object' && 'identity' in answer) return this.#accept(credentials, key, answer.identity)
      return answer
    } finally {
      // Continue the next waiting request in place of this one.
      const next = this.#queue.shift()
      if (next) next()
      else this.#running--
    }
  }

  #reportUnknown(field: string): void {
    if (this.#reported.has(field) || this.#reported.size >= maxReportedFields) return
    this.#reported.add(field)
    this.#host.log.warn({ field }, "ignored an unknown field in the authentication service's response")
  }

  #accept({ idIsOurs }: Credentials, key: string, identity: Identity): AuthenticationResult {
    const leftMs = identity.expiresAt === undefined ? Infinity : identity.expiresAt * 1000 - this.#host.clock.wall()
    if (leftMs <= 0) return { denied: 'http: expire_at or expiresAt is in the past' }
    const { cacheSeconds, cacheEntries } = this.#settings
    // A client id that the broker has generated will not be used again, so caching it would waste an entry.
    if (cacheSeconds === 0 || cacheEntries === 0 || idIsOurs) return { identity }
    const untilMs = this.#host.clock.now() + Math.min(leftMs, cacheSeconds * 1000)
    setLatest(this.#cache, key, { identity, untilMs }, cacheEntries)
    return { identity }
  }

  #cached(key: string): Identity | undefined {
    const known = this.#cache.get(key)
    if (!known) return undefined
    if (this.#host.clock.now() < known.untilMs) return known.identity
    this.#cache.delete(key)
    return undefined
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** The body is also the key of the cache. The port is left out, as it differs with each connection. */
function requestBodyOf(credentials: Credentials): string | undefined {
  const { clientId, username, password, remote, protocol } = credentials
  const address = remote.replace(/:[0-9]+$/, '')
  const secret = password && attempt(() => utf8.decode(password))
  if (password && secret === undefined) return undefined
  const certificate = certificateFacts(credentials.certificate)
  return JSON.stringify({ clientId, user: username, password: secret, remote: address, protocol, certificate })
}

function answerOf(
  { status, body }: { status: number; body: Bytes },
  { username }: Credentials,
  settings: HttpHookSettings,
  onUnknown: (field: string) => void,
): AuthenticationResult {
  const isBusy = status >= 500 || [408, 425, 429].includes(status)
  if (status !== 200) return { denied: `http: the response has status ${status}`, ...(isBusy && { busy: true }) }
  const answer = attempt((): unknown => JSON.parse(utf8.decode(body)))
  if (answer === undefined) return { denied: 'http: the response is not JSON' }
  const { result, ...claimed } = (answer ?? {}) as Partial<ClaimedIdentity> & { readonly result?: unknown }
  if (result === 'ignore') return 'not-mine'
  if (result === 'deny') return { denied: 'http: denied' }
  if (result !== 'allow') return { denied: 'http: the response has no result: allow, deny or ignore' }
  for (const key of Object.keys(claimed)) {
    if (otherFields.includes(key) || restrictions.includes(key)) continue
    const field = key.slice(0, 64)
    // Services may send fields for other readers, so only a misspelt restriction denies.
    const meant = restrictions.find((name) => editDistance(field.toLowerCase(), name.toLowerCase()) <= 1)
    if (meant !== undefined && !(meant in claimed))
      return { denied: `http: the response has ${JSON.stringify(field)} instead of "${meant}"` }
    onUnknown(field)
  }
  // Otherwise the client could send any name, which the service has never seen.
  if ((claimed.user ?? undefined) === undefined && settings.body?.includes('${username}') === false)
    return { denied: 'http: the response has no "user", which it needs because auth.http.body has no ${username}' }
  if (claimed.tenant === undefined && settings.needsTenant) return { denied: noTenant }
  const [user, tenant] = [claimed.user ?? username, claimed.tenant ?? undefined]
  const identity = identityOf({ ...claimed, user, tenant }, 'http', 'HTTP hook')
  return typeof identity === 'string' ? { denied: `http: ${identity}` } : { identity }
}
