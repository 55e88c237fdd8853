import type { Message } from '../base/message/message.ts'
import type { Connection } from '../mqtt/connection.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { Session } from './session.ts'

/** How the layers above learn what happens to sessions. */
export class SessionListeners {
  /**
   * With `overflow: reject`: the queue of a session has grown or shrunk. Also called for each queued message of a shared
   * subscription. Set by a cluster, whose other nodes must know which queues are full.
   */
  queueChanged = (_session: LocalSubscriber): void => {}
  /** A message of a shared subscription (`$share/group/filter`) was queued for an offline session. Its record is still open. */
  sharedQueued = (_key: string, _group: string): void => {}
  /**
   * A message with `Origin.command` is the next one for a connected client. Its record may be open. True stops the queue at it,
   * until the listener calls `pump`.
   */
  holdsBack = (_connection: Connection<Session>, _message: Message): boolean => false
  /** A session ends, and still has its subscriptions. Not called when it moves to another node. */
  onEnd = (_session: Session): void => {}
  /** An abandoned session is removed to make room in the limit with this key. */
  onAbandoned = (_session: Session, _key: string): void => {}
  /** Another session of its client was merged into this one. */
  onMerge = (_session: Session): void => {}
  /** A client has left messages unacknowledged until their packet ids were needed again. */
  onUnacknowledged = (_clientId: string, _messages: number): void => {}
  readonly #changeListeners: ((key: string) => void)[] = []

  /**
   * Reports sessions that begin or end, connect or disconnect, change their subscriptions or get an outbox. The change may
   * not be complete during the call.
   */
  onChange(listener: (key: string) => void): void {
    this.#changeListeners.push(listener)
  }

  changed(key: string): void {
    for (const listener of this.#changeListeners) listener(key)
  }
}
