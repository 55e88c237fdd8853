import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Client, ClientSession } from '../../clients/connections/client.ts'
import type { Message } from '../../base/message/message.ts'
import type { Tasks } from '../../base/util/tasks.ts'
import type { MemoryAccount } from '../../sessions/message-memory.ts'
import { Outcome, type PacketRun, type Ticket } from '../consumer.ts'
import type { Feed, FeedLink, FeedTarget } from './feed.ts'
import { FeedTurns, Turn } from './feed-turns.ts'
import type { MissingRule } from './missing-rule.ts'

export type ProtocolFeedParts = Pick<BrokerServices, 'sessions' | 'ledger' | 'warnings'>

/**
 *   settled     it is sent, and needs no acknowledgement
 *   unsettled   it is sent, and the protocol calls `link.settle` later
 *   in-outbox   as `unsettled`, but the outbox of an MQTT session counts it as pending until then
 */
export type ConsumerResult = 'settled' | 'unsettled' | 'in-outbox' | 'not-allowed' | 'too-large'

/** What a protocol implements for a subscription. When it is `ready` again, it calls `ProtocolFeeds.wake`. */
export interface ProtocolConsumer extends Omit<FeedTarget, 'take' | 'admits'> {
  /** Undefined: all messages are wanted. */
  readonly selects?: ((message: Message) => boolean) | undefined
  /** Gets only permitted messages, which are valid during the call. `Topic.shown` is the name without the tenant. */
  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult
}

/** The subscriptions of one client to queues and streams. */
export class ProtocolFeeds {
  /** By their filters, with the prefix of the tenant. */
  readonly feeds = new Map<string, Feed<CheckedTarget>>()
  /** Unsubscribed or replaced, and still in memory: the client may settle their messages. The values are their filters. */
  readonly cancelled = new Map<Feed, string>()
  /** Some of `cancelled` are about to be removed. */
  isFreeing = false
  readonly turns: FeedTurns
  /** The large messages that the socket has not taken, by `SendBuffer.writes`. An MQTT session has an account of its own. */
  account: MemoryAccount | undefined = undefined
  /** That of the client's session, which may end before its feeds are freed. */
  readonly holder: string | undefined

  /** @param rulesVersion with which the subscriptions were checked. Nothing is sent while there are newer rules */
  constructor(
    readonly client: Client,
    public rulesVersion: number,
    tasks: Tasks,
  ) {
    this.turns = new FeedTurns(this.feeds, tasks)
    this.holder = client.session?.holder
  }

  /** There may be space for more messages. */
  wake(): void {
    this.account?.reached(this.client.output.writes)
    this.turns.wake()
  }
}

/** Checks and counts each message on its way from a feed to a protocol. */
export class CheckedTarget implements FeedTarget {
  readonly turn = new Turn()
  readonly #session: ClientSession
  #hasRefusedRun = false
  #awaitsRule = false

  /** @param competes other consumers can get a message that this one does not */
  constructor(
    readonly parts: ProtocolFeedParts,
    readonly feeds: ProtocolFeeds,
    readonly consumer: ProtocolConsumer,
    readonly competes: boolean,
    readonly missingRule: MissingRule,
  ) {
    this.#session = feeds.client.session!
  }

  get ready(): boolean {
    const { turns } = this.feeds
    return this.hasSpace ? turns.allows(this.turn) : turns.refuse(this.turn)
  }

  /** It could send a message if it were its turn. */
  get hasSpace(): boolean {
    const { client, rulesVersion } = this.feeds
    if (this.#awaitsRule) return false
    return client.state === 'connected' && rulesVersion === this.parts.sessions.rulesVersion && this.consumer.ready
  }

  take(message: Message, ticket: Ticket, link: FeedLink): Outcome | undefined {
    if (this.consumer.selects?.(message) === false) return Outcome.acknowledged
    const isAllowed = this.#session.rights?.receives(message.topic) !== false
    const result = isAllowed ? this.consumer.send(message, ticket, link) : 'not-allowed'
    if (result === 'not-allowed' || result === 'too-large') return this.#refuse(result, message)
    const { ledger } = this.parts
    this.#countCopies(1)
    ledger.topics.of(message.topic).copies++
    if (result !== 'in-outbox') ledger.delivered++
    return result === 'settled' ? Outcome.acknowledged : undefined
  }

  admitsLarge(bytes: number): boolean {
    return this.consumer.admitsLarge?.(bytes) !== false || this.feeds.turns.refuse(this.turn)
  }

  /** A consumer that competes needs no such check, because the dispatcher keeps a message that it may not receive. */
  admits(message: Message): boolean {
    const { rights } = this.#session
    if (rights === undefined || this.competes || rights.receives(message.topic)) return true
    if (this.consumer.selects?.(message) === false || !this.missingRule.explains(rights, message.topic)) return true
    this.parts.warnings.notConsumed(this.#session, message, 'not-allowed')
    this.#awaitsRule = true
    return this.feeds.turns.refuse(this.turn)
  }

  /** Call it regularly: the rule that it waits for may have been added. */
  retry(): void {
    this.#awaitsRule = false
    this.missingRule.reset()
  }

  get prefetch(): number | undefined {
    return this.consumer.prefetch
  }

  ended(): void {
    this.consumer.ended?.()
  }

  get takesRuns(): boolean {
    return this.consumer.takesRuns === true && !this.competes && !this.consumer.selects && !this.#hasRefusedRun
  }

  takeRun(run: PacketRun): boolean {
    const { ledger } = this.parts
    const { rights } = this.#session
    for (let at = 0; rights !== undefined && at < run.count; at++)
      this.#hasRefusedRun ||= !rights.receives(run.topicOf(at))
    this.#hasRefusedRun ||= !this.consumer.takeRun!(run)
    if (this.#hasRefusedRun) return false
    this.#countCopies(run.count)
    ledger.delivered += run.count
    // The accounts are by the first levels of topics, which the messages of a stream usually share.
    ledger.topics.of(run.topicOf(0)).copies += run.count
    return true
  }

  isBehind(link: FeedLink): boolean {
    return this.consumer.isBehind?.(link) === true
  }

  #refuse(loss: 'not-allowed' | 'too-large', message: Message): Outcome {
    this.parts.warnings.notConsumed(this.#session, message, loss)
    if (this.competes) return loss === 'not-allowed' ? Outcome.notAllowed : Outcome.tooLarge
    this.#countCopies(1)
    this.parts.ledger.lose(loss, this.#session, undefined)
    return Outcome.failed
  }

  #countCopies(count: number): void {
    this.parts.ledger.copies += count
    this.#session.copies += count
    this.feeds.turns.count(this.turn, count)
  }
}
