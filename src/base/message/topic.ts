import { copyBytes, copyInto, maxHeapBytes, sameBytes } from './bytes.ts'
import { MqttError, Reason } from './reason.ts'
import { malformed, protocolError } from './reader.ts'
import { hiddenPrefixLength } from './tenant-name.ts'
import { asciiText, findDisallowed, readText } from './text.ts'

/** A checked topic filter without its `$share/group/` prefix. */
export type TopicFilter = string & { readonly brand: 'TopicFilter' }

export type QoS = 0 | 1 | 2

/** The match that the router has cached on a topic. */
export interface CachedRoute {
  readonly version: number
}

/** The durability that the broker has cached on a topic. */
export interface CachedDurability {
  readonly owner: object
}

/** Identifies a topic in a cache of permissions. */
export interface PermissionKey {
  readonly owner: object
}

/** Counts the messages on topics with the same first levels. */
export interface TopicAccount {
  published: number
  copies: number
}

/** The last results of `rewrite` rules for a topic. A token stands for those to whom a result applies. */
class CachedRewrites {
  publisherToken: object | undefined = undefined
  receiverToken: object | undefined = undefined
  /** The topics under which the receiver expects a message. */
  expected: readonly Topic[] = []
  /** `mapped` is the topic's name by this template of a `TopicMapping`. */
  template: string | undefined = undefined
  mapped: Topic | undefined = undefined

  /** @param rewritten where the publisher's messages go */
  constructor(public rewritten: Topic) {}
}

/** A checked topic name. `TopicTable` reuses the objects of frequent names, so results can be cached on them. */
export class Topic {
  route: CachedRoute | undefined = undefined
  durability: CachedDurability | undefined = undefined
  /** Undefined: no message was counted yet. */
  account: TopicAccount | undefined = undefined
  /** Undefined: not computed yet. */
  permissionKey: PermissionKey | undefined = undefined
  /** Permission tokens of the sessions that were last allowed to publish and to receive here; see `Session`. */
  lastPublisherToken: object | undefined = undefined
  lastReceiverToken: object | undefined = undefined
  /** The attributes of devices, if none of their filters matches. */
  withoutAttributes: object | undefined = undefined
  /** The entries of `devices.topics`, if none of them matches. */
  withoutDevice: object | undefined = undefined
  rewrites: CachedRewrites | undefined = undefined
  /** Length of the tenant prefix; 0 when the topic belongs to no tenant. */
  readonly hiddenBytes: number
  /** The name as clients send and receive it, without the tenant prefix. */
  readonly wire: Uint8Array
  /** `readText` accepts the non-characters above U+FFFF, on which some clients disconnect. */
  readonly hasDisallowedText: boolean
  #name: string | undefined

  /** @param name undefined: `bytes` are ASCII and have no tenant prefix */
  constructor(
    name: string | undefined,
    /** The name in UTF-8. */
    readonly bytes: Uint8Array,
  ) {
    this.#name = name
    this.hiddenBytes = name === undefined ? 0 : hiddenPrefixLength(name)
    this.hasDisallowedText = name !== undefined && findDisallowed(bytes, 0, bytes.length) >= 0
    this.wire = this.hiddenBytes === 0 ? bytes : withoutPrefix(bytes, this.hiddenBytes)
  }

