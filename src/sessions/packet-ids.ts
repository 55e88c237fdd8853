/** A larger set is stored as bits. */
const maxListed = 256
const words = 65_536 / 32

/**
 * A set of packet ids: a list of up to 256 ids, else one bit for each possible id. A client that never sends PUBREL
 * thus uses 8 KiB at most, even if it ignores the receive maximum.
 */
export class PacketIds {
  size = 0
  /** Clients release their ids in the order of use, and a `Set` would be rehashed all the time. */
  readonly #list: number[] = []
  #bits: Uint32Array | undefined = undefined
  /** No id in the set is higher. Most clients count upwards, so a new id needs no search. */
  #highest = 0

  has(id: number): boolean {
    if (id > this.#highest) return false
    return this.#bits === undefined ? this.#list.includes(id) : (this.#bits[id >>> 5]! & (1 << (id & 31))) !== 0
  }

  add(id: number): void {
    if (this.has(id)) return
    this.#highest = this.size === 0 ? id : Math.max(this.#highest, id)
    this.size++
    if (this.#bits === undefined && this.size > maxListed) this.#switchToBits()
    if (this.#bits === undefined) this.#list.push(id)
    else this.#bits[id >>> 5]! |= 1 << (id & 31)
  }

  /** False when the id was not in the set. */
  delete(id: number): boolean {
    if (!this.has(id)) return false
    this.size--
    if (this.#bits === undefined) this.#unlist(id)
    else if (this.size === 0) this.#bits = undefined
    else this.#bits[id >>> 5]! &= ~(1 << (id & 31))
    return true
  }

  *[Symbol.iterator](): Generator<number> {
    if (this.#bits === undefined) return yield* this.#list
    for (let id = 0; id < words * 32; id++) if (this.has(id)) yield id
  }

  /** Size of the bit set. */
  get bytes(): number {
    return this.#bits?.byteLength ?? 0
  }

  #unlist(id: number): void {
    if (this.#list[0] === id) this.#list.shift()
    else this.#list.splice(this.#list.indexOf(id), 1)
  }

  #switchToBits(): void {
    this.#bits = new Uint32Array(words)
    for (const id of this.#list) this.#bits[id >>> 5]! |= 1 << (id & 31)
    this.#list.length = 0
  }
}
