import type { Message } from '../../message/message.ts'
import { senderNote } from '../../message/sender-note.ts'
import { clientIdOf } from '../../sessions/client-key.ts'

/** A session, or what stands for it. */
interface NamedPublisher {
  readonly clientId?: string | undefined
  readonly username?: string | undefined
}

/** Notes the publisher in each message while the cluster has an output. */
export class Senders {
  /** A field, because each PUBLISH reads it. */
  areNoted = false
  // Messages come in runs from one client, and share its note.
  #key = ''
  #user = ''
  #note = senderNote('', '', '')

  /** Call it before the record of the message begins. A note that the message has already stays. */
  note(message: Message, publisher = message.publisher as NamedPublisher | undefined): void {
    if (!this.areNoted || publisher?.clientId === undefined || message.sender !== undefined) return
    const { clientId: key, username: user = '' } = publisher
    if (key !== this.#key || user !== this.#user) {
      this.#key = key
      this.#user = user
      this.#note = senderNote('', clientIdOf(key), user)
    }
    message.sender = this.#note
  }
}
