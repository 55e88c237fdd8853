import type { Message } from '../../message/message.ts'
import { noOrigin } from '../../message/origin.ts'
import { clientIdOf } from '../../sessions/client-key.ts'

/** A session, or what stands for it. */
interface NamedPublisher {
  readonly clientId?: string | undefined
  readonly username?: string | undefined
}

interface Births {
  addBirth(message: Message): void
}

/** Gives each message of a client its origin while the cluster has an output. */
export class Senders {
  /** `setOriginAndBirth` has work. A field, because each PUBLISH reads it. */
  isActive = false
  #areNeeded = false
  #births: Births | undefined = undefined
  // Messages come in runs from one client, and share its origin.
  #key = ''
  #origin = noOrigin

  get areNeeded(): boolean {
    return this.#areNeeded
  }

  set areNeeded(areNeeded: boolean) {
    this.#areNeeded = areNeeded
    this.isActive = areNeeded || this.#births !== undefined
  }

  set births(births: Births | undefined) {
    this.#births = births
    this.isActive = this.#areNeeded || births !== undefined
  }

  /** As `setOrigin`, and with what a Sparkplug birth says. Call it once for a message. */
  setOriginAndBirth(message: Message): void {
    this.setOrigin(message)
    this.#births?.addBirth(message)
  }

  /** Call it before the record of the message begins. An origin that the message has already stays. */
  setOrigin(message: Message, publisher = message.publisher as NamedPublisher | undefined): void {
    if (!this.#areNeeded || publisher?.clientId === undefined || message.origin !== noOrigin) return
    const { clientId: key, username: user = '' } = publisher
    // Each fact of the origin must be compared here, because a client can connect again with other ones.
    if (key !== this.#key || user !== this.#origin.user) {
      this.#key = key
      this.#origin = { ...noOrigin, client: clientIdOf(key), user }
    }
    message.origin = this.#origin
  }
}
