import type { Message } from '../../message/message.ts'
import { senderNote } from '../../message/sender-note.ts'
import { clientIdOf } from '../../sessions/client-key.ts'

/** A session, or what stands for it. */
interface NamedPublisher {
  readonly clientId?: string | undefined
  readonly username?: string | undefined
}

interface BirthNotes {
  note(message: Message): void
}

/** Notes the publisher in each message while the cluster has an output. */
export class Senders {
  /** `noteAll` has work. A field, because each PUBLISH reads it. */
  isActive = false
  #areNoted = false
  #births: BirthNotes | undefined = undefined
  // Messages come in runs from one client, and share its note.
  #key = ''
  #user = ''
  #note = senderNote('', '', '')

  get areNoted(): boolean {
    return this.#areNoted
  }

  set areNoted(areNoted: boolean) {
    this.#areNoted = areNoted
    this.isActive = areNoted || this.#births !== undefined
  }

  set births(births: BirthNotes | undefined) {
    this.#births = births
    this.isActive = this.#areNoted || births !== undefined
  }

  /** As `note`, and with what a Sparkplug birth says. Call it once for a message. */
  noteAll(message: Message): void {
    this.note(message)
    this.#births?.note(message)
  }

  /** Call it before the record of the message begins. A note that the message has already stays. */
  note(message: Message, publisher = message.publisher as NamedPublisher | undefined): void {
    if (!this.#areNoted || publisher?.clientId === undefined || message.sender !== undefined) return
    const { clientId: key, username: user = '' } = publisher
    if (key !== this.#key || user !== this.#user) {
      this.#key = key
      this.#user = user
      this.#note = senderNote('', clientIdOf(key), user)
    }
    message.sender = this.#note
  }
}
