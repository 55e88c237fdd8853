import type { Message } from '../../../base/message/message.ts'
import type { BridgeMesh } from './bridge-mesh.ts'
import { Deduplication } from './deduplication.ts'
import { formatScope, ScopeAliases } from './scopes.ts'
import { clientIdOf } from '../../../sessions/client-key.ts'
import { type Lsn, fullStore, type Durability } from '../../../store/port.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'
import { fingerprint } from '../../../base/platform/fingerprint.ts'
import { type Client, holdWhileConnected } from '../../../clients/connections/client.ts'
import { RemoteAckCounter } from '../../../coordination/port/cluster-port.ts'
import type { PublishSteps } from '../publish-port.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import { remedies, noCapacity } from '../../../base/message/remedies.ts'
import { handlings } from '../admission/ingresses.ts'

type PublishOnceParts = Pick<
  BrokerServices,
  'clock' | 'store' | 'cluster' | 'observer' | 'limits' | 'sessions' | 'stored' | 'wheel' | 'identities' | 'accounts'
> & { readonly mesh: BridgeMesh }

const afterRefusal = noCapacity('an earlier message was rejected', remedies.earlierRefusal)
const invalidOffset = new MqttError(Reason.protocolError, 'godwit', 'the user property producer-offset is not valid')

/** Handles PUBLISH packets with the user properties `producer-id` and `message-id`, or `producer-offset`. */
export class PublishOnce {
  readonly deduplication: Deduplication
  readonly aliases: ScopeAliases
  readonly #parts: PublishOnceParts
  readonly #steps: PublishSteps
  readonly #durability: Durability
  readonly #scopes = new WeakMap<Client, string>()

  constructor(parts: PublishOnceParts, steps: PublishSteps) {
    this.#parts = parts
    this.#steps = steps
    this.#durability = parts.store.highestDurability
    this.aliases = new ScopeAliases(parts.accounts)
    this.deduplication = new Deduplication({ ...parts, aliases: this.aliases, queues: parts.sessions })
  }

  /** Each tenant and user has separate ids of messages, producers and transactions. A user name that is not verified counts as none. */
  readonly scopeOf = (client: Client): string => {
    let scope = this.#scopes.get(client)
    if (scope !== undefined) return scope
    const user = this.#parts.identities.holderOf(client)?.user
    const generation = user === undefined ? undefined : this.#parts.accounts.generationOf(user)
    scope = formatScope(client.topicPrefix?.tenant, user, generation)
    this.#scopes.set(client, scope)
    return scope
  }

  /** Undefined: the message is not deduplicated. */
  keyOf(from: Client, message: Message): string | undefined {
    return this.deduplication.keyOf(message, from, this.scopeOf)
  }

  /** Delivers an authorized message, unless it is a duplicate. */
  publish(from: Client, message: Message, id: number, key: string): void {
    if (this.answerDuplicate(from, message, id, key)) return
    if (this.#admit(from, message, id)) this.accept(from, message, id, key, () => this.#route(from, message, id))
  }

  /** The first step for each message of a client that numbers them. False: it is refused, or is handled from the start later. */
  readOffset(from: Client, message: Message, id: number): boolean {
    const state = from.producer!
    if (!state.read(message)) from.fail(invalidOffset)
    else if (!state.isNumbered) return true
    else if (state.hasGap) this.#steps.receipts.reject(from, message, id, afterRefusal)
    else if (state.key !== undefined) return true
    else this.#fetchOffset(from, message.keep(), id)
    return false
  }

  #fetchOffset(from: Client, message: Message, id: number): void {
    const state = from.producer!
    state.scope = this.scopeOf(from)
    state.keys = [state.scope, ...this.aliases.of(state.scope)].map((scope) =>
      fingerprint(`${scope}\0${state.producer}`),
    )
    state.key = state.keys[0]
    holdWhileConnected<void>(
      from,
      (answer) => this.deduplication.offsets.fetch(state.keys, () => answer()),
      () => this.#steps.publish(from, message, id),
    )
  }

  /** Delivers an authorized message with an offset, unless it is a repeat. */
  publishNumbered(from: Client, message: Message, id: number): void {
    const { offsets } = this.deduplication
    const state = from.producer!
    // The original may still wait for the disk.
    if (offsets.covers(state.keys, state))
      return this.#steps.receipts.accept(from, message, id, this.#durability, this.#parts.store.sync())
    const key = this.keyOf(from, message)
    if (key !== undefined) return this.publish(from, message, id, key)
    if (!this.#admit(from, message, id)) return
    const lsn = offsets.advance(state.key!, state.scope, state, () => this.#route(from, message, id))
    this.#steps.receipts.accept(from, message, id, this.#durability, lsn)
  }

  #route(from: Client, message: Message, id: number): Lsn {
    return this.#steps.router.inject(message, this.#durability, handlings.once, from.session, id)
  }

  /** Counts the message as published, or refuses it. */
  #admit(from: Client, message: Message, id: number): boolean {
    const { store, observer } = this.#parts
    const session = from.session!
    const why = store.full ? fullStore(store) : this.#steps.capacity.refusal(message, session, this.#durability)
    if (why !== undefined) {
      this.#steps.receipts.reject(from, message, id, why)
      return false
    }
    observer.published?.(message, clientIdOf(session.clientId))
    session.published++
    return true
  }

  /** False: the message is no duplicate. */
  answerDuplicate(from: Client, message: Message, id: number, key: string): boolean {
    const original = this.deduplication.original(key)
    if (original === undefined) return false
    const lsn = Math.max(original, this.#steps.router.record(message, false, false, from.session, id, this.#durability))
    this.#steps.receipts.accept(from, message, id, this.#durability, lsn)
    return true
  }

  /** Stores a message with its new id, and acknowledges it. */
  accept(from: Client, message: Message, id: number, key: string, store: () => Lsn): void {
    const wait = this.#parts.cluster.alone ? undefined : new RemoteAckCounter()
    wait?.hold()
    const lsn = this.deduplication.remember(key, this.scopeOf(from), store, wait && (() => wait.release()))
    this.#steps.receipts.accept(from, message, id, this.#durability, wait?.including(lsn) ?? lsn)
  }
}
