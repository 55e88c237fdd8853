import type { Message } from '../../base/message/message.ts'

/**
 * The last message that a destination has got from each node. Messages of one node and QoS arrive in the order of their
 * serials, so this separates those that the old node has stored from those that the new node must store.
 */
export class LastSerials {
  readonly #self: string
  /** By node, then by QoS. */
  readonly #serials: Map<string, number[]>

  constructor(self: string, rows: LastSerials['rows'] = []) {
    this.#self = self
    this.#serials = new Map(rows.map(([node, serials]) => [node, [...serials]]))
  }

  get rows(): readonly (readonly [node: string, serials: readonly number[]])[] {
    return [...this.#serials]
  }

  add({ firstNode = this.#self, qos, serial }: Message): void {
    let serials = this.#serials.get(firstNode)
    if (serials === undefined) this.#serials.set(firstNode, (serials = [0, 0, 0]))
    if (serial > serials[qos]!) serials[qos] = serial
  }

  covers({ firstNode = this.#self, qos, serial }: Message): boolean {
    return serial <= (this.#serials.get(firstNode)?.[qos] ?? -1)
  }
}
