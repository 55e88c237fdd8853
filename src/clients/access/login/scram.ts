import { padded as base64 } from './hash-formats.ts'
import type { Bytes, DigestFunctions, PasswordHasher, Random } from '../../../base/host.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { isName, userIdentity, type Denial, type Identity, type UserTraits } from '../identity.ts'
import type { UserHashes } from './old-password.ts'
import type { OldPasswords } from './old-passwords.ts'

// The server's side of SCRAM-SHA-256 (RFC 5802, RFC 7677). The server never receives the password, and a stolen
// verifier cannot be used to log in.
//
//   client-first   n,,n=user,r=<client nonce>
//   server-first   r=<both nonces>,s=<salt>,i=<iterations>
//   client-final   c=biws,r=<both nonces>,p=<proof>
//   server-final   v=<signature>

/** The authentication method in CONNECT. */
export const scramMethod = 'SCRAM-SHA-256'

interface ScramKeys {
  readonly storedKey: Bytes
  readonly serverKey: Bytes
}

/** What the server stores instead of a password. */
export interface ScramVerifier extends ScramKeys {
  readonly iterations: number
  readonly salt: Bytes
  /**
   * Of the password as it was given, if SASLprep changes it: Kafka's clients do not apply that. In the text, each key follows the
   * padding of the normal one.
   */
  readonly unprepared?: ScramKeys | undefined
}

export interface ScramUser extends UserTraits, UserHashes {
  readonly scram: ScramVerifier
}

const saltBytes = 16
const keyBytes = 32
/** The minimum of RFC 7677, as devices must compute it too. */
const defaultIterations = 4096

/**
 * Parses `SCRAM-SHA-256$4096:<salt>$<stored key>:<server key>`. @returns an error text that does not contain the keys
 */
export function parseVerifier(text: string): ScramVerifier | string {
  const [, iterations, ...keys] =
    /^SCRAM-SHA-256\$([0-9]{4,7}):([A-Za-z0-9+/=]+)\$([A-Za-z0-9+/=]+):([A-Za-z0-9+/=]+)$/.exec(text) ?? []
  const [salt, storedKey, serverKey] = keys.map((key) => Buffer.from(key, 'base64'))
  if (!salt || storedKey?.length !== keyBytes || serverKey?.length !== keyBytes || salt.length < 8)
    return 'is not a SCRAM verifier: SCRAM-SHA-256$iterations:salt$stored:server'
  if (Number(iterations) < defaultIterations || Number(iterations) > 1_000_000)
    return `is a SCRAM verifier with iterations that are not from ${defaultIterations} to 1000000`
  const verifier = { iterations: Number(iterations), salt, storedKey, serverKey }
  const [, stored, server] = keys.map((key) => Buffer.from(key.split('=')[1] ?? '', 'base64'))
  if (stored?.length !== keyBytes || server?.length !== keyBytes) return verifier
  return { ...verifier, unprepared: { storedKey: stored, serverKey: server } }
}

/** Computes the verifier of a new password; undefined when it has characters that SCRAM does not allow. */
export async function makeVerifier(
  hasher: PasswordHasher,
  digests: DigestFunctions,
  random: Random,
  password: string,
): Promise<string | undefined> {
  const prepared = saslPrep(password)
  if (prepared === undefined) return undefined
  const salt = random.bytes(saltBytes)
  const keysOf = async (text: string): Promise<ScramKeys> => {
    const work = { digest: 'sha256', password: Buffer.from(text), salt, iterations: defaultIterations } as const
    const salted = await hasher.hash({ kind: 'pbkdf2', ...work, bytes: keyBytes })
    const storedKey = digests.sha256(digests.hmacSha256(salted, Buffer.from('Client Key')))
    const serverKey = digests.hmacSha256(salted, Buffer.from('Server Key'))
    return { storedKey, serverKey }
  }
  const unprepared = prepared === password ? undefined : await keysOf(password)
  return verifierText({ iterations: defaultIterations, salt, ...(await keysOf(prepared)), unprepared })
}

/** The inverse of `parseVerifier`. */
export function verifierText(verifier: ScramVerifier): string {
  const { iterations, salt, unprepared } = verifier
  const both = (key: keyof ScramKeys): string => base64(verifier[key]) + (unprepared ? base64(unprepared[key]) : '')
  return `${scramMethod}$${iterations}:${base64(salt)}$${both('storedKey')}:${both('serverKey')}`
}

