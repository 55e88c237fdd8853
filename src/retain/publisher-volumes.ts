import { itemsPerStep, type Steps } from '../base/util/steps.ts'
import { LevelTable } from '../routing/level-table.ts'
import { type HashKey, TopicPath } from '../routing/path.ts'

export interface RetainedVolume {
  messages: number
  bytes: number
}

export const noVolume: Readonly<RetainedVolume> = { messages: 0, bytes: 0 }

// The bytes of a publisher take two fields, because they can exceed 32 bits.
const gibibytesField = 0
const restField = 1
const gibibyte = 2 ** 30

/**
 * The retained messages of each session key. They outlive its sessions, so a client cannot reset them with a clean start. Each
 * device of a fleet is a publisher, so the keys are stored like levels of topics, with one use for each message.
 */
export class PublisherVolumes {
  readonly #keys = new LevelTable(2)
  readonly #path: TopicPath
  #highestNumber = 0

  constructor(hashKey: HashKey) {
    this.#path = new TopicPath(hashKey)
  }

  of(key: string): Readonly<RetainedVolume> {
    const number = this.#keys.find(this.#path.readLevel(key), 0)
    return number === 0 ? noVolume : this.#volume(number)
  }

  /** Counts a message. @returns the number of the publisher, from 1, for `remove` */
  add(key: string, bytes: number): number {
    const number = this.#keys.intern(this.#path.readLevel(key), 0)
    this.#highestNumber = Math.max(this.#highestNumber, number)
    this.#keys.hold(number)
    this.addBytes(number, bytes)
    return number
  }

  addBytes(number: number, more: number): void {
    const bytes = this.#bytes(number) + more
    this.#keys.set(number, gibibytesField, Math.floor(bytes / gibibyte))
    this.#keys.set(number, restField, bytes % gibibyte)
  }

  remove(number: number, bytes: number): void {
    this.addBytes(number, -bytes)
    this.#keys.release(number)
  }

  *visit(unit: keyof RetainedVolume, visit: (key: string, amount: number) => void): Steps<void> {
    for (let number = 1; number <= this.#highestNumber; number++) {
      if (this.#keys.has(number)) visit(this.#keys.text(number), this.#volume(number)[unit])
      if (number % itemsPerStep === 0) yield
    }
  }

  #volume(number: number): RetainedVolume {
    return { messages: this.#keys.uses(number), bytes: this.#bytes(number) }
  }

  #bytes(number: number): number {
    return this.#keys.get(number, gibibytesField) * gibibyte + this.#keys.get(number, restField)
  }
}
