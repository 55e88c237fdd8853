import type { Message } from '../base/message/message.ts'
import { addCount } from '../base/util/add-count.ts'
import { MiB } from '../base/util/units.ts'

/** Smaller messages never wait for a `MessageMemory`. */
export const largeMessageBytes = 16 * 1024

/** A recipient with more than this behind its next message downloads in parts, and has a line with others that do. */
const longBacklogBytes = MiB
/** The part of the free memory that a line may use when the share of its owner is used up. */
const linePart = 1 / 8

/** The requests of one owner that are alike. They wait for each other, and hardly for those of other lines. */
interface Line {
  readonly key: string
  readonly owner: string
  /** The sizes in one class differ by less than a factor of two. */
  readonly sizeClass: number
}

function lineOf(owner: string, bytes: number, backlogBytes = 0): Line {
  const sizeClass = 32 - Math.clz32(bytes)
  return { key: `${sizeClass}${backlogBytes > longBacklogBytes ? '+' : ' '}${owner}`, owner, sizeClass }
}

/** Memory that one or more recipients need. It counts for the line of the first. */
interface HeldBuffer {
  readonly line: Line
  readonly bytes: number
  holders: number
}

/**
 * Limits the memory of large messages on their way from the disk to clients. Whoever asks may take only a part of what is free:
 *
 *   a message     half of it, unless it is the only one of its owner
 *   an owner      as much as is free, so one whose clients do not read leaves about half to the others
 *   a line        `linePart` of it beyond that, so slow downloads do not stop the owner's other messages
 *   a recipient   what it holds counts twice, so it never fills its line or its owner's share
 *
 * One message of each size class needs no free memory, so none waits for ever. Together these can exceed the limit by less than
 * three of the largest message.
 */
export class MessageMemory {
  bytes = 0
  /** Told of each buffer that has lost its last holder. */
  readonly #onReleased: ((bytes: number) => void) | undefined
  readonly limitBytes: () => number
  readonly #ofOwners = new Map<string, number>()
  readonly #ofLines = new Map<string, number>()
  readonly #ofSizeClasses = new Map<number, number>()
  /** By the key of the line: the accounts in the order of their arrival, with the bytes that they want. */
  readonly #waiting = new Map<string, { readonly line: Line; readonly accounts: Map<MemoryAccount, number> }>()
  readonly #buffers = new WeakMap<Uint8Array, HeldBuffer>()
  /** The account that `wake` is calling. */
  #woken: MemoryAccount | undefined = undefined

  constructor(limitBytes: () => number, onReleased?: (bytes: number) => void) {
    this.#onReleased = onReleased
    this.limitBytes = limitBytes
  }

  /** After false, the account is told when memory is available. */
  admits(account: MemoryAccount, line: Line, bytes: number): boolean {
    const accounts = this.#waiting.get(line.key)?.accounts
    // Otherwise, somewhat smaller messages could overtake the first of the line for ever.
    const firstBytes = account === this.#woken ? 0 : (accounts?.values().next().value ?? 0)
    if (this.#isAvailable(line, Math.max(bytes, firstBytes), account.heldBytes)) {
      this.stopWaiting(account, line)
      return true
    }
    this.#waiting.getOrInsertComputed(line.key, () => ({ line, accounts: new Map() })).accounts.set(account, bytes)
    account.awaited.set(line.key, line)
    return false
  }

  stopWaiting(account: MemoryAccount, { key }: Line): void {
    if (!account.awaited.delete(key)) return
    const { accounts } = this.#waiting.get(key)!
    accounts.delete(account)
    if (accounts.size === 0) this.#waiting.delete(key)
  }

  /** @param source counts once, however many hold it */
  take(line: Line, bytes: number, source?: Uint8Array): HeldBuffer {
    let buffer = source && this.#buffers.get(source)
    if (buffer === undefined || buffer.holders === 0) {
      buffer = { line, bytes, holders: 0 }
      if (source) this.#buffers.set(source, buffer)
      this.count(line, bytes)
    }
    buffer.holders++
    return buffer
  }

  /** Call `wake` afterwards. */
  release(buffer: HeldBuffer): void {
    if (--buffer.holders > 0) return
    this.count(buffer.line, -buffer.bytes)
    this.#onReleased?.(buffer.bytes)
  }

