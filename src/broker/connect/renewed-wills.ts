import type { BrokerServices } from '../../broker-services.ts'
import { ChannelKind } from '../../cluster-port/channel.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import { fingerprint } from '../../platform/fingerprint.ts'
import { NodeCalls, type NodeCallsContext } from '../../cluster-port/node-calls.ts'
import type { Session } from '../../sessions/session.ts'
import { publisherOf } from '../../store/records/records.ts'

const answerMs = 2000

/**
 * Asks the other nodes whether the client of a late retained will is connected there with the same will, or has retained a later
 * message on its topic there. The will would replace that state.
 *
 *   call   session key (text) · fingerprint of the will (text) · [topic (text) · when the will was left (f64)]
 */
export class RenewedWills {
  readonly #calls: NodeCalls
  readonly #states = new WeakMap<WillPacket, 'asked' | 'renewed' | 'due'>()

  constructor(parts: NodeCallsContext & Pick<BrokerServices, 'sessions' | 'retained'>) {
    this.#calls = new NodeCalls(ChannelKind.wills, parts, {
      called: (reader, answer) => {
        const [key, late] = [reader.text(), reader.text()]
        const session = parts.sessions.get(key)
        if (session?.online && fingerprintOf(session) === late) return answer(1)
        const kept = reader.left > 0 ? parts.retained.get(reader.text()) : undefined
        if (kept?.stamp?.node !== this.#calls.channel.self) return answer(0)
        answer(Number(publisherOf(kept) === key && kept.stamp.ms > reader.f64()))
      },
    })
  }

  /** Begins to ask. False: the answers have not come yet. */
  isDecided(session: Session): boolean {
    const will = session.will!
    if (will.retain && !this.#states.has(will)) {
      this.#states.set(will, 'asked')
      this.#calls.callAll(
        this.#calls.channel.nodes(),
        answerMs,
        (writer) => {
          writer.text(session.clientId)
          writer.text(fingerprintOf(session))
          // A will with a delay may have moved here from the node of its connection.
          if (will.delaySeconds > 0 || will.left === undefined) return
          writer.text(will.topic)
          writer.f64(will.left.atMs)
        },
        (codes) => this.#states.set(will, codes.includes(1) ? 'renewed' : 'due'),
      )
    }
    return this.#states.get(will) !== 'asked'
  }

  has(will: WillPacket): boolean {
    return this.#states.get(will) === 'renewed'
  }
}

function fingerprintOf({ will, username = '' }: Session): string {
  return will?.retain ? fingerprint(`${username}\0${will.topic}\0${Buffer.from(will.payload).toString('base64')}`) : ''
}
