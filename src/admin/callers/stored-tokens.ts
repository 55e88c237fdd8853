import { timeText } from '../../base/platform/host.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { Collection, Collections } from '../../coordination/collections/collections.ts'
import type { Store } from '../../store/port.ts'
import { type CallerHost, type Grant, unauthorized } from './caller.ts'

/** What a token allows. It never changes. */
export type TokenRights = Pick<Grant, 'scope' | 'limit' | 'bounds'>

/** Times are Unix times. */
export interface StoredToken {
  readonly name: string
  readonly rights: TokenRights
  readonly createdMs: number
  readonly expiresMs?: number | undefined
  readonly lastUsedMs?: number | undefined
}

/** Lets secret scanners recognize a token, and keeps it from beginning with a hyphen. */
const prefix = 'godwit_'
/** A use is written to all nodes, so it is recorded at most this often. */
const useResolutionMs = 60_000

/**
 * The API tokens of `godwit tokens add`, which every node has. The key of a token is the fingerprint of its secret. A secret has
 * 256 random bits, so a slow hash would add nothing, and no key is used again after its removal.
 */
export class StoredTokens {
  readonly #tokens: Collection<StoredToken>
  readonly #store: Pick<Store, 'full'>
  readonly #host: CallerHost

  constructor(collections: Pick<Collections, 'of'>, store: Pick<Store, 'full'>, host: CallerHost) {
    this.#tokens = collections.of('api-tokens')
    this.#store = store
    this.#host = host
  }

  get size(): number {
    return this.#tokens.size
  }

  all(): Iterable<[key: string, token: StoredToken]> {
    return this.#tokens.entries()
  }

  /** There are several only if nodes have created the name concurrently. */
  keysOf(name: string): string[] {
    return [...this.all()].flatMap(([key, token]) => (token.name === name ? key : []))
  }

  /** @returns the secret */
  add(token: StoredToken): string {
    const secret = prefix + Buffer.from(this.#host.random.bytes(32)).toString('base64url')
    this.#tokens.set(fingerprint(secret), token)
    return secret
  }

  delete(key: string): void {
    this.#tokens.delete(key)
  }

  /** Also called for a removal on another node. */
  onDelete(listener: () => void): void {
    this.#tokens.onChange((_key, token, before) => before && !token && listener())
  }

  /** Records a use. Undefined: there is no such token. @throws RefusedCaller if it has expired */
  use(key: string): Grant | undefined {
    const token = this.#tokens.get(key)
    if (token === undefined) return undefined
    const { name, rights, expiresMs, lastUsedMs = -Infinity } = token
    if (this.hasExpired(token)) throw unauthorized(`the API token ${name} expired at ${timeText(expiresMs!)}`)
    const wallMs = this.#host.clock.wall()
    if (Math.abs(wallMs - lastUsedMs) >= useResolutionMs && !this.#store.full)
      this.#tokens.set(key, { ...token, lastUsedMs: wallMs })
    return { ...rights, token: { name, fingerprint: key, isStored: true, expiresMs } }
  }

  isValid(key: string): boolean {
    const token = this.#tokens.get(key)
    return token !== undefined && !this.hasExpired(token)
  }

  hasExpired({ expiresMs = Infinity }: StoredToken): boolean {
    return this.#host.clock.wall() >= expiresMs
  }
}