  /** Not during a delivery, because those that wait send at once. */
  wake(): void {
    if (this.#waiting.size === 0) return
    for (const waiting of [...this.#waiting.values()]) {
      const { line, accounts } = waiting
      // An account that is called may join the line again.
      let left = accounts.size
      for (const [account, bytes] of accounts) {
        if (left-- === 0 || !this.#isAvailable(line, bytes, 0)) break
        if (!this.#isAvailable(line, bytes, account.heldBytes)) continue
        this.stopWaiting(account, line)
        // The lines take turns.
        if (accounts.size > 0 && this.#waiting.delete(line.key)) this.#waiting.set(line.key, waiting)
        this.#woken = account
        account.line = line
        account.onAvailable(bytes)
        this.#woken = undefined
      }
    }
  }

  /** Whether accounts wait for the memory that this line has. */
  isContendedBy({ owner, sizeClass }: Line): boolean {
    for (const { line } of this.#waiting.values()) {
      if (line.owner === owner || (this.#ofOwners.get(owner) ?? 0) >= this.limitBytes() - this.bytes) return true
      if (line.sizeClass === sizeClass && !this.#ofOwners.has(line.owner)) return true
    }
    return false
  }

  /** Counts memory that has no buffer yet. Call `wake` after a negative number. */
  count({ key, owner, sizeClass }: Line, bytes: number): void {
    this.bytes += bytes
    addCount(this.#ofOwners, owner, bytes)
    addCount(this.#ofLines, key, bytes)
    addCount(this.#ofSizeClasses, sizeClass, bytes)
  }

  #isAvailable({ key, owner, sizeClass }: Line, bytes: number, heldBytes: number): boolean {
    const free = this.limitBytes() - this.bytes
    const owned = this.#ofOwners.get(owner) ?? 0
    return (
      ((bytes <= free / 2 || owned === 0) && owned + heldBytes < free) ||
      (this.#ofLines.get(key) ?? 0) + heldBytes + bytes <= free * linePart ||
      !this.#ofSizeClasses.has(sizeClass)
    )
  }
}

/** What one recipient holds in a `MessageMemory`. It takes its messages in order, and a position says how far it is. */
export class MemoryAccount {
  /** The line of the last request that was admitted. What the recipient takes next counts there. */
  line: Line
  /** The lines in which it waits, by their keys. Its session and each of its consumers can wait for another size. */
  readonly awaited = new Map<string, Line>()
  heldBytes = 0
  readonly #held: { readonly buffer: HeldBuffer; readonly bytes: number; readonly position: number }[] = []

  constructor(
    readonly memory: MessageMemory,
    readonly owner: string,
    public onAvailable: (bytes: number) => void,
  ) {
    this.line = lineOf(owner, 0)
  }

  /** @param backlogBytes what the recipient will get after this message, if that is known */
  admits(bytes: number, backlogBytes = 0): boolean {
    const line = lineOf(this.owner, bytes, backlogBytes)
    const isAdmitted = this.memory.admits(this, line, bytes)
    if (isAdmitted) this.line = line
    return isAdmitted
  }

  stopWaiting(): void {
    for (const line of this.awaited.values()) this.memory.stopWaiting(this, line)
  }

  /** Counts a copy of its own until `position` is reached. */
  holdCopy(bytes: number, position: number): void {
    this.#add(this.memory.take(this.line, bytes), bytes, position)
  }

  /** Counts a message whose payload other recipients may share. */
  hold({ bytes, payloadLength, source }: Message, position: number): void {
    if (payloadLength < largeMessageBytes) return this.holdCopy(bytes, position)
    if (bytes - payloadLength >= largeMessageBytes) this.holdCopy(bytes - payloadLength, position)
    this.#add(this.memory.take(this.line, source.length, source), payloadLength, position)
  }

  #add(buffer: HeldBuffer, bytes: number, position: number): void {
    this.#held.push({ buffer, bytes, position })
    this.heldBytes += bytes
  }

  reached(position: number): void {
    if (this.#held.length === 0 || this.#held[0]!.position > position) return
    while (this.#held.length > 0 && this.#held[0]!.position <= position) {
      const { buffer, bytes } = this.#held.shift()!
      this.heldBytes -= bytes
      this.memory.release(buffer)
    }
    this.memory.wake()
  }

  close(): void {
    const hasWaited = this.awaited.size > 0
    this.stopWaiting()
    this.reached(Infinity)
    // Smaller messages may have waited behind it.
    if (hasWaited) this.memory.wake()
  }
}
