import { bucketCount, bucketOf, bucketOfHash } from './bucket-map.ts'
import { fnvSeed, fnvStep } from './hash.ts'
import { overrunBytes, TextPacker } from './text-packer.ts'
import { copyInto, writeVarint } from '../message/bytes.ts'

// A shard has the entries of 16 adjacent buckets in one buffer, in the order of their writes:
//
//   heads[label >> shift] ─▶ entry ─▶ entry
//   entry    next u32 · label u16 · length of the key varint · length of the value varint · key in UTF-8 · packed value
//   label    4 bits: the bucket within the shard · 12 bits: a hash of the key

const bucketsPerShard = 16
const labelBits = 16
const hashBits = 12
const labelAt = 4
const lengthsAt = 6
/** Values of `next`. */
const none = -1
const removed = -2
/** The average length of a chain stays below this. */
const maxChainLength = 3
/** A shard is compacted when it is full, and then gets this much free room. */
const sparePart = 1 / 8
/** While a map is loaded, `sparePart` would copy each entry nine times. */
const loadingSparePart = 1

/** The key that was last given to `encodeKey` or `copyKey`. */
let keyBuffer = Buffer.alloc(1024)
let keyLength = 0

/**
 * As `BucketMap`, for millions of texts that resemble each other. It compresses them, and keeps them outside V8's heap. Half a
 * surrogate pair becomes U+FFFD, as it does in the store.
 */
export class PackedMap {
  /** Sparse. */
  readonly #shards: (Shard | undefined)[] = []
  readonly #packer = new TextPacker()
  readonly #secret: number
  #size = 0
  #entryBytes = 0
  #sparePart = sparePart
  /** A change reads its entry several times. */
  #lastKey: string | undefined = undefined
  #lastValue: string | undefined = undefined
  // The results of `#find`.
  #shardNumber = 0
  #label = 0

  /** @param secret keeps clients from choosing keys of one chain. No result or order depends on it */
  constructor(secret: number) {
    this.#secret = secret
  }

  get size(): number {
    return this.#size
  }

