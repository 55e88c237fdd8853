import type { BrokerServices } from '../../../clients/broker-services.ts'
import { ChannelKind } from '../../../coordination/port/channel.ts'
import { gather, NodeCalls, readingJson } from '../../../coordination/port/node-calls.ts'
import { list, struct, text, writing } from '../../../coordination/port/wire/fields.ts'
import { array, boolean, number, object } from '../../../coordination/port/wire/shapes.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { parseFilter } from '../../../base/message/topic.ts'
import type { Delivery } from '../../../routing/delivery.ts'
import { groupNameOf } from '../../../routing/shared-strategy.ts'
import type { Session } from '../../../sessions/session.ts'
import type { RecordReader } from '../../../store/records/codec.ts'
import { MiB } from '../../../base/util/units.ts'
import type { SharedCopy } from './shared-backlog.ts'

export type MemberParts = Pick<BrokerServices, 'cluster' | 'wheel' | 'clock' | 'store' | 'tree' | 'topics' | 'limits'>

export type Member = Delivery<Session>

/** What a member can take now. The last message may exceed `bytes`. */
interface Room {
  messages: number
  bytes: number
}

/** The answer of another node. */
interface NodeRoom extends Room {
  /** For each topic of the question: whether a connected member may receive it. */
  readonly allowed: readonly boolean[]
}

const roomCall = struct({ group: text, topics: list(text) })
/** The text of the answer. An answer without a text says that no member is connected. */
const roomShape = object<NodeRoom>({ messages: number, bytes: number, allowed: array(boolean) })

/**
 * A member gets more of a backlog only while its queue is shorter than this, and than half of its limits. So new messages still fit,
 * and the backlog is left for the members that are faster or connect later.
 */
const shortQueue: Readonly<Room> = { messages: 250, bytes: 4 * MiB }
const answerMs = 2000

/** What the members of a shared subscription on other nodes can take of the messages with some topics. */
export class RemoteRoom {
  readonly #topics: ReadonlyMap<string, number>
  /** Undefined: the node has not answered, or has no connected member. */
  readonly #nodes: readonly (readonly [node: string, room: NodeRoom | undefined])[]
  #turn = 0

  constructor(
    topics: readonly string[],
    nodes: readonly (readonly [string, NodeRoom | undefined])[],
    readonly validUntilMs: number,
  ) {
    this.#topics = new Map(topics.map((name, at) => [name, at]))
    this.#nodes = nodes
  }

  /** Selects a node, and subtracts the message from its room. */
  take({ message }: SharedCopy): string | undefined {
    const at = this.#topics.get(message.topic.name) ?? -1
    for (let left = this.#nodes.length; left > 0; left--) {
      const [node, room] = this.#nodes[this.#turn++ % this.#nodes.length]!
      if (room?.allowed[at] !== true || !hasRoom(room)) continue
      room.messages--
      room.bytes -= message.bytes
      return node
    }
    return undefined
  }

  /** Whether each node has answered that none of its connected members may receive the message. */
  refuses({ message }: SharedCopy): boolean {
    const at = this.#topics.get(message.topic.name) ?? -1
    return this.#nodes.every(([, room]) => room?.allowed[at] === false)
  }
}

/**
 * Finds the connected members of a shared subscription that can take a message of a backlog. Another node gets only what it has
 * accepted for a connected member, so that no queue overflows there, and no message is passed back and forth.
 */
export class ConnectedMembers {
  readonly #parts: MemberParts
  readonly #calls: NodeCalls
  #turn = 0

