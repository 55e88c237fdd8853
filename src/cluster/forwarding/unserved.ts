import { isDestinationKey } from '../../destinations/address.ts'
import type { Message } from '../../base/message/message.ts'
import type { RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import { KeyKind } from '../gossip/keys.ts'
import type { NodeId } from '../transport/peers.ts'
import type { Forwarding } from './forwarding.ts'
import { decodeDurability, deniedGroup, isForSessions } from './publish-frame.ts'
import { ReroutedMessages } from './rerouted.ts'
import type { NodeQueue } from './node-queue.ts'
import { type OutgoingStream, StreamDeliveryOptions } from './stream.ts'

/** A message for a shared subscription that has no member on the node that it was sent to. */
interface Unserved {
  readonly to: NodeQueue
  readonly stream: OutgoingStream
  readonly seq: number
}

interface HeldMessage extends Unserved {
  readonly untilMs: number
}

/**
 * Messages for shared subscriptions without a known member. The member may have moved to a node whose table has not arrived yet, so each
 * message stays in its queue until a member is known or a timeout is over.
 */
export class UnservedMessages {
  readonly #forwarding: Forwarding
  readonly #rerouted: ReroutedMessages
  /** By shared subscription, oldest first. */
  readonly #held = new Map<string, HeldMessage[]>()

  constructor(forwarding: Forwarding) {
    this.#forwarding = forwarding
    this.#rerouted = new ReroutedMessages(forwarding.storedTables.node)
  }

  /** A value in the table of another node has grown. A new member may be on a node that has returned messages before. */
  keyRaised(key: string): void {
    if (!key.startsWith(KeyKind.persistentGroup)) return
    for (const { streams } of this.#forwarding.nodes())
      for (const stream of streams) stream.outdatedTo = stream.outbox.next
  }

  /** @param timeoutMs how long to wait for a member */
  add(unserved: Unserved, group: string, timeoutMs: number): void {
    // It must not overtake those that wait.
    if (!this.#held.has(group)) {
      if (this.#move(unserved, group, timeoutMs === 0)) return
      if (timeoutMs === 0) return void this.#forwarding.unserved++
    }
    unserved.stream.hold(unserved.seq)
    this.#held.getOrInsert(group, []).push({ ...unserved, untilMs: this.#forwarding.now() + timeoutMs })
  }

  tick(): void {
    this.#rerouted.prune(this.#forwarding.nodes())
    for (const [group, messages] of this.#held) {
      // If there is no member for the first one, there is none for the others.
      const left = messages.findIndex((message) => !this.#end(message, group))
      if (left < 0) this.#held.delete(group)
      else messages.splice(0, left)
    }
  }

  /** Returns false if the message must wait longer. */
  #end(message: HeldMessage, group: string): boolean {
    const isLastTry = message.untilMs <= this.#forwarding.now()
    const isMoved = this.#move(message, group, isLastTry)
    if (!isMoved && !isLastTry) return false
    if (!isMoved) this.#forwarding.unserved++
    message.stream.release(message.seq)
    message.to.pump()
    return true
  }

  /** Sends the message to another member. False if none is known. */
  #move({ to, stream, seq }: Unserved, group: string, isLastTry: boolean): boolean {
    const found = stream.find(seq)
    // Expired, dropped, or moved before a restart.
    if (found === undefined || this.#rerouted.has(stream, seq, group)) return true
    const { message, options, wait } = found
    const reroute = (tried: readonly NodeId[], last?: NodeQueue): boolean =>
      this.#forwarding.reroute(message, options.durabilityCode, group, tried, wait, last)
    const tried = [...options.tried, to.node]
    // Other nodes come first: if only some messages were returned once more, they would lose their order.
    const send = (): boolean =>
      reroute(tried) || (isLastTry && reroute(seq < stream.outdatedTo ? [] : tried, this.#unknownOwner(to)))
    // The node may have lost its member with its data.
    const keep = (): boolean => {
      if (!isLastTry || !options.persistent || seq >= stream.restartedAt || isForSessions(group)) return false
      const lsn = this.#forwarding.parts.keepOrphan(to.node, message, [group])
      if (wait) wait.lsn = Math.max(wait.lsn, lsn)
      return true
    }
    const keepDenied = (): boolean => {
      if (group.startsWith(deniedGroup))
        return this.#keepDenied(message, options, group.slice(deniedGroup.length), options.tried, wait)
      return isLastTry && !isForSessions(group) && this.#keepDenied(message, options, group, tried, wait)
    }
    return this.#forwarding.store.atomically(() => {
      if (isDestinationKey(group)) this.#forwarding.broker.backlog.keepReturned(group, message)
      else if (!send() && !keep() && !keepDenied()) return false
      if (message.qos === 2 && stream.outbox.lsnOf(seq) !== 0) this.#rerouted.add(stream, seq, group)
      return true
    })
  }

  /**
   * A member that has lost its ACL rule gets a dead letter. Only its node knows its permissions, and only this node knows that no other
   * member is left. So the nodes that have returned the message although they have members get it once more, one after the other.
   */
  #keepDenied(
    message: Message,
    { durabilityCode }: StreamDeliveryOptions,
    group: string,
    nodes: readonly NodeId[],
    wait: RemoteAckCounter | undefined,
  ): boolean {
    const { broker, store, subscriptions } = this.#forwarding
    if (message.expiresAtMs <= this.#forwarding.now()) return false
    const durability = decodeDurability(durabilityCode, store)
    const pendingWait = wait?.over === false ? wait : undefined
    let lsn = broker.keepForLostRule(message, group, durability)
    if (lsn === undefined) {
      const remote = subscriptions.group(group)
      const [next, ...later] = [...(remote?.nodes() ?? [])].filter(
        (queue) => nodes.includes(queue.node) && queue.reachable && !queue.isEvicted,
      )
      if (next === undefined) return false
      const left = later.map(({ node }) => node)
      const options = new StreamDeliveryOptions(
        durabilityCode,
        false,
        [deniedGroup + group],
        remote!.persists(next),
        left,
      )
      message.persistent = store.hasDisk && durability !== 'memory'
      const needsRecord = next.push(message, options, pendingWait, pendingWait ? 'publisher' : 'record')
      lsn = needsRecord ? store.endMessage(message, durability) : 0
    }
    pendingWait?.including(lsn)
    return true
  }

  /** An unreachable node to which the member may have moved. It returns the message if it has no member either. */
  #unknownOwner(from: NodeQueue): NodeQueue | undefined {
    if (!this.#forwarding.parts.keepsRemoved(from.node)) return undefined
    return [...this.#forwarding.nodes()].find((queue) => !queue.reachable && !queue.isEvicted && !queue.full)
  }
}
