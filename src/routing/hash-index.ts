/** Slots of a segment. It only has more when all its entries share the lowest `maxDepth` bits of their hash. The first may have fewer. */
const initialSlots = 1024
/** The directory uses this many low bits of a hash at most. The higher bits choose the slot. */
const maxDepth = 16
/** A segment begins with its depth and its number of entries. Then each slot has a hash and an id; id 0: empty. */
const header = 2
const depthField = 0
const countField = 1
/** A copy of the segment that is being split. */
const splitting = new Int32Array(header + initialSlots * 2)

/**
 * Maps hashes to record ids. Several records may have the same hash, so the caller compares: `for (let id =
 * index.first(hash); id !== 0; id = index.next()) if (…) return id`
 *
 *   directory, by the lowest 2 bits      segments (id beside hash, 8 KiB)
 *     00 ───────────────────────────▶ A   depth 2: hashes that end in 00
 *     10 ───────────────────────────▶ C   depth 2: hashes that end in 10
 *     01, 11 ───────────────────────▶ B   depth 1: hashes that end in 1
 *
 *   When C is full, its entries are split between 010 and 110, and the directory doubles.
 *
 * This is extendible hashing (R. Fagin et al., ACM TODS 4(3), 1979), with linear probing within a segment. One call
 * moves the entries of one segment at most, and the directory has 65,536 places at most. So an insert is never slow,
 * unlike in a table that is rehashed as a whole. Most lookups read one cache line.
 */
export class HashIndex {
  /** Invariant: its length is 2^depth, and a segment of depth d stands at 2^(depth - d) places. */
  #directory: Int32Array[]
  #depth = 0
  /** Segments whose depth is that of the directory. When there are none, the directory is halved. */
  #atDepth = 1
  size = 0
  #segmentBytes: number
  // Position of the last result of `first` and `next`.
  #slots: Int32Array
  #at = 0
  #hash = 0

  /** @param firstSlots a power of two from 8 to `initialSlots` */
  constructor(firstSlots = initialSlots) {
    this.#slots = segmentOf(firstSlots, 0)
    this.#directory = [this.#slots]
    this.#segmentBytes = this.#slots.byteLength
  }

  get bytes(): number {
    return this.#directory.length * 8 + this.#segmentBytes
  }

  /** An id that was inserted with this hash; 0 when there is none. */
  first(hash: number): number {
    const slots = this.#segment(hash)
    const end = slots.length
    for (let at = slotOf(slots, hash); slots[at + 1] !== 0; at = at + 2 === end ? header : at + 2) {
      if (slots[at] !== hash) continue
      this.#slots = slots
      this.#at = at
      this.#hash = hash
      return slots[at + 1]!
    }
    return 0
  }

