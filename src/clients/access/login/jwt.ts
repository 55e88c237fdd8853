import type * as jose from 'jose'
import type { JWK, JWTPayload } from 'jose'
import { lazyModule } from '../../../base/platform/process/descriptors.ts'
import { identityOf } from './claims.ts'
import { resemblesEmqxAcl, restrictionOf } from './emqx-acl.ts'
import type { AuthenticationResult, Authenticator, Credentials } from '../identity.ts'
import type { JwtKey } from './jwt-keys.ts'
import type { JwksSource, RemoteKeys } from './remote-keys.ts'

const loadJose = lazyModule(() => import('jose'))

/** The claims without which a client could get more access than with them. */
const restrictingClaims = ['tenant', 'groups', 'permissions'] as const

export interface JwtSettings {
  /** Empty with `source`. */
  readonly keys: readonly JwtKey[]
  readonly source?: JwksSource | undefined
  /** Required issuer and audience of a token; false: the claim is not checked. */
  readonly issuer: string | false
  readonly audience: string | false
  /** Names of the claims to read. Without a name, the field is not read. */
  readonly claims: {
    readonly user: string
    readonly tenant?: string
    readonly groups?: string
    readonly permissions?: string
    /** A token must have each named claim that is not listed here. */
    readonly optional?: readonly (typeof restrictingClaims)[number][]
  }
  /** Tolerance for the clock of the issuer. */
  readonly leewaySeconds: number
}

type Jose = typeof jose

/** The `jose` library could not be loaded, so tokens cannot be checked. */
export class NoTokenLibraryError extends Error {
  override readonly name = 'NoTokenLibraryError'
}
type Imported = Awaited<ReturnType<Jose['importJWK']>>

const maxTokenBytes = 16_384
const noKey = 'token: no configured key matches it'
const otherAcl =
  'token: the claim "acl" is not in EMQX format, and may be a restriction; rename it, or name it in auth.jwt.claims if it has groups or permissions'

/** Authenticates clients whose password is a signed token. The user name in CONNECT is ignored. */
export class JwtAuthenticator implements Authenticator {
  readonly source = 'jwt'
  readonly #settings: JwtSettings
  readonly #now: () => Date
  /** Loaded only when tokens are used. An error is a value, as no one may await this promise. */
  readonly #jose: Promise<Jose | NoTokenLibraryError>
  /** Imported keys by key and algorithm. */
  readonly #imported = new WeakMap<JwtKey, Map<string, Promise<Imported>>>()
  readonly #remote: RemoteKeys | undefined