  /** It is decoded on first use, because routing and sending need only the bytes. */
  get name(): string {
    return (this.#name ??= asciiText(this.bytes, 0, this.bytes.length))
  }

  /** Takes an equal text that is in memory anyway, so that those who keep `name` keep no second copy. */
  shareName(name: string): void {
    this.#name = name
  }

  rewriteCache(): CachedRewrites {
    return (this.rewrites ??= new CachedRewrites(this))
  }

  /** The name without the tenant prefix, for rules, hooks and messages. */
  get shown(): string {
    return this.name.slice(this.hiddenBytes)
  }

  /** `$tenant/NAME/`; empty when the topic belongs to no tenant. */
  get tenantPrefix(): string {
    return this.name.slice(0, this.hiddenBytes)
  }
}

/** A view would move a short name out of V8's heap, which takes longer than a copy. */
function withoutPrefix(bytes: Uint8Array, length: number): Uint8Array {
  return bytes.length <= maxHeapBytes ? copyBytes(bytes, length, bytes.length) : bytes.subarray(length)
}

export interface ParsedFilter {
  readonly filter: TopicFilter
  /** The group of `$share/group/filter`. */
  readonly group?: string
}

/** Maximum number of levels in a topic or filter. More would cost memory, and no device needs them. */
export const maxLevels = 100

/** Maximum length of a topic or filter in bytes [MQTT-4.7.3-3]. */
export const maxTopicBytes = 65_535

/**
 * Checks a topic filter and splits off the group of a shared subscription.
 * @throws MqttError 0x81 for a violation of section 4.7, 0x82 for one of section 4.8.2 of MQTT 5.0, 0x8F for too many
 * levels
 */
export function parseFilter(text: string): ParsedFilter {
  if (!isShared(text)) return { filter: checkFilter(text) }
  const groupEnd = text.indexOf('/', 7)
  const group = text.slice(7, groupEnd < 0 ? undefined : groupEnd)
  if (groupEnd < 0 || groupEnd === text.length - 1 || group === '' || group.includes('+') || group.includes('#'))
    throw protocolError('MQTT-4.8.2-2', `"${text}" is not $share/<group>/<filter>`)
  return { filter: checkFilter(text.slice(groupEnd + 1)), group }
}

function isShared(text: string): boolean {
  return text.charCodeAt(0) === dollar && (text.startsWith('$share/') || text === '$share')
}

/**
 * Checks a topic name.
 * @throws MqttError 0x90
 */
export function parseTopicName(text: string): string {
  const error = topicFault(text)
  if (error)
    throw new MqttError(Reason.topicNameInvalid, error[0], error[1], { topic: text.slice(hiddenPrefixLength(text)) })
  return text
}

function topicFault(text: string): [clause: string, what: string] | undefined {
  if (text === '') return ['MQTT-4.7.3-1', 'a topic name must be at least one character long']
  if (text.includes('+') || text.includes('#'))
    return ['MQTT-3.3.2-2', `topic name "${text.slice(hiddenPrefixLength(text))}" contains a wildcard`]
  if (text.includes('\0')) return ['MQTT-4.7.3-2', 'a topic name must not contain U+0000']
  if (levelsOf(text) > maxLevels) return ['MQTT-4.7.3', `a topic name may have at most ${maxLevels} levels`]
  return undefined
}

function checkFilter(text: string): TopicFilter {
  if (text === '') throw malformed('MQTT-4.7.3-1', 'a topic filter must be at least one character long')
  let levels = 1
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code > slash) continue
    if (code === slash) levels++
    else if (code === 0) throw malformed('MQTT-4.7.3-2', 'a topic filter must not contain U+0000')
    else if (code === plus || code === hash) checkWildcard(text, at)
  }
  if (levels > maxLevels)
    throw new MqttError(Reason.topicFilterInvalid, 'MQTT-4.7.3', `a topic filter may have at most ${maxLevels} levels`)
  return text as TopicFilter
}

function checkWildcard(text: string, at: number): void {
  const alone = (at === 0 || text[at - 1] === '/') && (at === text.length - 1 || text[at + 1] === '/')
  if (text[at] === '+') {
    if (!alone) throw malformed('MQTT-4.7.1-2', `"+" must fill a whole level in "${text}"`)
  } else if (!alone || at < text.length - 1)
    throw malformed('MQTT-4.7.1-1', `"#" must be the whole last level in "${text}"`)
}

// In ASCII, the wildcards and "$" come before the slash, and letters and digits behind it.
const hash = 0x23
const dollar = 0x24
const plus = 0x2b
const slash = 0x2f

/** Whether a checked filter matches a checked name (MQTT 5.0, 4.7), without allocation. */
export function topicMatches(filter: string, name: string): boolean {
  if (name.charCodeAt(0) === dollar && !namesDollarLevels(filter, name)) return false
  // At the start of each round, `f` and `n` are at the start of a level.
  for (let f = 0, n = 0; ; f++, n++) {
    const char = filter.charCodeAt(f)
    if (char === hash) return true
    if (char === plus) {
      f++
      while (n < name.length && name.charCodeAt(n) !== slash) n++
    } else
      for (let c = char; f < filter.length && c !== slash && c === name.charCodeAt(n); c = filter.charCodeAt(f)) {
        f++
        n++
      }
    // "a/#" matches "a" too.
    if (n === name.length) return f === filter.length || (f + 2 === filter.length && filter.endsWith('/#'))
    if (filter.charCodeAt(f) !== slash || name.charCodeAt(n) !== slash) return false
  }
}

