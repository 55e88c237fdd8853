import type { BrokerServices } from '../../clients/broker-services.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import type { Cluster } from '../../coordination/port/cluster-port.ts'
import type { Message } from '../../base/message/message.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import { NodeCalls, type NodeCallsContext } from '../../coordination/port/node-calls.ts'
import { f64, struct, text, writing } from '../../coordination/port/wire/fields.ts'
import type { Session } from '../../sessions/session.ts'
import { publisherOf } from '../../store/records/records.ts'

/** The client that has left a will. Its session key includes the tenant. */
type WillOwner = Pick<Session, 'clientId' | 'username'>

const willCall = struct({
  sessionKey: text,
  /** Its value is ignored, but a node of 0.9.0 sends and expects the field. */
  unused: text,
  /** A message that the client has retained on this topic after this time also counts. */
  left: struct({ topic: text, atMs: f64 }),
  /** Empty: the client has no user name. */
  username: text,
})

const answerMs = 2000

/**
 * A will that has waited for a start, a takeover, a network split or its delay would report a client as offline that may have reconnected since. This
 * asks the other nodes whether the same user is connected there with the client ID, or has replaced the will's retained message there.
 */
export class RenewedWills {
  readonly #calls: NodeCalls
  readonly #cluster: Cluster
  readonly #states = new WeakMap<WillPacket, 'asked' | 'renewed' | 'due'>()

  constructor(parts: NodeCallsContext & Pick<BrokerServices, 'sessions' | 'retained'>) {
    this.#cluster = parts.cluster
    this.#calls = new NodeCalls(ChannelKind.wills, parts, {
      called: (reader, answer) => {
        const { sessionKey, left, username } = willCall.read(reader)
        const session = parts.sessions.get(sessionKey)
        if (session && (session.username ?? '') !== username) return answer(0)
        if (session?.online) return answer(1)
        const kept = parts.retained.get(left.topic)
        if (kept?.stamp?.node !== this.#calls.channel.self) return answer(0)
        answer(Number(publisherOf(kept) === sessionKey && kept.stamp.ms > left.atMs))
      },
    })
  }

  /** Begins to ask. False: the responses have not arrived yet. */
  isDecided(owner: WillOwner, will: WillPacket): boolean {
    if (!this.#states.has(will) && this.#mayBeRenewed(owner, will)) {
      this.#states.set(will, 'asked')
      this.#ask(owner, will, (isRenewed) => this.#states.set(will, isRenewed ? 'renewed' : 'due'))
    }
    return this.#states.get(will) !== 'asked'
  }

  has(will: WillPacket): boolean {
    return this.#states.get(will) === 'renewed'
  }

  /** Whether a connection that has just been closed may have been replaced on another node, without a takeover. */
  mayBeOutdated({ clientId }: WillOwner): boolean {
    return this.#cluster.catchUp.isActive || this.#isClaimed(clientId)
  }

  /** A will was published. Its copies for other nodes are checked again if they have to wait for a new link. */
  published({ clientId, username }: WillOwner, will: WillPacket, message: Message): void {
    const owner = { clientId, username }
    this.#cluster.queuedWills.add(message, (then) =>
      this.#mayBeRenewed(owner, will) ? this.#ask(owner, will, then) : then(false),
    )
  }

  /** A connected client has a session, so most wills need no call. A retained message outlasts the session. */
  #mayBeRenewed({ clientId }: WillOwner, will: WillPacket): boolean {
    return will.retain || this.#isClaimed(clientId)
  }

  #isClaimed(sessionKey: string): boolean {
    return this.#cluster.handover.sessionsElsewhere(sessionKey).creationIds.length > 0
  }

  #ask({ clientId: sessionKey, username = '' }: WillOwner, will: WillPacket, then: (isRenewed: boolean) => void): void {
    // A will with a delay may have moved here from the node of its connection.
    const leftMs = will.retain && will.delaySeconds === 0 ? will.left?.atMs : undefined
    const left = { topic: will.topic, atMs: leftMs ?? Infinity }
    this.#calls.callAll(
      this.#calls.channel.nodes(),
      answerMs,
      writing(willCall, { sessionKey, unused: '', left, username }),
      (codes) => then(codes.includes(1)),
    )
  }
}
