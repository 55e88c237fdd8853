import type { Message } from '../base/message/message.ts'
import { rawUserProperties } from '../base/message/raw-user-properties.ts'
import { ownText } from '../base/message/own-text.ts'

// Compares a message with many subscriptions at once. Each subscription is one bit, and a set of them is an integer:
//
//   level 0    "orders" → 011    "+" → 100
//   level 1    "#" → 001         "eu" → 110
//   region     "eu" → 001        "*" → 100
//
// So the work depends on the levels and properties of the message, and hardly on the number of subscriptions.

/** The values of user properties by name, as `rawText`. In conditions, `*` stands for any value. */
export type PropertyValues = ReadonlyMap<string, ReadonlySet<string>>

export function propertiesOf(pairs: Iterable<readonly [name: string, value: string]>): PropertyValues {
  const byName = new Map<string, Set<string>>()
  for (const [name, value] of pairs) byName.getOrInsertComputed(name, () => new Set()).add(value)
  return byName
}

/** The parts of a message that subscriptions are compared with. Each is decoded once, when it is needed. */
export class DecodedMessage {
  /** A message goes to all its subscribers before the next one does, so they share one. */
  static #last: DecodedMessage | undefined
  readonly #message: Message
  #levels: readonly string[] | undefined
  #properties: PropertyValues | undefined

  private constructor(message: Message) {
    this.#message = message
  }

  static of(message: Message): DecodedMessage {
    const last = DecodedMessage.#last
    return last !== undefined && last.#message === message ? last : (DecodedMessage.#last = new DecodedMessage(message))
  }

  get levels(): readonly string[] {
    return (this.#levels ??= this.#message.topic.name.split('/'))
  }

  /** The first level that clients see: `$tenant/NAME/` has two. */
  get firstLevel(): number {
    return this.#message.topic.hiddenBytes === 0 ? 0 : 2
  }

  get properties(): PropertyValues {
    return (this.#properties ??= propertiesOf(rawUserProperties(this.#message.properties)))
  }
}

/** Sets of subscriptions by text. */
type BitsByText = Map<string, bigint>

/** Each set takes up to one bit for each subscription, so the memory of a matrix grows with the square of this. */
const allBits = (1n << 1024n) - 1n
/** The level after the last one of a filter. No level contains a slash. */
const end = '/'

/** Up to 1,024 subscriptions with their conditions. */
export class SubscriptionMatrix {
  readonly #levels = new Map<number, BitsByText>()
  readonly #names = new Map<string, BitsByText>()
  /** The number of names in the conditions of each subscription, in binary: element `i` has the bits of value 2^i. */
  readonly #counts: bigint[] = []
  /** By the position of the bit. */
  readonly #filters: string[] = []
  #used = 0n

  get isFull(): boolean {
    return this.#used === allBits
  }

  /**
   * @param conditions called again for the removal, as its result is too large to keep
   * @returns a function that removes the subscription; call it once
   */
  add(filter: string, conditions: () => PropertyValues): () => void {
    const bit = ~this.#used & (this.#used + 1n)
    const position = bit.toString(2).length - 1
    this.#filters[position] = filter
    this.#toggle(bit, filter, conditions())
    return () => {
      this.#filters[position] = ''
      this.#toggle(bit, filter, conditions())
    }
  }

  /** The subscriptions whose filter matches the topic. */
  matching({ levels, firstLevel }: DecodedMessage): bigint {
    let matched = 0n
    let candidates = this.#used
    for (let at = 0; candidates !== 0n; at++) {
      const column = this.#levels.get(at)!
      const level = levels[at]
      // A wildcard does not match a first level that starts with "$" [MQTT-4.7.2-1].
      const allowsWildcard = !((at === 0 || at === firstLevel) && level?.startsWith('$'))
      const rest = allowsWildcard ? column.get('#') : undefined
      if (rest !== undefined) matched |= candidates & rest
      if (level === undefined) return matched | (candidates & (column.get(end) ?? 0n))
      candidates &= union(column.get(level), allowsWildcard ? column.get('+') : undefined)
    }
    return matched
  }

  /** Whether the message meets all conditions of one of these subscriptions. */
  accepts(subscriptions: bigint, message: DecodedMessage): boolean {
    if (hasZero(subscriptions, this.#counts)) return true
    const unmet = this.#unmet(message)
    return unmet !== undefined && hasZero(subscriptions, unmet)
  }

  /** The filters of the subscriptions that match the topic, and whose conditions the message meets. */
  accepting(message: DecodedMessage): string[] {
    let bits = this.matching(message)
    if (bits === 0n) return []
    for (const digit of this.#unmet(message) ?? this.#counts) bits &= ~digit
    const digits = bits.toString(2)
    return this.#filters.filter((_, position) => digits[digits.length - 1 - position] === '1')
  }

  /** `#counts` without the conditions that the message meets. Undefined: it meets none. */
  #unmet({ properties }: DecodedMessage): bigint[] | undefined {
    let unmet: bigint[] | undefined
    for (const name of (properties.size < this.#names.size ? properties : this.#names).keys()) {
      // Subtracts 1 for each subscription whose condition on this name is met.
      let borrow = met(this.#names.get(name), properties.get(name))
      for (let digit = 0; borrow !== 0n; digit++) {
        unmet ??= [...this.#counts]
        borrow &= unmet[digit]! ^= borrow
      }
    }
    return unmet
  }

  #toggle(bit: bigint, filter: string, conditions: PropertyValues): void {
    this.#used ^= bit
    for (const [at, level] of [...filter.split('/'), end].entries()) toggle(this.#levels, at, level, bit)
    for (const [name, values] of conditions) for (const value of values) toggle(this.#names, name, value, bit)
    for (let digit = 0, count = conditions.size; count > 0; digit++, count >>= 1)
      this.#counts[digit] = (this.#counts[digit] ?? 0n) ^ (count & 1 ? bit : 0n)
  }
}

function toggle<Key>(columns: Map<Key, BitsByText>, key: Key, text: string, bit: bigint): void {
  const column = columns.get(key) ?? new Map<string, bigint>()
  const bits = (column.get(text) ?? 0n) ^ bit
  if (bits === 0n) column.delete(text)
  else column.set(ownText(text), bits)
  if (column.size === 0) columns.delete(key)
  else columns.set(key, column)
}

/** The subscriptions that accept one of the values. */
function met(column: BitsByText | undefined, values: ReadonlySet<string> | undefined): bigint {
  if (column === undefined || values === undefined) return 0n
  let bits = column.get('*') ?? 0n
  for (const value of (values.size < column.size ? values : column).keys())
    if (values.has(value)) bits = union(bits, column.get(value))
  return bits
}

/** `|` allocates its result. */
function union(a = 0n, b = 0n): bigint {
  return a === 0n ? b : b === 0n ? a : a | b
}

/** Whether the count of one of the subscriptions is 0. */
function hasZero(subscriptions: bigint, counts: readonly bigint[]): boolean {
  let positive = 0n
  for (const digit of counts) positive = union(positive, digit)
  return (subscriptions & positive) !== subscriptions
}