/** No wildcard matches the start of a topic that starts with "$" [MQTT-4.7.2-1], also behind the prefix of a tenant. */
function namesDollarLevels(filter: string, name: string): boolean {
  if (filter.charCodeAt(0) !== dollar) return false
  const start = hiddenPrefixLength(name)
  if (start === 0 || name.charCodeAt(start) !== dollar) return true
  const secondSlash = filter.indexOf('/', filter.indexOf('/') + 1)
  return secondSlash > 0 && filter.charCodeAt(secondSlash + 1) === dollar
}

export function levelsOf(text: string): number {
  let levels = 1
  for (let at = text.indexOf('/'); at >= 0; at = text.indexOf('/', at + 1)) levels++
  return levels
}

const generationTopics = 32_768
/** So many names are added when they are first seen. */
const unconditionalTopics = 4096
/** With more slots, names that are too rare to stay in the table would be added too. */
const recentSlots = 8192
/** Memory of a topic with its cached match, in addition to its name. */
const topicBytes = 512
/** A generation is also full when its names have this many bytes: one name may have 65,535. */
const generationBytes = 8 * 1024 * 1024

/**
 * Finds the `Topic` object of a name by its bytes, so that a repeated topic needs no string and no check.
 *
 *   young ── full ──▶ old ── young is full again ──▶ dropped
 *
 * A topic that is found in `old` is added to `young` again. So topics in use are kept, and memory is limited without a
 * list in order of use.
 *
 * Once the table has `unconditionalTopics`, it adds only names that repeat. The objects of the others are freed with
 * their message, which costs a tenth of keeping them until their generation is dropped.
 */
export class TopicTable {
  readonly #seed: number
  #limit: number
  #young: Generation
  #youngBytes = 0
  #limitBytes = generationBytes
  #old: Generation
  /** For names that were not added: the upper half of the hash, in the slot that the lower half chooses. */
  readonly #recent = new Uint16Array(recentSlots)
  /** State of a linear congruential generator. */
  #random: number
  /** Buffer for a tenant prefix followed by the client's topic. */
  #prefixedName = new Uint8Array(256)

  /**
   * @param seed secret, so that clients cannot choose topics whose hashes collide
   * @param limit topics in a generation; up to twice as many are kept
   */
  constructor(seed = 0x811c9dc5, limit = generationTopics) {
    this.#seed = this.#random = seed | 0
    this.#limit = limit
    this.#young = new Generation(1024)
    this.#old = new Generation(16)
  }

  /** Clients choose the names, so the table keeps at most an eighth of the memory that the process may use. */
  fitInto(memoryBytes: number): void {
    this.#limit = Math.min(generationTopics, Math.floor(memoryBytes / 16 / topicBytes))
    // Each name is also a string of up to twice its size.
    this.#limitBytes = Math.min(generationBytes, Math.floor(memoryBytes / 128))
  }

  /** Frees the memory of all names. Those in use are added again. */
  clear(): void {
    this.#young = new Generation(1024)
    this.#old = new Generation(16)
    this.#youngBytes = 0
  }

  /**
   * The topic whose name is `bytes[start, end)`.
   * @throws MqttError 0x81 for invalid UTF-8, 0x90 for an invalid name
   */
  at(bytes: Uint8Array, start: number, end: number): Topic {
    let hash = this.#seed
    for (let i = start; i < end; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193)
    hash = hash ^ (hash >>> 15) || 1
    return this.#young.find(hash, bytes, start, end) ?? this.#add(hash, bytes, start, end)
  }

  #add(hash: number, bytes: Uint8Array, start: number, end: number): Topic {
    if (end - start > maxTopicBytes) return this.at(bytes, start, topicEndWithinLimit(bytes, start, end))
    let topic = this.#old.find(hash, bytes, start, end)
    if (topic === undefined) {
      const name = isPlainName(bytes, start, end) ? undefined : parseTopicName(readText(bytes, start, end))
      topic = new Topic(name, copyBytes(bytes, start, end))
      const hasMany = this.#old.size > 0 || this.#young.size >= unconditionalTopics
      if (hasMany && !this.#repeats(hash)) return topic
    }
    if (this.#young.size >= this.#limit || this.#youngBytes >= this.#limitBytes) {
      this.#youngBytes = 0
      this.#old = this.#young
      this.#young = new Generation(1024)
    }
    this.#young.add(hash, topic)
    this.#youngBytes += end - start
    return topic
  }

