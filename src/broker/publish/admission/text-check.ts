import { hasDisallowedText } from '../../../base/message/disallowed-text.ts'
import type { Message } from '../../../base/message/message.ts'
import { LogThrottle } from '../../../base/util/log-throttle.ts'
import type { Host } from '../../../base/host.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { clientIdOf } from '../../../sessions/client-key.ts'
import type { Ingress } from './ingresses.ts'

/** Logs who publishes control characters or non-characters. A stored message no longer names its publisher when it is delivered. */
export class TextCheck {
  readonly #host: Host
  readonly #throttle: LogThrottle

  constructor(host: Host) {
    this.#host = host
    this.#throttle = new LogThrottle(host.clock)
  }

  /** False: the listener of the client rejects the message. */
  admits(from: Client, message: Message): boolean {
    if (!hasDisallowedText(message)) return true
    if (from.listener.rejectControlCharacters) return false
    this.#warn('publish', message)
    return true
  }

  /** For a message that does not come from a connected client. */
  submitted(ingress: Ingress, message: Message): void {
    if (hasDisallowedText(message)) this.#warn(ingress, message)
  }

  #warn(source: Ingress, { publisher, topic }: Message): void {
    const key = publisher?.clientId
    this.#throttle.log(key ?? source, (more) =>
      this.#host.log.warn(
        { client: key && clientIdOf(key), user: publisher?.username, source, topic: topic.shown, ...more },
        'a published message contains a control character or non-character in its topic or properties: some subscribers disconnect when they receive it',
      ),
    )
  }
}
