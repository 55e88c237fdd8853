import { parseJson } from '../../../base/util/attempt.ts'

// Keys for tokens. The key determines the allowed algorithms, not the token: if a public key were used as an HMAC
// secret, anyone could sign tokens (CVE-2015-9235).

/** RFC 7517. */
export interface Jwk {
  readonly kty?: unknown
  readonly [member: string]: unknown
}

export interface JwtKey {
  /** Key id. A token with a key id is only checked with that key. */
  readonly kid: string | undefined
  readonly algorithms: readonly string[]
  readonly jwk: Jwk
}

const maxKeys = 64
const curves = new Map([
  ['P-256', 'ES256'],
  ['P-384', 'ES384'],
  ['P-521', 'ES512'],
])

/** @returns undefined for a key with another purpose; an error text for a key that must not be used */
export function jwtKey(jwk: Jwk): JwtKey | string | undefined {
  const { kty, crv, kid, alg, use, d } = jwk
  if (use !== undefined && use !== 'sig') return undefined
  if (d !== undefined) return 'is a private key: use the public key'
  const possible = algorithmsOf(jwk)
  if (typeof possible === 'string') return possible
  const algorithms = alg === undefined ? possible : possible.filter((name) => name === alg)
  if (algorithms.length === 0) return undefined
  const members = kty === 'RSA' ? ['n', 'e'] : kty === 'EC' ? ['x', 'y'] : kty === 'OKP' ? ['x'] : ['k']
  if (!members.every((name) => typeof jwk[name] === 'string')) return `is not a key of the type ${String(kty)}`
  const used = Object.fromEntries(members.map((name) => [name, jwk[name]]))
  return {
    kid: typeof kid === 'string' ? kid : undefined,
    algorithms,
    jwk: { kty, ...(crv !== undefined && { crv }), ...used },
  }
}

function algorithmsOf({ kty, crv, n, k }: Jwk): readonly string[] | string {
  switch (kty) {
    case 'RSA':
      return bytesOf(n) < 256 ? 'is an RSA key of less than 2048 bits' : ['RS256', 'RS384', 'RS512']
    case 'EC':
      return [curves.get(String(crv)) ?? []].flat()
    case 'OKP':
      return crv === 'Ed25519' ? ['EdDSA', 'Ed25519'] : []
    case 'oct': {
      // The key must be at least as long as the hash (RFC 7518, 3.2).
      const bytes = bytesOf(k)
      if (bytes < 32) return 'is a secret of less than 32 bytes'
      return [['HS256'], bytes >= 48 ? ['HS384'] : [], bytes >= 64 ? ['HS512'] : []].flat()
    }
    default:
      return []
  }
}

function bytesOf(base64url: unknown): number {
  return typeof base64url === 'string' ? Buffer.from(base64url, 'base64url').length : 0
}

/**
 * Parses the JWKS of an identity provider.
 * @param isPublished it comes from a URL: keys that must not be used are skipped, and so are secrets, which anybody could read
 * @returns an error text without contents of the file
 */
export function parseJwks(text: string, isPublished = false): readonly JwtKey[] | string {
  const file = parseJson(text) as { keys?: unknown } | null | undefined
  if (file === undefined) return 'is not JSON'
  const keys = file?.keys
  if (!Array.isArray(keys)) return 'is not a JWKS: an object with a list named keys'
  if (keys.length > maxKeys) return `has more than ${maxKeys} keys`
  const usable: JwtKey[] = []
  for (const [at, jwk] of keys.entries()) {
    const key = typeof jwk === 'object' && jwk !== null ? jwtKey(jwk as Jwk) : 'is not an object'
    if (isPublished && (typeof key === 'string' || key?.jwk.kty === 'oct')) continue
    if (typeof key === 'string') return `key ${at + 1} ${key}`
    if (key) usable.push(key)
  }
  return usable.length > 0 ? usable : 'has no key that can verify tokens'
}

/** A shared secret from a file; the newline at the end does not belong to it. */
export function secretKey(text: string): JwtKey | string {
  const secret = text.replace(/\r?\n$/, '')
  // Refuse every format of public keys, so that none is used as a secret.
  if (/-----BEGIN|ssh-|ecdsa-|\{|"|[^\x20-\x7e]/.test(secret))
    return 'is not a secret of printable characters in one line'
  const k = Buffer.from(secret).toString('base64url')
  const key = jwtKey({ kty: 'oct', k })
  return key ?? 'is not a secret'
}
