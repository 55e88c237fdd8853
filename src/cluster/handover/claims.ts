import { claimKey, keyName, relayKey } from '../gossip/keys.ts'
import type { Session } from '../../sessions/session.ts'
import { hashOf } from '../../base/util/hash.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'
import { HashIndex } from '../../routing/hash-index.ts'
import { PagedArray } from '../../store/paged-array.ts'
import type { NodeId } from '../transport/peers.ts'
import { relayValueOf } from './relay-codec.ts'
import type { RelayTarget } from './relay-target.ts'

/** Another node says that it has a client's session. */
export interface SessionClaim {
  readonly node: NodeId
  readonly epoch: number
  /** The session outlives its connection. */
  readonly persistent: boolean
}

// A claim is an entry in the table of its node, see `gossip/keys.ts`. The hash of the client id has 64 bits and is keyed for each
// cluster, so tables do not contain client ids.

/** The sessions that this node claims. */
export class SessionClaims {
  readonly #own: { set(key: string, value: number): void }
  readonly #hash: KeyedHash
  /** hash of a claim key ─▶ number ─▶ session. The keys themselves are only in the table. */
  readonly #numbers = new HashIndex()
  readonly #sessions = new PagedArray<Session>()
  readonly #freeNumbers: number[] = []
  /** Each step of a handover asks for the key of its client several times. */
  #lastClientId: string | undefined = undefined
  #lastKey = ''

  constructor(own: { set(key: string, value: number): void }, clusterId: string) {
    this.#own = own
    this.#hash = new KeyedHash(`claims of ${clusterId}`)
  }

  keyOf(clientId: string): string {
    if (clientId === this.#lastClientId) return this.#lastKey
    const hash = this.#hash
    hash.update(clientId)
    const bytes = Buffer.allocUnsafe(8)
    bytes.writeInt32LE(hash.high, 0)
    bytes.writeInt32LE(hash.low, 4)
    this.#lastClientId = clientId
    this.#lastKey = claimKey(bytes.toString('base64url'))
    return this.#lastKey
  }

  /** Claims a session that is here now, or whose epoch or persistence has changed. */
  claim(session: Session): void {
    const key = this.keyOf(session.clientId)
    let number = this.#numberOf(key)
    if (number === 0) {
      number = this.#freeNumbers.pop() ?? this.#numbers.size + 1
      this.#numbers.insert(indexHash(key), number)
    }
    this.#sessions.set(number, session)
    this.#own.set(key, session.epoch * 2 + (session.persistent ? 1 : 0))
  }

  withdraw(session: Session): void {
    const key = this.hold(session)
    if (key !== undefined) this.#own.set(key, 0)
  }

  /** The session has moved to another node, and its claim stays for now. Returns the key of the claim, for `release`. */
  hold(session: Session): string | undefined {
    const key = this.keyOf(session.clientId)
    const number = this.#numberOf(key)
    if (this.#sessions.get(number) !== session) return undefined
    this.#numbers.remove(indexHash(key), number)
    this.#sessions.delete(number)
    this.#freeNumbers.push(number)
    return key
  }

  /** Withdraws a claim that `hold` has kept, unless the client has a session here again. */
  release(key: string): void {
    if (this.#numberOf(key) === 0) this.#own.set(key, 0)
  }

  /** Messages may still come here for a session that has moved to another node. */
  announceRelay(clientId: string, target: RelayTarget): void {
    this.#own.set(relayKeyOf(this.keyOf(clientId)), relayValueOf(target))
  }

  /** No more messages come here for it. */
  withdrawRelay(clientId: string): void {
    this.#own.set(relayKeyOf(this.keyOf(clientId)), 0)
  }

  /** The session here for whose client another node has set this relay key. */
  relayedSession(key: string): Session | undefined {
    return this.sessionOf(claimKey(keyName(key)))
  }

  /** The session here that has this claim key. */
  sessionOf(key: string): Session | undefined {
    return this.#sessions.get(this.#numberOf(key))
  }

  /** 0: no session here has this claim key. */
  #numberOf(key: string): number {
    let number = this.#numbers.first(indexHash(key))
    while (number !== 0 && this.keyOf(this.#sessions.get(number)!.clientId) !== key) number = this.#numbers.next()
    return number
  }
}

function indexHash(key: string): number {
  return hashOf(key) | 0
}

export function claimedEpoch(value: number): number {
  return Math.floor(value / 2)
}

/** The key of the relay of late messages, from the key of the session's claim. */
export function relayKeyOf(key: string): string {
  return relayKey(keyName(key))
}

/** Which of two claims of one client id wins: the higher epoch, then the greater node name. See `epochs.ts`. */
export function beats(epoch: number, node: NodeId, otherEpoch: number, other: NodeId): boolean {
  return epoch > otherEpoch || (epoch === otherEpoch && node > other)
}
