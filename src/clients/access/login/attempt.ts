import type { Bytes, Random } from '../../../base/host.ts'
import { fingerprint, shortKey } from '../../../base/platform/fingerprint.ts'
import { tokenIn } from './jwt.ts'

/** What a client presents in one attempt to log in. */
export interface Claim {
  /** Without the port. */
  readonly address: string
  /** The name of the listener's log-in settings. */
  readonly authName: string | undefined
  readonly user: string
  /** As the client has sent it, so it may be empty. */
  readonly clientId: string
  /** `proof`: the client answers a challenge, as in SCRAM. */
  readonly password: Bytes | 'proof' | undefined
  /** Identifies its verified certificate. An unverified one must not count, as a guesser could make one for each guess. */
  readonly certificate?: string | undefined
}

/** A `Claim` as keys of a limited length, which do not reveal the password. */
export interface Attempt {
  /** The address, the user and the certificate. */
  readonly pair: string
  /** The user, the certificate and the client id. It is equal on all nodes. */
  readonly device: string
  /** `proof` differs each time, even for one password. `unguessable` is a signed token, a certificate, or nothing. */
  readonly kind: 'password' | 'proof' | 'unguessable'
  /** The pair and its password. For a proof, the device takes the place of the password. */
  readonly secret: string
}

export class Attempts {
  readonly #random: Random
  /** Exists only in this process. */
  #key: string | undefined

  constructor(random: Random) {
    this.#random = random
  }

  // Addresses and names do not contain NUL.
  of({ address, authName = '', user, clientId, password, certificate }: Claim): Attempt {
    const holder = certificate === undefined ? user : `${user}\0${certificate}`
    const pair = shortKey(`${address}\0${holder}`)
    const device = fingerprint(`${authName}\0${holder}\0${clientId}`)
    if (password === 'proof') return { pair, device, kind: 'proof', secret: `${pair}\0${device}` }
    this.#key ??= Buffer.from(this.#random.bytes(16)).toString('hex')
    const text = password === undefined ? '' : `\0${Buffer.from(password).toString('latin1')}`
    const kind = password === undefined || tokenIn(password) !== undefined ? 'unguessable' : 'password'
    return { pair, device, kind, secret: fingerprint(`${this.#key}${pair}${text}`) }
  }
}

/** Equal for attempts that are known to have the same password. */
export function passwordOf(attempt: Attempt): unknown {
  return attempt.kind === 'proof' ? attempt : attempt.secret
}
