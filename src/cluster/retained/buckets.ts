import type { Stamp } from '../../base/message/stamp.ts'
import type { RetainedEntry, RetainedWatcher } from '../../retain/retained.ts'
import { Tombstone } from '../../retain/tombstones.ts'
import { fnv, fnvSeed, fnvStep, mix } from '../../base/util/hash.ts'

/** The bucket of a topic is derived from its hash. */
export const bucketCount = 1024

/**
 * Index of the retained messages for comparing them with those of another node: the topics of each bucket, and a hash over their
 * (topic, stamp) that does not depend on the order.
 *
 *   root = Σ hashes of buckets      bucket = Σ hash(topic, stamp), two words of 32 bits each
 *
 * Expired messages are included, and tombstones until they are retired. Changes are numbered, so that it can be recorded which of them
 * another node has.
 */
export class RetainedBuckets implements RetainedWatcher {
  /** Two words for each bucket. */
  readonly hashes = new Int32Array(2 * bucketCount)
  readonly root = new Int32Array(2)
  /** An array takes a third of the memory of a set. Only a removal searches it, and compares nothing but references. */
  readonly #entries = new Array<RetainedEntry[] | undefined>(bucketCount).fill(undefined)
  readonly #hash = new Int32Array(2)
  #size = 0
  #changes = 0

  /** Number of topics, including those of tombstones. */
  get size(): number {
    return this.#size
  }

  /** Number of the last change. */
  get changes(): number {
    return this.#changes
  }

  /** The messages and tombstones of a bucket. Each has a stamp. */
  entries(bucket: number): readonly RetainedEntry[] {
    return this.#entries[bucket] ?? []
  }

  hasRoot(root: ArrayLike<number>): boolean {
    return root[0] === this.root[0] && root[1] === this.root[1]
  }

  /** @param theirs the `hashes` of another node */
  agrees(bucket: number, theirs: ArrayLike<number>): boolean {
    return this.hashes[2 * bucket] === theirs[2 * bucket] && this.hashes[2 * bucket + 1] === theirs[2 * bucket + 1]
  }

  added(entry: RetainedEntry, stamp: Stamp): void {
    const bucket = this.#add(entry.name, stamp, 1)
    ;(this.#entries[bucket] ??= []).push(entry)
    this.#size++
  }

  removed(entry: RetainedEntry, stamp: Stamp): void {
    if (entry instanceof Tombstone && entry.retiredAt > 0) return
    const entries = this.#entries[this.#add(entry.name, stamp, -1)]!
    entries[entries.indexOf(entry)] = entries.at(-1)!
    entries.pop()
    this.#size--
  }

  replaced({ name }: RetainedEntry, before: Stamp, stamp: Stamp): void {
    this.#add(name, before, -1)
    this.#add(name, stamp, 1)
  }

  /** Excludes the tombstone from comparisons. The store still keeps it. */
  retire(tombstone: Tombstone): void {
    this.removed(tombstone, tombstone.stamp)
    tombstone.retiredAt = this.#changes
  }

  #add(name: string, stamp: Stamp, sign: number): number {
    const { hashes, root } = this
    const hash = this.#hash
    const at = 2 * hashOf(name, stamp, hash)
    for (let word = 0; word < 2; word++) {
      hashes[at + word]! += sign * hash[word]!
      root[word]! += sign * hash[word]!
    }
    this.#changes++
    return at / 2
  }
}

/** The bucket of a topic. */
export function bucketOf(name: string): number {
  return mix(fnv(name)) & (bucketCount - 1)
}

/** Writes the hash of a topic and its stamp to `into`. Returns the bucket. */
function hashOf(name: string, { ms, count, node }: Stamp, into: Int32Array): number {
  let a = fnvSeed
  let b = secondSeed
  for (let i = 0; i < name.length; i++) {
    const char = name.charCodeAt(i)
    a = fnvStep(a, char)
    b = Math.imul((b << 13) | (b >>> 19), 0x5bd1e995) ^ Math.imul(char, 0x27d4eb2f)
  }
  const bucket = mix(a) & (bucketCount - 1)
  for (const word of [ms, Math.floor(ms / 0x1_0000_0000), count]) {
    a = mix(a ^ word)
    b = mix(b + Math.imul(word, 0x165667b1))
  }
  for (let i = 0; i < node.length; i++) {
    const char = node.charCodeAt(i)
    a = fnvStep(a, char)
    b = Math.imul((b << 13) | (b >>> 19), 0x5bd1e995) ^ Math.imul(char, 0x27d4eb2f)
  }
  into[0] = mix(a)
  into[1] = mix(b)
  return bucket
}

const secondSeed = 0x3c6ef372
