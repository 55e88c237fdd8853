import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'

/** What the clients of a queue, a consumer group or a reader have seen. Messages are numbered in the order of publishing. */
export class Consumption {
  /** When each message was first received, and first acknowledged, counted in events. */
  readonly received = new Map<number, number>()
  readonly acknowledged = new Map<number, number>()
  readonly #released = new Set<number>()
  #events = 0

  /** @param order what must have happened to a message before the next one of its key is received */
  constructor(
    readonly name: string,
    readonly order: 'received' | 'acknowledged' | undefined,
  ) {}

  record(what: 'received' | 'acknowledged', message: number): void {
    if (!this[what].has(message)) this[what].set(message, this.#events++)
  }

  release(message: number): void {
    assert(!this.#released.has(message), `${this.name}: message ${message} was released twice`)
    this.#released.add(message)
  }

  /** @param accepted the key of each message whose publish was acknowledged */
  check(accepted: ReadonlyMap<number, string>): void {
    for (const message of accepted.keys())
      assert(this.acknowledged.has(message), `${this.name}: message ${message} is lost`)
    if (this.order === undefined) return
    const last = new Map<string, number>()
    for (const [message, key] of accepted) {
      assert((last.get(key) ?? -1) < this.received.get(message)!, `${this.name}: message ${message} is out of order`)
      last.set(key, this[this.order].get(message)!)
    }
  }
}

/** An offset always has the same message and arrival time. */
export class Offsets {
  readonly #seen = new Map<number, string>()

  /** @returns the offset */
  check(packet: IPublishPacket): number {
    const properties = packet.properties!.userProperties!
    const offset = Number(properties['stream-offset'])
    const content = `${numberOf(packet)} at ${String(properties.ts)}`
    assert.equal(content, this.#seen.get(offset) ?? content, `offset ${offset} has changed`)
    this.#seen.set(offset, content)
    return offset
  }
}

export function numberOf({ payload }: IPublishPacket): number {
  return parseInt(payload.toString())
}