/** Normalizes a password as clients do (RFC 4013), so that different encodings of "ü" are equal. */
function saslPrep(text: string): string | undefined {
  const prepared = text
    .replace(/[\u00a0\u1680\u2000-\u200b\u202f\u205f\u3000]/g, ' ')
    .replace(/[\u00ad\u034f\u1806\u180b-\u180d\u200c\u200d\u2060\ufe00-\ufe0f\ufeff]/g, '')
    .normalize('NFKC')
  return prepared === '' || prohibited.test(prepared) ? undefined : prepared
}
const prohibited =
  /[\p{Cc}\p{Co}\p{Cs}\u0340\u0341\u200e\u200f\u2028-\u202e\u206a-\u206f\u2ff0-\u2ffb\ufff9-\uffff\u{e0001}\u{e0020}-\u{e007f}]/u

/**
 * The users with SCRAM verifiers. Unknown users get a constant salt as well, so that clients cannot find out which
 * users exist.
 */
export class ScramUsers {
  readonly #users: ReadonlyMap<string, ScramUser>
  readonly #digests: DigestFunctions
  readonly #decoyKey: Bytes
  readonly #decoyIterations: number
  readonly #stored: ((name: string) => ScramUser | undefined) | undefined
  readonly #oldPasswords: OldPasswords | undefined

  /**
   * @param decoyKey a secret that is equal on all nodes and after restarts, or the salts of unknown users would change
   * @param stored finds further users
   */
  constructor(
    users: ReadonlyMap<string, ScramUser>,
    digests: DigestFunctions,
    decoyKey: Bytes,
    stored?: (name: string) => ScramUser | undefined,
    oldPasswords?: OldPasswords,
  ) {
    this.#oldPasswords = oldPasswords
    this.#stored = stored
    this.#users = users
    this.#digests = digests
    this.#decoyKey = decoyKey
    this.#decoyIterations = mostFrequent([...users.values()].map(({ scram }) => scram.iterations)) ?? defaultIterations
  }

  get(name: string): ScramUser | undefined {
    return this.#users.get(name) ?? this.#stored?.(name)
  }

  /** The server names one salt before the client proves its password, so the verifier is always that of the new password. */
  loggedIn(name: string, user: ScramUser): Identity {
    const identity = userIdentity(name, user, 'scram')
    const rotation = this.#oldPasswords?.validRotation(name, user)
    return rotation ? this.#oldPasswords!.loggedInWithNew(identity, rotation) : identity
  }

  decoy(name: string): ScramVerifier {
    const derive = (what: string) => this.#digests.hmacSha256(this.#decoyKey, Buffer.from(`${what}\0${name}`))
    return {
      iterations: this.#decoyIterations,
      salt: derive('salt').subarray(0, saltBytes),
      storedKey: derive('stored'),
      serverKey: derive('server'),
    }
  }
}

/** One log-in. Call `first`, then `final`, once each. */
export class ScramExchange {
  readonly #users: ScramUsers
  readonly #digests: DigestFunctions
  readonly #nonce: string
  #state: ScramState | undefined

  /** @param nonce printable, without commas, and unique */
  constructor(users: ScramUsers, digests: DigestFunctions, nonce: string) {
    this.#users = users
    this.#digests = digests
    this.#nonce = nonce
  }

  /** The user name in client-first; not authenticated yet. */
  get user(): string | undefined {
    return this.#state?.user
  }

  /** Handles client-first. Returns server-first. */
  first(message: Bytes): { readonly data: Bytes } | Denial {
    const parsed = parseFirst(message)
    if (typeof parsed === 'string') return { denied: `SCRAM: ${parsed}` }
    const { user, bare, header, nonce } = parsed
    const verifier = this.#users.get(user)?.scram ?? this.#users.decoy(user)
    const fullNonce = nonce + this.#nonce
    const answer = `r=${fullNonce},s=${base64(verifier.salt)},i=${verifier.iterations}`
    this.#state = { user, verifier, nonce, fullNonce, header, firstMessages: `${bare},${answer}` }
    return { data: Buffer.from(answer) }
  }

