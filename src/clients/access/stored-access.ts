import { digests } from '../../base/platform/passwords/digests.ts'
import type { Affiliation } from './identity.ts'
import type { OldPasswords } from './login/old-passwords.ts'
import type { Rule } from './rules/rules.ts'

// Users and rules that are in the store instead of a file, and can be changed while the broker runs.

export interface StoredUser extends Affiliation {
  /** A hash, see `parseHash`. */
  readonly password?: string
  /** A verifier, see `parseVerifier`. */
  readonly scram?: string
  /** The user needs no password. Without one, the store has another form: see `toStored`. */
  readonly certificate?: boolean
  /** The hash that `password` has replaced, and when it ends. See old-password.ts. */
  readonly oldPassword?: string
  readonly oldPasswordUntil?: string
}

export type StoredRule = Omit<Rule, 'place'>

/** Iterations have no order, and may continue after changes. `get` and `entries` parse JSON. */
export interface Entries<T> {
  readonly size: number
  has(key: string): boolean
  get(key: string): T | undefined
  keys(): Iterable<string>
  entries(): Iterable<[string, T]>
}

/** A value replaces the whole entry, and undefined deletes it. */
export interface AccessChanges {
  readonly users?: readonly (readonly [name: string, user: StoredUser | undefined])[]
  readonly rules?: readonly (readonly [id: string, rule: StoredRule | undefined])[]
  /** For a deleted rule: the id of its changed form, which a concurrent deletion of the old one also deletes. */
  readonly successors?: ReadonlyMap<string, string>
}

/** What a change would do to the clients of this node. */
export interface AccessEffects {
  /** Connected clients that would be disconnected. */
  readonly disconnected: number
  /** Some of their client ids. */
  readonly clients: readonly string[]
  /** Subscriptions that are allowed now and would not be. */
  readonly subscriptions: number
  /** Some of the client ids that have them. */
  readonly restricted: readonly string[]
  /** Messages in the sessions of removed users. */
  readonly queuedMessages?: number
}

export interface StoredAccess {
  readonly users: Entries<StoredUser> & { wasDeleted(name: string): boolean }
  readonly rules: Entries<StoredRule>
  /** Also for the users of files. */
  readonly oldPasswords: Pick<OldPasswords, 'validRotation'>
  /** Why such entries have no effect with this configuration, and the key to set. Undefined: they have. */
  unused(kind: 'users' | 'rules'): string | undefined
  /** Whether a user with this name was removed from the store or from a file, and has not been added again. */
  wasRemoved(name: string): boolean
  /** Why a user cannot be stored, or deleted. The text begins with the name of the field. */
  userFault(name: string, user: StoredUser | undefined): string | undefined
  /** Hashes a new password. Rejects with BusyError when too many hashes are waiting. */
  secretsOf(password: string, isGenerated?: boolean): Promise<Pick<StoredUser, 'password' | 'scram'>>
  /**
   * Resolves when the changes are durable, in effect here, and applied by the reachable nodes. Rejects with
   * AccessChangeError before anything is changed.
   */
  change(changes: AccessChanges): Promise<void>
  preview(changes: AccessChanges): Promise<AccessEffects>
}

export class AccessChangeError extends Error {
  override readonly name = 'AccessChangeError'
  readonly kind: 'invalid' | 'conflict' | 'full'

  constructor(kind: AccessChangeError['kind'], message: string) {
    super(message)
    this.kind = kind
  }
}

/** An id that is the same for equal rules. */
export function ruleId({ effect, who, actions, topics }: StoredRule): string {
  const lists = [who.users, who.groups, who.clientIds, actions, topics].map((list = []) => [...new Set(list)].sort())
  const text = JSON.stringify([effect, who.everybody, who.anonymous, lists])
  return Buffer.from(digests.sha256(Buffer.from(text))).toString('hex', 0, 8)
}
