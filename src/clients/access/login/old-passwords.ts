import type { Collection, Collections } from '../../../coordination/collections/collections.ts'
import type { Clock } from '../../../base/host.ts'
import type { Store } from '../../../store/port.ts'
import type { Identity, IdentityReview } from '../identity.ts'
import { endMsOf, type Rotation, rotationOf, untilUsed, type UserHashes } from './old-password.ts'
import { isPasswordUse } from './password-uses.ts'

/** The rotations of a user whose new password has been used, the latest last. */
interface UsedPasswords {
  readonly ids: readonly string[]
}

/** More than one, because the files of two nodes can have different hashes for a user. */
const maxIds = 8
/** A fleet uses its new passwords one by one, and each review visits all clients. */
const reviewMs = 1000

/**
 * Decides whether old passwords are still valid, and has their clients disconnected when they end.
 *
 * The first use of a new password is a row of its own, and no change of the user. A users file belongs to one node and may be
 * read-only, and a change of a stored user could undo a concurrent change of its password.
 */
export class OldPasswords {
  /** Applies a review to all connected clients. */
  onReview: (judge: IdentityReview) => void = () => {}
  readonly #used: Collection<UsedPasswords>
  readonly #store: Pick<Store, 'full'>
  readonly #clock: Pick<Clock, 'wall' | 'every'>
  /** The wall time of the next review. */
  #dueMs = Infinity
  #stopTimer: (() => void) | undefined = undefined
  #isStopped = false

  constructor(collections: Collections, store: Pick<Store, 'full'>, clock: Pick<Clock, 'wall' | 'every'>) {
    this.#used = collections.of('used-passwords')
    this.#store = store
    this.#clock = clock
    this.#used.onChange((key) => isPasswordUse(key) || this.#reviewAt(0))
  }

  /** Undefined: the user has no old password, or it has ended. */
  validRotation(name: string, user: UserHashes): Rotation | undefined {
    const rotation = rotationOf(user)
    return rotation && this.isValid(name, rotation) ? rotation : undefined
  }

  isValid(name: string, { id, until }: Rotation): boolean {
    return until === untilUsed ? !this.#used.get(name)?.ids.includes(id) : this.#clock.wall() < endMsOf(until)
  }

  /**
   * Each identity that gets an `oldPasswordOf` must pass here, so that its client is disconnected in time.
   * @returns undefined if its old password has ended
   */
  readonly watch = (identity: Identity | undefined): Identity | undefined => {
    const rotation = identity?.oldPasswordOf
    if (rotation === undefined) return identity
    if (!this.isValid(identity!.user, rotation)) return undefined
    this.#reviewAt(endMsOf(rotation.until))
    return identity
  }

  /**
   * A client has proven the new password while the old one was valid.
   * @param isTool an operator tests the password, which does not show that the device has it
   */
  loggedInWithNew(identity: Identity, rotation: Rotation, isTool = false): Identity {
    const { user } = identity
    // With a full store, a later log-in ends the old password.
    if (!isTool && rotation.until === untilUsed && this.isValid(user, rotation) && !this.#store.full)
      this.#used.set(user, { ids: [...(this.#used.get(user)?.ids ?? []), rotation.id].slice(-maxIds) })
    return { ...identity, newPasswordOf: rotation.id }
  }

  stop(): void {
    this.#isStopped = true
    this.#stopTimer?.()
  }

  /** The timer compares the wall time, because that can jump. */
  #reviewAt(wallMs: number): void {
    if (wallMs >= this.#dueMs || this.#isStopped) return
    this.#dueMs = wallMs
    this.#stopTimer ??= this.#clock.every(reviewMs, () => {
      if (this.#clock.wall() >= this.#dueMs) this.#review()
    })
  }

  #review(): void {
    this.#stopTimer?.()
    this.#stopTimer = undefined
    this.#dueMs = Infinity
    this.onReview(this.watch)
  }
}
