import type { Clock, Log } from '../../base/host.ts'
import { retainedLimitKey } from './retained-limit.ts'
import type { Message } from '../../base/message/message.ts'
import type { Denial, Permission } from '../../base/message/remedy.ts'
import { remedies } from '../../base/message/remedies.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import type { RetainedStore } from '../../retain/retained.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { Sessions } from '../../sessions/sessions.ts'
import type { EventLog } from '../monitoring/events.ts'
import type { MemoryGuard } from './memory.ts'
import type { Tenants } from './tenants.ts'
import type { PublisherTenant } from '../../base/message/publisher.ts'

export interface LimitWarningParts {
  /** Why these rights deny a request. Undefined: that is not known. */
  readonly denialBy: (rights: Session['rights'], permission: Permission, topic: string) => Denial | undefined
  readonly log: Log
  readonly clock: Pick<Clock, 'now'>
  readonly events: Pick<EventLog, 'limitReached' | 'subscriptionWarning' | 'deliveryWarning' | 'sessionRemoved'>
  readonly sessions: Pick<Sessions, 'get' | 'listeners' | 'seconds' | 'clusterRoom'>
  readonly retained: Pick<RetainedStore, 'refusal' | 'serialOf'>
  readonly tenants: Pick<Tenants, 'keyOf'>
  readonly memory: Pick<MemoryGuard, 'refusesNew'>
}

/** A message that fits all other limits is not retained if less than this is free on the disk. */
const diskLimit = 'store.reserveBytes'

/**
 * Logs refusals because of a limit, with the limit's key in the configuration. For each kind of refusal there is at most one line a
 * minute for each client, and lines for 50 clients a minute, so that clients cannot fill the log.
 */
export class LimitWarnings {
  readonly #parts: LimitWarningParts
  readonly #queues: LogThrottle
  readonly #subscriptions: LogThrottle
  readonly #retained: LogThrottle
  readonly #consumers: LogThrottle
  readonly #abandoned: LogThrottle

  constructor(parts: LimitWarningParts) {
    this.#parts = parts
    this.#queues = new LogThrottle(parts.clock)
    this.#subscriptions = new LogThrottle(parts.clock)
    this.#retained = new LogThrottle(parts.clock)
    this.#consumers = new LogThrottle(parts.clock)
    this.#abandoned = new LogThrottle(parts.clock)
    parts.sessions.listeners.onAbandoned = (session, limit) => this.#abandonedRemoved(session, limit)
  }