  /**
   * @param now returns the current time
   * @param remote has the keys of `settings.source`
   */
  constructor(settings: JwtSettings, now: () => Date, load: () => Promise<Jose> = loadJose, remote?: RemoteKeys) {
    this.#remote = settings.source && remote
    this.#settings = settings
    this.#now = now
    this.#jose = load().catch(
      (error: unknown) => new NoTokenLibraryError('cannot load the JWT verification library', { cause: error }),
    )
  }

  authenticate({ password }: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    const token = password && tokenIn(password)
    if (token === undefined) return 'not-mine'
    return password!.length > maxTokenBytes ? { denied: 'token: it is too long' } : this.#check(token)
  }

  /** @throws NoTokenLibraryError */
  async #check(token: string): Promise<AuthenticationResult> {
    const jose = await this.#jose
    if (jose instanceof NoTokenLibraryError) throw jose
    try {
      let verified = await this.#verified(jose, token)
      if (typeof verified === 'string' && this.#remote && this.#mayNeedNewKey(jose, token)) {
        if (await this.#remote.refresh()) verified = await this.#verified(jose, token)
        else if (verified === noKey)
          return { denied: 'token: its key is not known, and cannot be fetched now', busy: true }
      }
      // The key may have been withdrawn during the check.
      if (typeof verified !== 'string' && this.#remote?.has(verified.key) === false) verified = noKey
      return typeof verified === 'string' ? { denied: verified } : this.#identity(verified.payload, verified.key)
    } catch (error) {
      return { denied: `token: ${faultText(jose, error)}` }
    }
  }

  #mayNeedNewKey({ decodeProtectedHeader }: Jose, token: string): boolean {
    const { kid } = decodeProtectedHeader(token)
    return kid === undefined || !this.#remote!.keys.some((key) => key.kid === kid)
  }

  /** @throws JOSEError */
  async #verified(
    { decodeProtectedHeader, errors, importJWK, jwtVerify }: Jose,
    token: string,
  ): Promise<{ readonly payload: JWTPayload; readonly key: JwtKey } | string> {
    const { issuer, audience, leewaySeconds } = this.#settings
    const { keys } = this.#remote ?? this.#settings
    const { alg, kid } = decodeProtectedHeader(token)
    const possible = keys.filter(
      (key) => key.algorithms.includes(alg ?? '') && (kid === undefined || key.kid === undefined || key.kid === kid),
    )
    for (const key of possible) {
      try {
        const { payload } = await jwtVerify(token, await this.#import(importJWK, key, alg!), {
          algorithms: [alg!],
          ...(issuer !== false && { issuer }),
          ...(audience !== false && { audience }),
          requiredClaims: ['exp'],
          clockTolerance: leewaySeconds,
          currentDate: this.#now(),
        })
        return { payload, key }
      } catch (error) {
        if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error
      }
    }
    return possible.length === 0 ? noKey : 'token: the signature is wrong'
  }

  #import(load: Jose['importJWK'], key: JwtKey, alg: string): Promise<Imported> {
    const byAlgorithm = this.#imported.getOrInsertComputed(key, () => new Map())
    return byAlgorithm.getOrInsertComputed(alg, () => load(key.jwk as JWK, alg))
  }

  #identity(payload: JWTPayload, signedWith: JwtKey): AuthenticationResult {
    const { user, tenant, groups, permissions, optional } = this.#settings.claims
    const claim = (name: string | undefined): unknown => (name === undefined ? undefined : claimIn(payload, name))
    // A claim that the configuration names has the meaning that it has there.
    const isAclNamed = [user, tenant, groups, permissions].some((name) => name?.split('.')[0] === 'acl')
    const isForEmqx = resemblesEmqxAcl(payload['acl'])
    const acl = isAclNamed && !isForEmqx ? undefined : (payload['acl'] ?? undefined)
    if (acl !== undefined && !isForEmqx && typeof restrictionOf(acl, 'token') === 'string') return { denied: otherAcl }
    const claimed = {
      user: claim(user),
      tenant: claim(tenant),
      groups: claim(groups),
      permissions: claim(permissions),
      expiresAt: payload.exp,
      acl,
      expire_at: payload['expire_at'],
      clientid_override: payload['clientid_override'],
    }
    const names = { tenant, groups, permissions }
    const absent = restrictingClaims.find(
      (key) => names[key] !== undefined && claimed[key] === undefined && !optional?.includes(key),
    )
    if (absent)
      return {
        denied: `token: the claim "${names[absent]}" is missing; to accept such tokens, add ${absent} to auth.jwt.claims.optional`,
      }
    const identity = identityOf(claimed, 'jwt', 'token')
    if (typeof identity === 'string') return { denied: `token: ${identity}` }
    // The library takes an expiry in milliseconds for a distant one.
    if ((identity.expiresAt! + this.#settings.leewaySeconds) * 1000 <= this.#now().getTime())
      return {
        denied: `token: ${identity.expiresAt === claimed.expire_at ? 'expire_at is in the past' : 'it has expired'}`,
      }
    return { identity: { ...identity, signedWith } }
  }
}

/** A dot is part of a name, as in a URL, or else leads into an object. */
function claimIn(claims: unknown, name: string): unknown {
  if (typeof claims !== 'object' || claims === null) return undefined
  if (Object.hasOwn(claims, name)) return (claims as JWTPayload)[name]
  for (const [key, inner] of Object.entries(claims)) {
    const value = name.startsWith(`${key}.`) ? claimIn(inner, name.slice(key.length + 1)) : undefined
    if (value !== undefined) return value
  }
  return undefined
}

/** A token has three parts separated by dots, and the first is a JSON object. No usual password has this form. */
export function tokenIn(password: Uint8Array): string | undefined {
  const text = Buffer.from(password).toString('latin1')
  return text.startsWith('eyJ') && /^[\w-]+\.[\w-]*\.[\w-]*$/.test(text) ? text : undefined
}

/** An error text without values from the token. */
function faultText({ errors }: Jose, error: unknown): string {
  if (error instanceof errors.JWTExpired) return 'it has expired'
  if (error instanceof errors.JWTClaimValidationFailed) return `the claim "${error.claim}" is missing or wrong`
  if (error instanceof errors.JOSEError) return error.code
  return 'it cannot be checked'
}
