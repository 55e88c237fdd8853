import type { Message } from '../../mqtt/message.ts'
import { Deduplication } from './deduplication.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { type Lsn, whyFull } from '../../store/port.ts'
import type { Client } from '../../services/client.ts'
import { RemoteAckCounter } from '../../services/cluster-port.ts'
import type { PublishSteps } from '../publish-steps.ts'
import type { BrokerServices } from '../../services/services.ts'

export type PublishOnceParts = Pick<
  BrokerServices,
  'clock' | 'store' | 'cluster' | 'observer' | 'limits' | 'sessions' | 'stored' | 'wheel' | 'identities'
>

/** Handles PUBLISH packets with the user properties `producer-id` and `message-id`. */
export class PublishOnce {
  readonly deduplication: Deduplication
  readonly #parts: PublishOnceParts
  readonly #steps: PublishSteps

  constructor(parts: PublishOnceParts, steps: PublishSteps) {
    this.#parts = parts
    this.#steps = steps
    this.deduplication = new Deduplication({ ...parts, queues: parts.sessions, channel: parts.cluster.channel })
  }

  /** Each tenant and user has separate message ids. A user name that is not verified counts as none. */
  readonly scopeOf = (client: Client): string =>
    JSON.stringify([client.topicPrefix?.tenant, this.#parts.identities.holderOf(client)?.user])

  /** Undefined: the message is not deduplicated. */
  keyOf(from: Client, message: Message): string | undefined {
    return this.deduplication.keyOf(message, from, this.scopeOf)
  }

  /** Delivers an authorized message, unless it is a duplicate. */
  publish(from: Client, message: Message, packetId: number, key: string): void {
    if (this.answerDuplicate(from, message, packetId, key)) return
    const { store, observer } = this.#parts
    const session = from.session!
    const why = store.full ? whyFull(store) : this.#steps.refusal(message, session)
    if (why !== undefined) return this.#steps.refusals.reject(from, message, packetId, why)
    observer.published?.(message, clientIdOf(session.clientId))
    session.published++
    this.accept(from, message, packetId, key, () => this.#steps.route(message, from, packetId))
  }

  /** False: the message is no duplicate. */
  answerDuplicate(from: Client, message: Message, packetId: number, key: string): boolean {
    const original = this.deduplication.original(key)
    if (original === undefined) return false
    const lsn = Math.max(original, this.#steps.record(from, message, packetId, this.#steps.highestDurability, false))
    this.#steps.acknowledge(from, message, packetId, this.#steps.highestDurability, lsn)
    return true
  }

  /** Stores a message with its new id, and acknowledges it. */
  accept(from: Client, message: Message, packetId: number, key: string, store: () => Lsn): void {
    const wait = this.#parts.cluster.alone ? undefined : new RemoteAckCounter()
    wait?.hold()
    const lsn = this.deduplication.remember(key, this.scopeOf(from), store, wait && (() => wait.release()))
    this.#steps.acknowledge(from, message, packetId, this.#steps.highestDurability, lsn, wait)
  }
}