  /** The memory of the entries, with their average part of the free room and of the chains. */
  get bytes(): number {
    return Math.ceil(this.#entryBytes * (1 + sparePart / 2)) + 2 * this.#size
  }

  /** The memory that the shards really have. */
  get allocatedBytes(): number {
    return this.#shards.reduce((sum, shard) => sum + (shard?.allocatedBytes ?? 0), 0)
  }

  get(key: string): string | undefined {
    if (key === this.#lastKey) return this.#lastValue
    const at = this.#find(key)
    this.#lastKey = key
    return (this.#lastValue = at === none ? undefined : this.#shards[this.#shardNumber]!.valueAt(at, this.#packer))
  }

  has(key: string): boolean {
    return this.#find(key) !== none
  }

  set(key: string, value: string): void {
    this.#put(this.#find(key), this.#packer.pack(value))
  }

  /** As `set`, for a key and a value that are ranges of UTF-8 in `bytes`. Call `endLoad` after the last one. */
  load(bytes: Buffer, keyFrom: number, keyTo: number, valueFrom: number, valueTo: number): void {
    this.#sparePart = loadingSparePart
    this.#put(this.#findIn(copyKey(bytes, keyFrom, keyTo)), this.#packer.packBytes(bytes, valueFrom, valueTo))
  }

  /** Frees the room that `load` has reserved. */
  endLoad(): void {
    if (this.#sparePart === sparePart) return
    this.#sparePart = sparePart
    for (const shard of this.#shards) shard?.compact(0, sparePart / 2)
  }

  delete(key: string): boolean {
    const at = this.#find(key)
    if (at === none) return false
    const shard = this.#shards[this.#shardNumber]!
    this.#entryBytes -= shard.remove(at)
    if (this.#sparePart === sparePart) shard.shrink()
    this.#size--
    this.#lastKey = undefined
    return true
  }

  bucket(number: number): Iterable<[string, string]> {
    return { [Symbol.iterator]: () => this.#entriesOf([number]) }
  }

  /** The buckets in [from, to) that have keys. */
  buckets(from: number, to: number): Iterable<[string, string]>[] {
    return this.#usedBuckets(from, to).map((number) => this.bucket(number))
  }

  /** Ends even if keys are added all the time. A key may have been deleted when it is yielded. */
  *keys(): Generator<string, void, void> {
    for (const number of this.#usedBuckets(0, bucketCount)) {
      const shard = this.#shards[Math.floor(number / bucketsPerShard)]!
      yield* shard.placesOf(number % bucketsPerShard).map((at) => shard.keyAt(at))
    }
  }

  entries(): Generator<[string, string], void, void> {
    return this.#entriesOf(this.#usedBuckets(0, bucketCount))
  }

  /** Yields the keys that a bucket has when it is reached, unless they are deleted meanwhile, with their present values. */
  *#entriesOf(buckets: readonly number[]): Generator<[string, string], void, void> {
    for (const number of buckets) {
      const shard = this.#shards[Math.floor(number / bucketsPerShard)]
      if (shard === undefined) continue
      const { version } = shard
      const places = shard.placesOf(number % bucketsPerShard)
      const keys = places.map((at) => shard.keyAt(at))
      for (let index = 0; index < keys.length; index++) {
        const key = keys[index]!
        const value = shard.version === version ? shard.valueAt(places[index]!, this.#packer) : this.get(key)
        if (value !== undefined) yield [key, value]
      }
    }
  }

  #usedBuckets(from: number, to: number): number[] {
    const numbers: number[] = []
    for (let number = from; number < to && this.#size > 0; number++)
      if (this.#shards[Math.floor(number / bucketsPerShard)]?.hasBucket(number % bucketsPerShard)) numbers.push(number)
    return numbers
  }

  /** Stores the last result of the packer. @param at the result of the last search */
  #put(at: number, valueLength: number): void {
    const shard = (this.#shards[this.#shardNumber] ??= new Shard())
    const { liveBytes } = shard
    if (at === none) this.#size++
    else shard.remove(at)
    shard.add(this.#label, this.#packer.packed, valueLength, this.#sparePart)
    this.#entryBytes += shard.liveBytes - liveBytes
    this.#lastKey = undefined
  }

  /** @returns the place of the entry in its shard, or `none` */
  #find(key: string): number {
    return this.#findIn(bucketOf(encodeKey(key)))
  }

  /** As `#find`, for the key in `keyBuffer`. */
  #findIn(bucket: number): number {
    let hash = this.#secret
    for (let at = 0; at < keyLength; at++) {
      hash = Math.imul(hash ^ keyBuffer[at]!, 0x9e3779b1)
      hash ^= hash >>> 15
    }
    this.#shardNumber = Math.floor(bucket / bucketsPerShard)
    this.#label = ((bucket % bucketsPerShard) << hashBits) | (Math.imul(hash, 0x85ebca6b) >>> (32 - hashBits))
    return this.#shards[this.#shardNumber]?.find(this.#label) ?? none
  }
}

/** Fills `keyBuffer`. @returns the key as the map keeps it */
function encodeKey(key: string): string {
  if (keyBuffer.length < 3 * key.length) keyBuffer = Buffer.alloc(3 * key.length)
  let codes = 0
  for (let at = 0; at < key.length; at++) codes |= keyBuffer[at] = key.charCodeAt(at)
  keyLength = codes < 0x80 ? key.length : keyBuffer.write(key)
  return codes < 0x80 ? key : keyBuffer.toString('utf8', 0, keyLength)
}

/** Fills `keyBuffer`. @returns the bucket of the key */
function copyKey(bytes: Buffer, from: number, to: number): number {
  keyLength = to - from
  if (keyBuffer.length < keyLength) keyBuffer = Buffer.alloc(keyLength)
  let codes = 0
  let hash = fnvSeed
  for (let at = 0; at < keyLength; at++) {
    const code = (keyBuffer[at] = bytes[from + at]!)
    codes |= code
    hash = fnvStep(hash, code)
  }
  return codes < 0x80 ? bucketOfHash(hash) : bucketOf(encodeKey(bytes.toString('utf8', from, to)))
}

const noBytes = Buffer.alloc(0)
const noView = new DataView(noBytes.buffer, 0, 0)

class Shard {
  /** Changes with each write. */
  version = 0
  liveBytes = 0
  #bytes = noBytes
  #view = noView
  #end = 0
  #count = 0
  #heads = new Int32Array(bucketsPerShard).fill(none)
  #shift = hashBits
  // The results of `#open`.
  #keyFrom = 0
  #valueFrom = 0

  get allocatedBytes(): number {
    return this.#bytes.length + this.#heads.byteLength
  }

  /** Looks for the key in `keyBuffer`. */
  find(label: number): number {
    const bytes = this.#bytes
    for (let at = this.#heads[label >> this.#shift]!; at !== none; at = this.#next(at)) {
      if (this.#labelAt(at) !== label) continue
      this.#open(at)
      const from = this.#keyFrom
      if (this.#valueFrom - from !== keyLength) continue
      let same = 0
      while (same < keyLength && bytes[from + same] === keyBuffer[same]) same++
      if (same === keyLength) return at
    }
    return none
  }

  keyAt(at: number): string {
    this.#open(at)
    return this.#bytes.toString(undefined, this.#keyFrom, this.#valueFrom)
  }

  valueAt(at: number, packer: TextPacker): string {
    const end = this.#open(at)
    return packer.unpack(this.#view, this.#valueFrom, end)
  }

  hasBucket(bucket: number): boolean {
    const chains = this.#heads.length / bucketsPerShard
    for (let chain = bucket * chains; chain < (bucket + 1) * chains; chain++)
      if (this.#heads[chain] !== none) return true
    return false
  }

  /** In the order of the writes, because that of the chains depends on the secret. */
  placesOf(bucket: number): number[] {
    const chains = this.#heads.length / bucketsPerShard
    const places: number[] = []
    for (let chain = bucket * chains; chain < (bucket + 1) * chains; chain++)
      for (let at = this.#heads[chain]!; at !== none; at = this.#next(at)) places.push(at)
    return sorted(places)
  }

  /** Adds the key in `keyBuffer`, which must be missing. */
  add(label: number, value: Uint8Array, valueLength: number, spare: number): void {
    const size = lengthsAt + varintBytes(keyLength) + varintBytes(valueLength) + keyLength + valueLength
    if (this.#end + size + overrunBytes > this.#bytes.length) this.compact(size, spare)
    const bytes = this.#bytes
    const start = this.#end
    this.#view.setUint16(start + labelAt, label, true)
    const keyAt = writeVarint(bytes, writeVarint(bytes, start + lengthsAt, keyLength), valueLength)
    copyInto(bytes, keyAt, keyBuffer, 0, keyLength)
    copyInto(bytes, keyAt + keyLength, value, 0, valueLength)
    this.#link(start)
    this.#end = start + size
    this.liveBytes += size
    this.#count++
    this.version++
  }

  /** @returns the size of the entry */
  remove(at: number): number {
    const chain = this.#labelAt(at) >> this.#shift
    let before = this.#heads[chain]!
    if (before === at) this.#heads[chain] = this.#next(at)
    else {
      while (this.#next(before) !== at) before = this.#next(before)
      this.#setNext(before, this.#next(at))
    }
    this.#setNext(at, removed)
    const size = this.#open(at) - at
    this.liveBytes -= size
    this.#count--
    this.version++
    return size
  }

  /** Frees memory after deletions, which no write may follow. */
  shrink(): void {
    if ((this.liveBytes + overrunBytes) * (1 + 2 * sparePart) < this.#bytes.length) this.compact(0, sparePart)
  }

  /** Drops the removed entries, and fits the buffer and the number of chains to the others. @param spare as `sparePart` */
  compact(addedBytes: number, spare: number): void {
    const old = this.#bytes
    const needed = this.liveBytes + addedBytes + overrunBytes
    // Entries that only change need no new buffer.
    const fits = old.length >= needed * (1 + spare / 2) && old.length <= needed * (1 + 1.5 * spare)
    const bytes = fits ? old : Buffer.allocUnsafeSlow(Math.ceil(needed * (1 + spare)))
    const hasGaps = this.#end > this.liveBytes
    if (hasGaps) this.#copyLive(bytes)
    else if (!fits) old.copy(bytes, 0, 0, this.#end)
    this.#bytes = bytes
    if (!fits) this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    this.#end = this.liveBytes
    this.version++
    let shift = hashBits
    // A load searches a whole chain for each new key, and misses the CPU's cache at each entry.
    const entries = spare === loadingSparePart ? 2 * maxChainLength * this.#count : this.#count
    while (shift > 0 && maxChainLength << (labelBits - shift) < entries) shift--
    if (!hasGaps && shift === this.#shift) return
    if (shift !== this.#shift) this.#heads = new Int32Array(1 << (labelBits - shift))
    this.#shift = shift
    this.#heads.fill(none)
    for (let at = 0; at < this.#end; at = this.#open(at)) this.#link(at)
  }

  #copyLive(target: Buffer): void {
    const bytes = this.#bytes
    let to = 0
    for (let from = 0; from < this.#end;) {
      let at = from
      while (at < this.#end && this.#next(at) !== removed) at = this.#open(at)
      const following = at < this.#end ? this.#open(at) : at
      if (target === bytes) bytes.copyWithin(to, from, at)
      else bytes.copy(target, to, from, at)
      to += at - from
      from = following
    }
  }

  #link(at: number): void {
    const chain = this.#labelAt(at) >> this.#shift
    this.#setNext(at, this.#heads[chain]!)
    this.#heads[chain] = at
  }

  /** Finds the key and the value of an entry. @returns its end */
  #open(at: number): number {
    const bytes = this.#bytes
    const ofKey = readVarint(bytes, at + lengthsAt)
    at += lengthsAt + varintBytes(ofKey)
    const ofValue = readVarint(bytes, at)
    this.#keyFrom = at + varintBytes(ofValue)
    this.#valueFrom = this.#keyFrom + ofKey
    return this.#valueFrom + ofValue
  }

  #labelAt(at: number): number {
    return this.#view.getUint16(at + labelAt, true)
  }

  #next(at: number): number {
    return this.#view.getInt32(at, true)
  }

  #setNext(at: number, next: number): void {
    this.#view.setInt32(at, next, true)
  }
}

/** Sorts in place. For few numbers, insertion is much faster than `sort`. */
function sorted(numbers: number[]): number[] {
  if (numbers.length > 64) {
    const typed = new Int32Array(numbers).sort()
    for (let at = 0; at < typed.length; at++) numbers[at] = typed[at]!
    return numbers
  }
  for (let at = 1; at < numbers.length; at++) {
    const number = numbers[at]!
    let to = at
    for (; to > 0 && numbers[to - 1]! > number; to--) numbers[to] = numbers[to - 1]!
    numbers[to] = number
  }
  return numbers
}

function varintBytes(value: number): number {
  let bytes = 1
  for (; value >= 0x80; value >>= 7) bytes++
  return bytes
}

function readVarint(bytes: Uint8Array, at: number): number {
  let value = 0
  for (let shift = 0; ; shift += 7) {
    const byte = bytes[at++]!
    value |= (byte & 0x7f) << shift
    if (byte < 0x80) return value
  }
}