  /** The next id with the same hash; 0 when there is none. */
  next(): number {
    const slots = this.#slots
    const end = slots.length
    let at = this.#at
    do at = at + 2 === end ? header : at + 2
    while (slots[at + 1] !== 0 && slots[at] !== this.#hash)
    this.#at = at
    return slots[at + 1]!
  }

  /** The ids of all hashes whose lowest `bits` bits are `suffix`. */
  idsEndingIn(suffix: number, bits: number): number[] {
    const ids: number[] = []
    const step = 1 << bits
    const places = this.#directory.length
    for (let place = suffix & (places - 1); place < places; place += step) {
      const slots = this.#directory[place]!
      // The segment also stands at an earlier place.
      if (place >= Math.max(step, 1 << slots[depthField]!)) continue
      for (let at = header; at < slots.length; at += 2)
        if (slots[at + 1] !== 0 && (slots[at]! & (step - 1)) === suffix) ids.push(slots[at + 1]!)
    }
    return ids
  }

  /** @param id not 0 */
  insert(hash: number, id: number): void {
    let slots = this.#segment(hash)
    for (; isFull(slots); slots = this.#segment(hash)) this.#split(slots, hash)
    insertInto(slots, hash, id)
    this.size++
  }

  /** Removes an entry, which must exist. Entries with other hashes may have the same id. */
  remove(hash: number, id: number): void {
    const slots = this.#segment(hash)
    let at = slotOf(slots, hash)
    while (slots[at + 1] !== id || slots[at] !== hash) at = at + 2 === slots.length ? header : at + 2
    removeAt(slots, at)
    this.size--
    if (slots[countField]! * 8 < slotsOf(slots)) this.#shrink(slots, hash)
  }

  #segment(hash: number): Int32Array {
    return this.#directory[hash & (this.#directory.length - 1)]!
  }

  /** Splits a full segment in two. Replaces it by a larger one if it is small, or at `maxDepth`. */
  #split(slots: Int32Array, hash: number): void {
    const depth = slots[depthField]!
    if (depth === maxDepth || slotsOf(slots) < initialSlots) return this.#resize(slots, hash, 2)
    if (depth === this.#depth) {
      this.#directory = this.#directory.concat(this.#directory)
      this.#depth++
      this.#atDepth = 0
    }
    const bit = 1 << depth
    const upper = segmentOf(initialSlots, depth + 1)
    this.#segmentBytes += upper.byteLength
    // Inserting all entries again is faster than closing the gap of each one that moves.
    splitting.set(slots)
    slots.fill(0)
    slots[depthField] = depth + 1
    for (let at = header; at < splitting.length; at += 2)
      if (splitting[at + 1] !== 0)
        insertInto((splitting[at]! & bit) === 0 ? slots : upper, splitting[at]!, splitting[at + 1]!)
    this.#replace(hash | bit, depth + 1, upper)
    if (depth + 1 === this.#depth) this.#atDepth += 2
  }

  /** Merges a nearly empty segment with its sibling, or makes a large segment smaller. */
  #shrink(slots: Int32Array, hash: number): void {
    const depth = slots[depthField]!
    if (slotsOf(slots) > initialSlots) return this.#resize(slots, hash, 1 / 2)
    if (depth === 0) return
    const other = this.#segment(hash ^ (1 << (depth - 1)))
    if (other[depthField] !== depth || other[countField]! * 8 >= initialSlots) return
    slots[depthField] = depth - 1
    this.#segmentBytes -= other.byteLength
    this.#replace(hash, depth - 1, copyInto(other, slots))
    if (depth < this.#depth) return
    this.#atDepth -= 2
    while (this.#atDepth === 0 && this.#depth > 0) this.#halveDirectory()
  }

  #resize(slots: Int32Array, hash: number, factor: number): void {
    const depth = slots[depthField]!
    const resized = copyInto(slots, segmentOf(slotsOf(slots) * factor, depth))
    this.#segmentBytes += resized.byteLength - slots.byteLength
    this.#replace(hash, depth, resized)
  }

  #halveDirectory(): void {
    this.#depth--
    this.#directory = this.#directory.slice(0, 1 << this.#depth)
    for (const slots of this.#directory) if (slots[depthField] === this.#depth) this.#atDepth++
  }

  /** Sets all directory places whose lowest `depth` bits are those of the hash. */
  #replace(hash: number, depth: number, slots: Int32Array): void {
    const step = 1 << depth
    for (let at = hash & (step - 1); at < this.#directory.length; at += step) this.#directory[at] = slots
  }
}

function segmentOf(slots: number, depth: number): Int32Array {
  const segment = new Int32Array(header + slots * 2)
  segment[depthField] = depth
  return segment
}

function slotsOf(segment: Int32Array): number {
  return (segment.length - header) >>> 1
}

/** Full means three quarters: linear probing becomes slow beyond that. */
function isFull(segment: Int32Array): boolean {
  return segment[countField]! * 8 >= (segment.length - header) * 3
}

/** The slot where the search for a hash begins. */
function slotOf(segment: Int32Array, hash: number): number {
  return header + (((hash >>> maxDepth) & (slotsOf(segment) - 1)) << 1)
}

function insertInto(segment: Int32Array, hash: number, id: number): void {
  let at = slotOf(segment, hash)
  while (segment[at + 1] !== 0) at = at + 2 === segment.length ? header : at + 2
  segment[at] = hash
  segment[at + 1] = id
  segment[countField]!++
}

/** Empties a slot and moves later entries up, so that each stays reachable from the slot where its search begins. */
function removeAt(segment: Int32Array, hole: number): void {
  const end = segment.length
  const length = end - header
  for (let at = hole + 2 === end ? header : hole + 2; segment[at + 1] !== 0; at = at + 2 === end ? header : at + 2) {
    const fromHome = (at - slotOf(segment, segment[at]!) + length) % length
    if (fromHome < (at - hole + length) % length) continue
    segment[hole] = segment[at]!
    segment[hole + 1] = segment[at + 1]!
    hole = at
  }
  segment[hole + 1] = 0
  segment[countField]!--
}

function copyInto(from: Int32Array, to: Int32Array): Int32Array {
  for (let at = header; at < from.length; at += 2) if (from[at + 1] !== 0) insertInto(to, from[at]!, from[at + 1]!)
  return to
}

/** Hashes two numbers with a secret. The last steps are those of MurmurHash3 (Austin Appleby, public domain). */
export function pairHash(secret: number, a: number, b: number): number {
  let hash = Math.imul(a ^ secret, 0x9e3779b1)
  hash = Math.imul(hash ^ (hash >>> 15) ^ b, 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return hash ^ (hash >>> 16)
}
