// What is special about the queues that AMQP clients declare, apart from their messages.
import type { Channel } from '../coordination/port/channel.ts'
import type { Client } from '../clients/connections/client.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import { automatic } from '../sessions/queue-limits.ts'
import { MemoryStore } from '../store/memory-store.ts'
import type { AttachRequest } from './consumer.ts'
import type { DestinationParts } from './context.ts'
import { declarationOf, isExclusive } from './definition.ts'
import type { Destinations } from './destinations.ts'
import type { HostContext, HostedDestination } from './hosted-destination.ts'
import { openDestinationTables } from './tables.ts'

const lockedQueue = new MqttError(Reason.notAuthorized, 'godwit', 'the queue is exclusive to another connection')

export class DeclaredQueues {
  readonly #parts: DestinationParts
  readonly #context: HostContext
  readonly #destinations: Destinations
  readonly #deleteSoon: () => void
  /** The queues to delete at the end of the turn: a connection can close while a message is being recorded. */
  readonly #ended = new Set<HostedDestination>()
  /** The temporary queues of each connection. */
  readonly #temporary = new Map<Client, Set<HostedDestination>>()
  /** For durable queues that expire: the nodes whose consumers were lost with their link. */
  readonly #cutOff = new WeakMap<HostedDestination, Set<string>>()
  #inMemory: HostContext['destinations'] | undefined = undefined
  #isLinkEnding = false

  constructor(parts: DestinationParts, context: HostContext, destinations: Destinations) {
    this.#parts = parts
    this.#context = context
    this.#destinations = destinations
    // Tasks do not run after a stop, so the connections that a shutdown closes delete nothing.
    this.#deleteSoon = context.destinations.tasks.create(() => this.deleteEnded())
  }

  /** The context of a temporary queue. It stores nothing, and its messages count in the memory of the sessions' queues. */
  temporaryContext(): HostContext {
    const { limits, sessions } = this.#parts
    const { destinations } = this.#context
    if (this.#inMemory === undefined) {
      const store = new MemoryStore()
      const queues = { ...destinations.queues, store }
      this.#inMemory = { ...destinations, queues, tables: openDestinationTables(store) }
    }
    const space = limits.queueBytesTotal === automatic ? sessions.queueQuotas.memory : sessions.queueQuotas.size
    return { ...this.#context, destinations: this.#inMemory, space }
  }

  /** Before a consumer is attached. The AMQP listener has checked which of its connections that is. @throws MqttError */
  checkAccess({ state }: HostedDestination, { isAmqp, node }: AttachRequest): void {
    if (isExclusive(state.definition) && (isAmqp !== true || node !== this.#destinations.self)) throw lockedQueue
  }

  /** A new temporary queue lasts as long as this connection. */
  endWith(client: Client, hosted: HostedDestination): void {
    hosted.creator = client
    hosted.shares.join(client)
    this.#temporary.getOrInsertComputed(client, () => new Set()).add(hosted)
  }

  /** The number of a connection's temporary queues. */
  countOf(client: Client): number {
    return this.#temporary.get(client)?.size ?? 0
  }

  closed(client: Client): void {
    for (const hosted of this.#temporary.get(client) ?? []) this.end(hosted)
    this.#temporary.delete(client)
  }

  /** Deletes a queue at the end of the turn, or before the next request about a queue. */
  end(hosted: HostedDestination): void {
    this.#ended.add(hosted)
    this.#deleteSoon()
  }

  /** Call it for each deleted destination. */
  deleted(hosted: HostedDestination): void {
    if (hosted.creator !== undefined) this.#temporary.get(hosted.creator)?.delete(hosted)
  }

  /** A consumer has unsubscribed or disconnected. One that has lost its link comes back, and so may one that a drain has closed. */
  consumerLeft(hosted: HostedDestination, node: string): void {
    const { cluster } = this.#parts
    const declared = declarationOf(hosted.state.definition)
    if (this.#isLinkEnding && declared?.isDurable && declared.unusedMs !== undefined)
      this.#cutOff.getOrInsertComputed(hosted, () => new Set()).add(node)
    if (declared?.isAutoDelete !== true || hosted.attachments.consumers > 0 || this.#isLinkEnding) return
    const isDrained = node === this.#destinations.self ? cluster.draining : cluster.nodes.isDraining(node)
    if (!isDrained || !declared.isDurable) this.end(hosted)
  }

  /** Whether a consumer may still be connected to a node that is unreachable. That node goes on confirming messages for the queue. */
  awaitsConsumer(hosted: HostedDestination, channel: Channel): boolean {
    const nodes = this.#cutOff.get(hosted)
    if (nodes === undefined) return false
    const isAway = channel.members().some(({ node, isReachable }) => !isReachable && nodes.has(node))
    if (!isAway) this.#cutOff.delete(hosted)
    return isAway
  }

  /** @param detach closes the consumers of the other node */
  linkEnded(detach: () => void): void {
    this.#isLinkEnding = true
    try {
      detach()
    } finally {
      this.#isLinkEnding = false
    }
  }

  /** Deletes the queues that have ended in this turn. */
  deleteEnded(): void {
    for (const hosted of this.#ended) {
      this.#ended.delete(hosted)
      if (this.#destinations.hosted.get(hosted.address) === hosted) this.#destinations.delete(hosted.address)
    }
  }

  /** Call it at a start. A queue whose move is decided belongs to the other node, and stays. */
  deleteTransient(): void {
    for (const [address, { state, life }] of this.#destinations.hosted)
      if (declarationOf(state.definition)?.isDurable === false && life.is('settled')) this.#destinations.delete(address)
  }
}
