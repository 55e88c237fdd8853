// Used in place of jose's `createRemoteJWKSet`. During an outage of the provider, that rejects valid tokens once its cache has
// expired, and sends a request for each token with an unknown key id. It also does not report a withdrawn key.

import type { Clock, Log, PostAnswer } from '../../../base/host.ts'
import { type JwtKey, parseJwks } from './jwt-keys.ts'

/** Where an identity provider publishes its keys. */
export interface JwksSource {
  readonly url: string
  /** Authorities (PEM) that replace those of the system. */
  readonly ca: string | undefined
  readonly refreshSeconds: number
}

/** Anybody can send a token with an unknown key id, so requests are at least this far apart. */
const pauseMs = 10_000

/**
 * The keys of a JWKS URL. They are fetched regularly, and when a token needs another key. A failed request keeps the last
 * keys, and so does a reload with the same URL.
 */
export class RemoteKeys {
  keys: readonly JwtKey[] = []
  /** Called when the provider has withdrawn a key. */
  onRemoved = (): void => {}
  readonly #clock: Pick<Clock, 'now' | 'every'>
  readonly #log: Log
  readonly #get: (source: JwksSource) => Promise<PostAnswer>
  #source: JwksSource | undefined
  #stopTimer: (() => void) | undefined
  #request: Promise<boolean> | undefined
  #askedMs = -Infinity
  #dueMs = 0
  /** Why the last request has failed. */
  #fault: string | undefined

  constructor(clock: Pick<Clock, 'now' | 'every'>, log: Log, get: (source: JwksSource) => Promise<PostAnswer>) {
    this.#clock = clock
    this.#log = log
    this.#get = get
  }

  /** Begins to fetch from this source. Undefined: stops. */
  use(source: JwksSource | undefined): void {
    if (source?.url !== this.#source?.url) this.keys = []
    this.#stopTimer?.()
    this.#source = source
    this.#request = this.#fault = undefined
    this.#askedMs = -Infinity
    this.#stopTimer = source && this.#clock.every(1000, () => this.#clock.now() >= this.#dueMs && void this.refresh())
    void this.refresh()
  }

  /** Whether the key is one of the current ones. */
  has(key: JwtKey | undefined): boolean {
    return this.keys.some((own) => own === key)
  }

  /** Fetches the keys, or waits for the request that is under way. @returns false if it has failed, or is not allowed yet */
  refresh(): Promise<boolean> {
    const source = this.#source
    if (this.#request) return this.#request
    if (!source || this.#clock.now() - this.#askedMs < pauseMs) return Promise.resolve(false)
    this.#askedMs = this.#clock.now()
    const request: Promise<boolean> = this.#get(source)
      .then(keysIn, ({ message }: Error) => message)
      .then((answer) => this.#request === request && this.#take(source, answer))
    return (this.#request = request)
  }

  #take({ url, refreshSeconds }: JwksSource, answer: readonly JwtKey[] | string): boolean {
    // The rest of the URL may contain a secret.
    const { host } = new URL(url)
    const before = this.keys
    this.#request = undefined
    if (typeof answer === 'string') {
      if (answer !== this.#fault)
        this.#log.warn({ host, why: answer, kept: before.length }, 'cannot fetch the JWT verification keys (JWKS)')
      this.#fault = answer
      this.#dueMs = 0
      return false
    }
    // An unchanged key stays the same object, to which identities and imported keys refer.
    const known = new Map(before.map((key) => [JSON.stringify(key), key]))
    this.keys = answer.map((key) => known.get(JSON.stringify(key)) ?? key)
    const removed = before.filter((key) => !this.has(key)).length
    if (this.#fault !== undefined || removed > 0 || this.keys.length !== before.length)
      this.#log.info({ host, keys: this.keys.length, removed }, 'fetched the JWT verification keys (JWKS)')
    this.#fault = undefined
    this.#dueMs = this.#clock.now() + refreshSeconds * 1000
    if (removed > 0) this.onRemoved()
    return true
  }
}

function keysIn({ status, body }: PostAnswer): readonly JwtKey[] | string {
  if (status >= 300 && status < 400) return `the response is a redirect (${status}), which is not followed`
  if (status !== 200) return `the response has status ${status}`
  const keys = parseJwks(new TextDecoder().decode(body), true)
  return typeof keys === 'string' ? `the response ${keys}` : keys
}
