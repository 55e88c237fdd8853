import type { Message } from '../../message/message.ts'
import type { BridgeMesh } from './bridge-mesh.ts'
import { Deduplication } from './deduplication.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { type Lsn, whyFull } from '../../store/port.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { fingerprint } from '../../platform/fingerprint.ts'
import { type Client, holdWhileConnected } from '../../clients/client.ts'
import { RemoteAckCounter } from '../../cluster-port/cluster-port.ts'
import type { PublishSteps } from '../publish-steps.ts'
import type { BrokerServices } from '../../broker-services.ts'

export type PublishOnceParts = Pick<
  BrokerServices,
  'clock' | 'store' | 'cluster' | 'observer' | 'limits' | 'sessions' | 'stored' | 'wheel' | 'identities' | 'accounts'
> & { readonly mesh: BridgeMesh }

const invalidOffset = new MqttError(Reason.protocolError, 'godwit', 'the user property producer-offset is not valid')

/** Handles PUBLISH packets with the user properties `producer-id` and `message-id`, or `producer-offset`. */
export class PublishOnce {
  readonly deduplication: Deduplication
  readonly #parts: PublishOnceParts
  readonly #steps: PublishSteps
  readonly #scopes = new WeakMap<Client, string>()

  constructor(parts: PublishOnceParts, steps: PublishSteps) {
    this.#parts = parts
    this.#steps = steps
    this.deduplication = new Deduplication({ ...parts, queues: parts.sessions, channel: parts.cluster.channel })
  }

  /**
   * Each tenant and user has separate ids of messages, producers and transactions. A user name that is not verified counts as none.
   * A name that a deleted user had is followed by its generation; other scopes are those of earlier releases.
   */
  readonly scopeOf = (client: Client): string => {
    let scope = this.#scopes.get(client)
    if (scope !== undefined) return scope
    const user = this.#parts.identities.holderOf(client)?.user
    const generation = user === undefined ? undefined : this.#parts.accounts.generationOf(user)
    scope = JSON.stringify([client.topicPrefix?.tenant, user, ...(generation === undefined ? [] : [generation])])
    this.#scopes.set(client, scope)
    return scope
  }

  /** Undefined: the message is not deduplicated. */
  keyOf(from: Client, message: Message): string | undefined {
    return this.deduplication.keyOf(message, from, this.scopeOf)
  }

  /** Delivers an authorized message, unless it is a duplicate. */
  publish(from: Client, message: Message, packetId: number, key: string): void {
    if (this.answerDuplicate(from, message, packetId, key)) return
    if (this.#hasRoom(from, message, packetId))
      this.accept(from, message, packetId, key, () => this.#steps.route(message, from, packetId))
  }

  /**
   * The first step for each message of a client that numbers them.
   * @param again handles the message from the start
   * @returns false if the message is refused, or is passed to `again`
   */
  readOffset(
    from: Client,
    message: Message,
    packetId: number,
    again: (from: Client, message: Message, packetId: number) => void,
  ): boolean {
    const state = from.producer!
    if (!state.read(message)) from.fail(invalidOffset)
    else if (!state.isNumbered) return true
    else if (state.hasGap) this.#steps.refusals.reject(from, message, packetId, 'an earlier message was refused')
    else if (state.key !== undefined) return true
    else this.#fetchMark(from, message.keep(), packetId, again)
    return false
  }

  #fetchMark(from: Client, message: Message, packetId: number, again: Parameters<this['readOffset']>[3]): void {
    const state = from.producer!
    state.scope = this.scopeOf(from)
    const key = (state.key = fingerprint(`${state.scope}\0${state.producer}`))
    holdWhileConnected<void>(
      from,
      (answer) => this.deduplication.marks.fetch(key, () => answer()),
      () => again(from, message, packetId),
    )
  }

  /** Delivers an authorized message with an offset, unless it is a repeat. */
  publishNumbered(from: Client, message: Message, packetId: number): void {
    const steps = this.#steps
    const { marks } = this.deduplication
    const state = from.producer!
    // The original may still wait for the disk.
    if (marks.covers(state.key!, state))
      return steps.acknowledge(from, message, packetId, steps.highestDurability, this.#parts.store.sync())
    const id = this.keyOf(from, message)
    if (id !== undefined) return this.publish(from, message, packetId, id)
    if (!this.#hasRoom(from, message, packetId)) return
    const lsn = marks.advance(state.key!, state.scope, state, () => steps.route(message, from, packetId))
    steps.acknowledge(from, message, packetId, steps.highestDurability, lsn)
  }

  /** Counts the message as published, or refuses it. */
  #hasRoom(from: Client, message: Message, packetId: number): boolean {
    const { store, observer } = this.#parts
    const session = from.session!
    const why = store.full ? whyFull(store) : this.#steps.refusal(message, session)
    if (why !== undefined) {
      this.#steps.refusals.reject(from, message, packetId, why)
      return false
    }
    observer.published?.(message, clientIdOf(session.clientId))
    session.published++
    return true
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