  #abandonedRemoved({ clientId, username, sinceSeconds, pending }: Session, limit: string): void {
    const days = Math.floor((this.#parts.sessions.seconds - sinceSeconds) / 86_400)
    const detail = `the session was offline for ${days} days, and was removed to make room under ${limit}; queued messages: ${pending}`
    const remedy = `to keep such sessions, raise ${limit}, or set overflow: reject`
    this.#parts.events.sessionRemoved(clientId, username, limit, detail, remedy)
    this.#abandoned.log('', (more) => {
      const fields = { client: clientIdOf(clientId), limit, offlineDays: days, messages: pending, remedy, ...more }
      this.#parts.log.warn(fields, 'removed an abandoned session because a limit was reached')
    })
  }

  /** A message is dropped, refused or kept as a dead letter, as the queue of a client is full. @param message undefined: it is not in memory */
  queueFull(clientId: string, message: Message | undefined, isKept = false): void {
    this.#queues.log(clientId, (more) => {
      const limit = this.#parts.sessions.get(clientId)?.outbox?.limitReached
      // The full queue is one that the cluster keeps for another node.
      if (limit === undefined) return
      const fields = { client: clientIdOf(clientId), topic: message?.topic.shown, limit: `limits.${limit}` }
      if (isKept) this.#warn({ ...fields, ...more }, 'session queue is full: messages become dead letters')
      else this.#warn({ ...fields, ...more }, 'session queue is full: messages are dropped or rejected')
    })
  }

  /** Records the event `limit`; `Refusals` logs the subscription. @returns the key of the limit */
  subscriptionLimit(session: Session, filter: string, limit: 'subscriptionsPerSession' | 'subscriptions'): string {
    const { clientId, tenant } = session
    const key = `${limit === 'subscriptions' ? this.#parts.tenants.keyOf(tenant!.name) : 'limits'}.${limit}`
    this.#subscriptions.log(clientId, () => this.#parts.events.limitReached(key, clientIdOf(clientId), filter))
    return key
  }

  /** The client never sees the message, so only the log and the events can say why a queue or stream does not go on. */
  notConsumed(
    session: Pick<Session, 'clientId' | 'rights'>,
    { topic }: Message,
    reason: 'not-allowed' | 'too-large',
  ): void {
    const { clientId, rights } = session
    this.#consumers.log(clientId, (more) => {
      // `not-allowed` is also the reason for a message that does not match the consumer's filter, which has its own event.
      const isDenied = rights?.receives(topic) === false
      const denial = isDenied ? this.#parts.denialBy(rights, 'receive', topic.shown) : undefined
      const remedy = denial?.remedy
      if (remedy !== undefined) {
        const text = 'a consumer has no permission to receive the topic of a message in its queue or stream'
        this.#parts.events.subscriptionWarning(clientId, topic.shown, text, remedy)
      }
      const fields = {
        client: clientIdOf(clientId),
        topic: topic.shown,
        reason,
        detail: denial?.cause,
        remedy,
        ...more,
      }
      this.#parts.log.warn(fields, 'a consumer cannot receive a message from its queue or stream')
    })
  }

  qos0ConsumerRejected(clientId: string, address: string): void {
    const text = 'a consumer receives nothing, because its stored subscription has QoS 0'
    this.#parts.events.subscriptionWarning(clientId, address, text)
    this.#consumers.log(`qos 0 ${clientId}`, (more) =>
      this.#parts.log.warn({ client: clientIdOf(clientId), address, remedy: remedies.consumerQos, ...more }, text),
    )
  }

  unacknowledged(clientId: string, messages: number): void {
    const text = 'a client has left messages unacknowledged until their packet IDs were needed again'
    const remedy = remedies.unacknowledged
    this.#parts.events.deliveryWarning(clientId, text, remedy)
    this.#consumers.log(`unacknowledged ${clientId}`, (more) =>
      this.#parts.log.warn({ client: clientIdOf(clientId), messages, remedy, ...more }, text),
    )
  }

  destinationDeleted(clientId: string, address: string): void {
    const text = 'a consumer is waiting for a queue or stream that no longer exists'
    this.#parts.events.subscriptionWarning(clientId, address, text)
    this.#consumers.log(`deleted ${clientId}`, (more) =>
      this.#parts.log.warn({ client: clientIdOf(clientId), address, ...more }, text),
    )
  }

  notRetained(message: Message): void {
    // Messages of the host program have no publisher, and those of other nodes have no tenant.
    const { clientId, tenant } = message.publisher ?? {}
    this.#retained.log(clientId ?? '', (more) => {
      const client = clientId === undefined ? undefined : clientIdOf(clientId)
      const fields = { client, topic: message.topic.shown, limit: this.#retainedLimit(message, tenant) }
      const why = fields.limit === diskLimit ? 'the disk is full' : 'there are too many'
      this.#warn({ ...fields, ...more }, `message not retained: ${why}`)
    })
  }

  #warn(fields: { client: string | undefined; topic?: string | undefined; limit: string }, text: string): void {
    this.#parts.events.limitReached(fields.limit, fields.client, fields.topic)
    this.#parts.log.warn(fields, text)
  }

  #retainedLimit(message: Message, tenant: PublisherTenant | undefined): string {
    const { retained, memory, sessions } = this.#parts
    if (memory.refusesNew) return 'memory.limitBytes'
    if (sessions.clusterRoom.lacksRoomFor(message, retained)) return sessions.clusterRoom.key
    const refusal = retained.refusal(message, tenant?.limits.retained)
    return refusal === undefined ? diskLimit : retainedLimitKey(this.#parts, refusal, tenant)
  }
}