  /** Handles client-final. Returns the identity and server-final. */
  final(message: Bytes): { readonly identity: Identity; readonly data: Bytes } | Denial {
    const state = this.#state
    this.#state = undefined
    if (!state) return { denied: 'SCRAM: client-final came before client-first' }
    const parsed = parseFinal(message)
    if (typeof parsed === 'string') return { denied: `SCRAM: ${parsed}` }
    const { user, verifier, nonce, fullNonce, header, firstMessages } = state
    // The proof covers the header, so it shows whether the header was changed in transit.
    if (parsed.binding !== base64(Buffer.from(header))) return { denied: 'SCRAM: the channel binding has changed' }
    // Older releases of librdkafka repeat their own nonce in front. The proof covers it.
    if (parsed.nonce !== fullNonce && parsed.nonce !== nonce + fullNonce)
      return { denied: 'SCRAM: the nonce is not the one that was given' }

    const signed = Buffer.from(`${firstMessages},${parsed.withoutProof}`)
    // Always two, so that the time tells nothing about the password.
    const [proven] = [verifier, verifier.unprepared ?? verifier].filter(({ storedKey }) => {
      const mask = this.#digests.hmacSha256(storedKey, signed)
      const clientKey = parsed.proof.map((byte, at) => byte ^ mask[at]!)
      return this.#digests.same(this.#digests.sha256(clientKey), storedKey)
    })
    const signature = this.#digests.hmacSha256((proven ?? verifier).serverKey, signed)
    const known = this.#users.get(user)
    if (!known) return { denied: 'unknown user' }
    if (!proven || verifierText(known.scram) !== verifierText(verifier)) return { denied: 'wrong password' }
    return { identity: this.#users.loggedIn(user, known), data: Buffer.from(`v=${base64(signature)}`) }
  }
}

interface ScramState {
  readonly user: string
  readonly verifier: ScramVerifier
  /** The nonce of the client. */
  readonly nonce: string
  readonly fullNonce: string
  /** `n,,` */
  readonly header: string
  /** client-first without its header, and server-first, joined by a comma. */
  readonly firstMessages: string
}

const maxMessageBytes = 2048
/** Printable, without a comma (RFC 5802, 7). */
const nonceShape = /^[\x21-\x2b\x2d-\x7e]{8,512}$/

function parseFirst(message: Bytes) {
  const text = textOf(message)
  if (text === undefined) return 'client-first is not UTF-8, or is too long'
  const [binding, authzid, name, nonce] = text.split(',')
  if (binding?.startsWith('p=')) return 'channel binding is not supported'
  if ((binding !== 'n' && binding !== 'y') || authzid === undefined) return 'client-first has no header'
  // Acting on behalf of another user is not supported.
  if (authzid !== '' && authzid !== `a=${name?.slice(2)}`) return 'an authorization identity is not supported'
  if (!name?.startsWith('n=')) return 'client-first has no user name, or has a mandatory extension'
  const user = nameOf(name.slice(2))
  if (user === undefined) return 'the user name is invalid'
  if (!nonce?.startsWith('r=') || !nonceShape.test(nonce.slice(2))) return 'client-first has no nonce'
  const header = `${binding},${authzid},`
  return { user, bare: text.slice(header.length), header, nonce: nonce.slice(2) }
}

function parseFinal(message: Bytes) {
  const text = textOf(message)
  if (text === undefined) return 'client-final is not UTF-8, or is too long'
  // The proof comes last. Extensions before it can be ignored.
  const end = text.lastIndexOf(',p=')
  const proofText = text.slice(end + 3)
  const proof = Buffer.from(proofText, 'base64')
  if (end < 0 || proof.length !== keyBytes || base64(proof) !== proofText) return 'client-final has no proof'
  const withoutProof = text.slice(0, end)
  const [binding, nonce] = withoutProof.split(',')
  if (!binding?.startsWith('c=') || !nonce?.startsWith('r=')) return 'client-final has no binding or no nonce'
  return { binding: binding.slice(2), nonce: nonce.slice(2), proof, withoutProof }
}

/** Decodes `=2C` (comma) and `=3D` (equals sign). Any other `=` is invalid. */
function nameOf(text: string): string | undefined {
  if (/=(?!2C|3D)/.test(text)) return undefined
  const name = text.replaceAll('=2C', ',').replaceAll('=3D', '=')
  return isName(name) ? name : undefined
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function textOf(message: Bytes): string | undefined {
  return message.length > maxMessageBytes ? undefined : attempt(() => utf8.decode(message))
}

function mostFrequent(numbers: readonly number[]): number | undefined {
  const counts = new Map<number, number>()
  for (const number of numbers) counts.set(number, (counts.get(number) ?? 0) + 1)
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0]
}