  constructor(parts: MemberParts) {
    this.#parts = parts
    this.#calls = new NodeCalls(ChannelKind.sharedBacklogs, parts, {
      called: (reader, answer) => this.#called(reader, (room) => answer(0, room && JSON.stringify(room))),
    })
  }

  /** The connected members on this node that acknowledge messages. One with QoS 0 would lose what it has not processed when it fails. */
  of(group: string): Member[] {
    const filter = attempt(() => parseFilter(group))
    const members = (filter && this.#parts.tree.group(filter)?.deliveries) ?? []
    return members.filter(({ subscriber, qos }) => subscriber.online && qos > 0) as Member[]
  }

  isHashed(group: string): boolean {
    return this.#parts.tree.strategyOf(groupNameOf(group)) !== 'balanced'
  }

  /** The next of these members that can take the message. `full`: one of them can take it later. `refused`: none may get it. */
  pick(members: readonly Member[], { message, isStored }: SharedCopy): Member | 'full' | 'refused' {
    let isAllowed = false
    for (let left = members.length; left > 0; left--) {
      const member = members[this.#turn++ % members.length]!
      const { subscriber, subscriptionIds } = member
      const qos = message.qos < member.qos ? message.qos : member.qos
      // A clean session sends the message before its move is durable, so after a crash a second member would get it.
      if (qos === 2 && isStored && !subscriber.persistent) continue
      if (!subscriber.mayReceive(message.topic)) continue
      if (subscriber.connection?.sender.fits(message, qos, subscriptionIds) !== true) continue
      // On disk, a move frees as much of the totals as it takes. So it does not wait for totals that the backlog itself has filled.
      if (hasRoom(this.#roomOf(subscriber)) && (subscriber.persistent || !isCrowded(subscriber))) return member
      isAllowed = true
    }
    return isAllowed ? 'full' : 'refused'
  }

  /** Asks other nodes for their room. Nodes that are not reachable with this feature are not asked, and get nothing. */
  ask(nodes: readonly string[], group: string, topics: readonly string[], then: (room: RemoteRoom) => void): void {
    const capable = this.#calls.channel.nodes()
    gather<string, readonly [string, NodeRoom | undefined]>(
      nodes,
      (node, answered) => {
        if (!capable.includes(node)) return answered([node, undefined])
        this.#calls.call(
          node,
          answerMs,
          writing(roomCall, { group, topics }),
          readingJson(roomShape, (room) => answered([node, room])),
        )
      },
      (rooms) => then(new RemoteRoom(topics, rooms, this.#parts.clock.now() + answerMs)),
    )
  }

  #called(reader: RecordReader, answer: (room: NodeRoom | undefined) => void): void {
    const { group, topics } = roomCall.read(reader)
    // The messages that were sent after the last answer must be in the queues first.
    this.#calls.channel.whenForwarded(() => answer(this.#roomFor(this.of(group), topics)))
  }

  #roomFor(members: readonly Member[], names: readonly string[]): NodeRoom | undefined {
    if (members.length === 0) return undefined
    const { store, topics } = this.#parts
    // The limits apply to the messages of other nodes as to new ones.
    const rooms = members
      .map(({ subscriber }) => {
        const isFull = store.full || subscriber.openOutbox().full
        return { subscriber, ...(isFull ? noRoom : this.#roomOf(subscriber)) }
      })
      .sort((a, b) => Number(hasRoom(b)) - Number(hasRoom(a)) || b.messages - a.messages)
    const least = { ...shortQueue }
    const allowed = names.map((name) => {
      const topic = attempt(() => topics.named(name))
      const best = topic && rooms.find(({ subscriber }) => subscriber.mayReceive(topic))
      if (best === undefined) return false
      least.messages = Math.min(least.messages, best.messages)
      least.bytes = Math.min(least.bytes, best.bytes)
      return true
    })
    // All other nodes may ask at the same time.
    const senders = Math.max(1, this.#calls.channel.nodes().length)
    return { messages: Math.ceil(least.messages / senders), bytes: Math.ceil(least.bytes / senders), allowed }
  }

  #roomOf({ connection, outbox }: Session): Readonly<Room> {
    if (connection?.state !== 'connected' || connection.sender.congested) return noRoom
    const { queueMessages, queueBytes } = this.#parts.limits
    return {
      messages: Math.min(shortQueue.messages, Math.ceil(queueMessages / 2)) - (outbox?.waiting ?? 0),
      bytes: Math.min(shortQueue.bytes, Math.ceil(queueBytes / 2)) - (outbox?.bytes ?? 0),
    }
  }
}

const noRoom: Readonly<Room> = { messages: 0, bytes: 0 }

function hasRoom({ messages, bytes }: Room): boolean {
  return messages > 0 && bytes > 0
}

/** Whether the session has messages in memory, and may have no more. */
function isCrowded({ outbox }: Session): boolean {
  return outbox !== undefined && outbox.bytes > 0 && outbox.full
}
