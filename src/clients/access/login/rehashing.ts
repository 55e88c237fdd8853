import { BusyError, type Bytes, type Log, type PasswordHasher, type Random } from '../../../base/host.ts'
import { serial } from '../../../base/util/steps.ts'
import { hashPassword, parseHash, type PasswordHash } from './password-hash.ts'
import type { PasswordTable } from './passwords.ts'

interface RehashingHost {
  readonly hasher: PasswordHasher
  readonly random: Random
  readonly log: Log
}

export interface NewHash {
  readonly old: string
  readonly new: string
}

/** Replaces hashes in the file, if the old ones are still there. */
export type SaveHashes = (hashes: ReadonlyMap<string, NewHash>) => Promise<void>

/** Further users keep their weak hashes until their next log-in. */
const maxWaiting = 256

/**
 * Replaces weak password hashes when their users log in. The log-in does not wait for this. A failed replacement is
 * tried again at the next log-in.
 *
 *   correct password ─▶ new argon2id hash ─▶ one write for all new hashes ─▶ `PasswordTable`
 */
export class Rehashing {
  readonly #host: RehashingHost
  readonly #table: PasswordTable
  readonly #save: SaveHashes
  /** Users whose hash is being replaced. */
  readonly #begun = new Set<string>()
  /** One hash is computed at a time: it takes a hundred times as long as the check of a weak one, and log-ins wait behind it. */
  readonly #inTurn = serial()
  #ready = new Map<string, NewHash>()
  #saving: Promise<void> | undefined

  constructor(host: RehashingHost, table: PasswordTable, save: SaveHashes) {
    this.#host = host
    this.#table = table
    this.#save = save
  }

  /** Call it with each correct password. The promise is for tests. */
  async verified(username: string, hash: PasswordHash, password: Bytes): Promise<void> {
    if (!hash.weak || this.#begun.has(username) || this.#begun.size >= maxWaiting) return
    this.#begun.add(username)
    try {
      const text = await this.#inTurn(() => hashPassword(this.#host.hasher, this.#host.random, password))
      this.#ready.set(username, { old: hash.text, new: text })
      await (this.#saving ??= this.#saveAll())
    } catch (error) {
      if (!(error instanceof BusyError))
        this.#host.log.warn(
          { user: username, fault: (error as Error).message },
          'a weak password hash could not be replaced',
        )
    } finally {
      this.#begun.delete(username)
    }
  }

  async #saveAll(): Promise<void> {
    try {
      while (this.#ready.size > 0) {
        const hashes = this.#ready
        this.#ready = new Map()
        await this.#save(hashes)
        for (const [username, { new: text }] of hashes) this.#replace(username, text)
      }
    } finally {
      this.#ready.clear()
      this.#saving = undefined
    }
  }

  #replace(username: string, text: string): void {
    const user = this.#table.get(username)
    const password = parseHash(text)
    if (user && typeof password !== 'string') this.#table.set(username, { ...user, password })
  }
}