  /** Whether a name with this hash was seen recently. A frequent name gets true after three calls on average. */
  #repeats(hash: number): boolean {
    const slot = hash & (recentSlots - 1)
    if (this.#recent[slot] === hash >>> 16) return true
    // Only a random half is stored, or two names with the same slot could always replace each other.
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) | 0
    if (this.#random < 0) this.#recent[slot] = hash >>> 16
    return false
  }

  /**
   * The topic whose name is a tenant prefix followed by `bytes[start, end)`.
   * @throws MqttError as `at`, and 0x90 when the name is too long with the prefix
   */
  atPrefix(tenantPrefix: Uint8Array, bytes: Uint8Array, start: number, end: number): Topic {
    // An empty name must be refused, but with a prefix it would look valid.
    if (start === end) return this.at(bytes, start, end)
    const length = tenantPrefix.length + end - start
    if (length > maxTopicBytes)
      throw new MqttError(
        Reason.topicNameInvalid,
        'MQTT-4.7.3-3',
        'the topic name is too long once the tenant prefix is added',
      )
    if (length > this.#prefixedName.length) this.#prefixedName = new Uint8Array(maxTopicBytes)
    this.#prefixedName.set(tenantPrefix)
    copyInto(this.#prefixedName, tenantPrefix.length, bytes, start, end)
    return this.at(this.#prefixedName, 0, length)
  }

  /** @throws MqttError as `at`, and 0x90 when the name is too long */
  named(name: string): Topic {
    const bytes = Buffer.from(name, 'utf8')
    if (bytes.length > maxTopicBytes)
      throw new MqttError(
        Reason.topicNameInvalid,
        'MQTT-4.7.3-3',
        `a topic name may have at most ${maxTopicBytes} bytes`,
      )
    return this.at(bytes, 0, bytes.length)
  }
}

/** Stores of format 6 can have names above the limit, which no packet can carry. They are cut between two characters. */
export function topicEndWithinLimit(bytes: Uint8Array, start: number, end: number): number {
  let at = Math.min(end, start + maxTopicBytes)
  while (at < end && at > start && (bytes[at]! & 0xc0) === 0x80) at--
  return at
}

/** Whether it is a valid name of printable ASCII characters that does not begin with "$", as most are. */
function isPlainName(bytes: Uint8Array, start: number, end: number): boolean {
  let levels = 1
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!
    if (byte === slash) levels++
    else if (byte < 0x20 || byte >= 0x7f || byte === plus || byte === hash) return false
  }
  return end > start && levels <= maxLevels && bytes[start] !== dollar
}

/** A hash table with open addressing and linear probing. It grows when three quarters are in use. */
class Generation {
  size = 0
  /** 0: the slot is empty. So the search for an unknown name reads only this array. */
  #hashes: Int32Array
  #topics: (Topic | undefined)[]

  constructor(capacity: number) {
    this.#hashes = new Int32Array(capacity)
    this.#topics = new Array<Topic | undefined>(capacity).fill(undefined)
  }

  find(hash: number, bytes: Uint8Array, start: number, end: number): Topic | undefined {
    const mask = this.#topics.length - 1
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const stored = this.#hashes[slot]
      if (stored === 0) return undefined
      if (stored !== hash) continue
      const topic = this.#topics[slot]
      if (topic !== undefined && sameBytes(topic.bytes, bytes, start, end)) return topic
    }
  }

  add(hash: number, topic: Topic): void {
    if (this.size * 4 >= this.#topics.length * 3) this.#grow()
    const mask = this.#topics.length - 1
    let slot = hash & mask
    while (this.#hashes[slot] !== 0) slot = (slot + 1) & mask
    this.#hashes[slot] = hash
    this.#topics[slot] = topic
    this.size++
  }

  #grow(): void {
    const hashes = this.#hashes
    const topics = this.#topics
    this.#hashes = new Int32Array(topics.length * 2)
    this.#topics = new Array<Topic | undefined>(topics.length * 2).fill(undefined)
    this.size = 0
    for (let slot = 0; slot < topics.length; slot++) {
      const topic = topics[slot]
      if (topic) this.add(hashes[slot]!, topic)
    }
  }
}
