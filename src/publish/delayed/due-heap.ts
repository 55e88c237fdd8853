/** Message numbers by the second in which they are due, then by number. A binary heap in two arrays: 16 bytes for each message. */
export class DueHeap {
  #seconds: number[] = []
  #numbers: number[] = []

  get size(): number {
    return this.#numbers.length
  }

  /** Infinity when it is empty. */
  get firstSecond(): number {
    return this.#seconds[0] ?? Infinity
  }

  /** The heap must not be empty. */
  get firstNumber(): number {
    return this.#numbers[0]!
  }

  add(second: number, seq: number): void {
    let at = this.size
    for (let parent = (at - 1) >> 1; at > 0 && this.#isAfter(parent, second, seq); parent = (at - 1) >> 1) {
      this.#move(parent, at)
      at = parent
    }
    this.#seconds[at] = second
    this.#numbers[at] = seq
  }

  /** Removes the first message. The heap must not be empty. */
  take(): number {
    const first = this.#numbers[0]!
    const second = this.#seconds.pop()!
    const seq = this.#numbers.pop()!
    const { size } = this
    if (size === 0) return first
    let at = 0
    for (let child = 1; child < size; child = 2 * at + 1) {
      if (child + 1 < size && this.#isAfter(child, this.#seconds[child + 1]!, this.#numbers[child + 1]!)) child++
      if (this.#isAfter(child, second, seq)) break
      this.#move(child, at)
      at = child
    }
    this.#seconds[at] = second
    this.#numbers[at] = seq
    return first
  }

  /** Removes all other messages. */
  keep(isKept: (seq: number) => boolean): void {
    const [seconds, numbers] = [this.#seconds, this.#numbers]
    this.#seconds = []
    this.#numbers = []
    for (const [at, seq] of numbers.entries()) if (isKept(seq)) this.add(seconds[at]!, seq)
  }

  #isAfter(at: number, second: number, seq: number): boolean {
    return this.#seconds[at]! > second || (this.#seconds[at] === second && this.#numbers[at]! > seq)
  }

  #move(from: number, to: number): void {
    this.#seconds[to] = this.#seconds[from]!
    this.#numbers[to] = this.#numbers[from]!
  }
}
