import type { Message } from '../../message/message.ts'
import { topicMatches } from '../../message/topic.ts'
import { shareUserOf } from '../../message/origin.ts'
import { ownerOf, ownerText } from '../../store/quotas.ts'
import type { ReservedAhead } from '../../store/reservations.ts'
import { outputOfAddress } from '../address.ts'
import { sizeOf } from '../log/message-log.ts'

/** What is left of the share of a user; null stands for all users. Up to `smallBytes`, a message need not fit. */
export type ShareRoom = readonly [user: string | null, bytes: number, smallBytes: number]

interface AnnouncedRoom {
  readonly address: string
  readonly filter: string
  readonly room: ShareRoom
}

/** The shares of a buffer on this node. */
interface ExactRooms {
  admits(user: string, bytes: number, waits: boolean): boolean
}

const roomMark = '\x01'

/** In place of the filter of a full buffer. To earlier releases it is a filter that matches no topic. */
export function filterOfRoom(filter: string, room: ShareRoom): string {
  return `${roomMark}${JSON.stringify([filter, room])}`
}

export function isFilterOfRoom(text: string): boolean {
  return text.startsWith(roomMark)
}

/**
 * Whether a large message, or a transaction, fits in the shares of the buffers of all nodes. Small messages need no such check: they
 * are refused when a share is used up, which they exceed by little.
 */
export class BufferRooms {
  /** Messages up to this size need no check. A field, because each PUBLISH reads it. */
  smallBytes = Infinity
  /** By address. They replace the announced figures, which are rounded up and arrive late. */
  readonly exact = new Map<string, ExactRooms>()
  readonly #announced = new Map<string, AnnouncedRoom>()

  /** @param text the result of `filterOfRoom` */
  set(key: string, address: string, text: string, isValid: boolean): void {
    const [filter, room] = JSON.parse(text.slice(roomMark.length)) as [string, ShareRoom]
    if (isValid) this.#announced.set(key, { address, filter, room })
    else this.#announced.delete(key)
    this.smallBytes = Infinity
    for (const { room } of this.#announced.values()) this.smallBytes = Math.min(this.smallBytes, room[2])
  }

  /**
   * Why a message with its origin does not fit.
   * @param waits it is tried again until it fits. Then a user without unsent messages may exceed its share, or it would wait forever
   */
  refusal(message: Message, waits: boolean, ahead: ReservedAhead): string | undefined {
    const user = shareUserOf(message.origin)
    for (const address of this.#buffersOf(message, message.origin.output))
      if (!this.#fits(address, user, sizeOf(message) + ahead(`${address}\0${user}`).bytes, waits))
        return `the share of ${ownerText(ownerOf(undefined, user || undefined))} in ${address} has no room for this message`
    return undefined
  }

  /** An output does not get its own messages. */
  #buffersOf({ topic }: Message, output: string): Set<string> {
    const addresses = new Set<string>()
    for (const { address, filter } of this.#announced.values())
      if (topicMatches(filter, topic.name) && outputOfAddress(address) !== output) addresses.add(address)
    return addresses
  }

  #fits(address: string, user: string, needed: number, waits: boolean): boolean {
    const exact = this.exact.get(address)
    for (const announced of this.#announced.values()) {
      const [owner, room, smallBytes] = announced.room
      if (announced.address !== address || needed <= smallBytes) continue
      if (exact !== undefined) return exact.admits(user, needed, waits)
      if (needed > room && (owner === user || (owner === null && !waits))) return false
    }
    return true
  }
}
