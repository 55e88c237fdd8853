import type { CachedRoute } from '../base/message/topic.ts'
import { pairHash } from './hash-index.ts'
import type { Match, Subscriber } from './delivery.ts'
import type { LevelTable } from './level-table.ts'
import type { TopicPath } from './path.ts'
import type { SharedGroup } from './shared.ts'

/** For V8, `[]` is an array of integers, so the first topic without recipients would discard the optimized code of the router. */
const noRecipients: readonly never[] = [{} as never].slice(1)
/** Older than every change. */
export const outdated = -1

/** The recipients of a topic, cached on the topic. After changes, its arrays are replaced, never modified. */
export class CachedMatch<S extends Subscriber, D> implements Match<S, D> {
  version = outdated
  deliveries: readonly D[] = noRecipients
  groups: readonly SharedGroup<S>[] = noRecipients
  /** Whether it is in the queue of `LargeMatches`. */
  queued = false
  /** The match of the same topic in another tree. */
  next: CachedRoute | undefined = undefined

  constructor(readonly owner: object) {}
}

const bucketCount = 1 << 16
/** The bucket of filters without a literal level: they may match any topic. */
const anyTopicBucket = 0
/** Many trees never get a subscription, so all share these zeros until their first change. */
const noStamps = new Float64Array(bucketCount)

/**
 * Finds out whether a cached match is outdated. A change of a subscription stores its version in one bucket. A match is
 * still valid if no bucket that belongs to its topic has a newer version.
 *
 *   filter   a/b/c        changes the bucket of the complete name
 *            a/+/c/#      changes the bucket of its rarest literal level with its position: (2, "c")
 *            #, +/+       changes `anyTopicBucket`
 *   topic    a/x/c/d      checks `anyTopicBucket`, (0, "a"), (1, "x"), (2, "c"), (3, "d"), and that of "a/x/c/d"
 *
 * No change is missed: a topic that matches the filter has all its literal levels at the same positions. The rarest
 * level makes the fewest other matches outdated. For example, a subscription to `site/+/device/17/#` does not affect
 * other devices. If two filters share a bucket, a match is computed again without need, which is harmless.
 */
export class SubscriptionChanges {
  /** Number of changes. A match with this version is up to date. */
  version = 0
  #stamps = noStamps

  /** Records that a subscription to the filter in `path` was added, removed or changed. Uses `path.levels`. */
  add(path: TopicPath, levels: LevelTable): void {
    let hasWildcard = path.endsInHash
    let whole = 0
    let bucket = anyTopicBucket
    let fewest = Infinity
    const literals = hasWildcard ? path.length - 1 : path.length
    for (let at = 0; at < literals; at++) {
      if (path.isPlus(at)) {
        hasWildcard = true
        continue
      }
      const hash = path.hashOf(at)
      whole = pairHash(whole, hash, at)
      const uses = levels.uses(path.levels[at]!)
      if (uses >= fewest) continue
      fewest = uses
      bucket = levelBucket(hash, at)
    }
    this.#stamp(hasWildcard ? bucket : wholeBucket(whole))
  }

  /** As `add`, for a filter that has a level with this hash at position `at`. */
  addLevel(hash: number, at: number): void {
    this.#stamp(levelBucket(hash, at))
  }

  /** Makes all matches outdated. */
  addAll(): void {
    this.#stamp(anyTopicBucket)
  }

  /** Whether a filter that matches the topic in `path` may have changed after `version`. */
  changedSince(version: number, path: TopicPath): boolean {
    if (this.#stamps[anyTopicBucket]! > version) return true
    let whole = 0
    for (let at = 0; at < path.length; at++) {
      const hash = path.hashOf(at)
      if (this.#stamps[levelBucket(hash, at)]! > version) return true
      whole = pairHash(whole, hash, at)
    }
    return this.#stamps[wholeBucket(whole)]! > version
  }

  #stamp(bucket: number): void {
    if (this.#stamps === noStamps) this.#stamps = new Float64Array(bucketCount)
    this.#stamps[bucket] = ++this.version
  }
}

function levelBucket(hash: number, at: number): number {
  return pairHash(at, hash, 1) & (bucketCount - 1)
}

function wholeBucket(hash: number): number {
  return hash & (bucketCount - 1)
}

/** Smaller matches are not limited, as the number of cached topics is. */
const minLargeEntries = 16

/** Limits the memory of matches with many recipients. The oldest are emptied first. */
export class LargeMatches<S extends Subscriber, D> {
  #queue: CachedMatch<S, D>[] = []
  #head = 0
  #entries = 0
  readonly #limit: number

  /** @param limit number of subscribers and groups in all these matches together */
  constructor(limit: number) {
    this.#limit = limit
  }

  /** Replaces the recipients of `route`. */
  update(route: CachedMatch<S, D>, deliveries: readonly D[], groups: readonly SharedGroup<S>[]): void {
    if (route.queued) this.#entries -= entries(route)
    route.deliveries = deliveries
    route.groups = groups
    if (!route.queued && entries(route) < minLargeEntries) return
    this.#entries += entries(route)
    if (!route.queued) this.#queue.push(route)
    route.queued = true
    while (this.#entries > this.#limit && this.#queue.length - this.#head > 1) this.#forgetOldest(route)
  }

  #forgetOldest(except: CachedMatch<S, D>): void {
    const oldest = this.#queue[this.#head++]!
    if (oldest === except) this.#queue.push(oldest)
    else {
      this.#entries -= entries(oldest)
      oldest.queued = false
      oldest.version = outdated
      oldest.deliveries = noRecipients
      oldest.groups = noRecipients
    }
    if (this.#head < 1024 || this.#head * 2 < this.#queue.length) return
    this.#queue = this.#queue.slice(this.#head)
    this.#head = 0
  }
}

/** An array that grew by `push` has space for 16 more. */
export function compact<T>(items: readonly T[]): readonly T[] {
  return items.length === 0 ? noRecipients : items.slice()
}

function entries<S extends Subscriber, D>(route: CachedMatch<S, D>): number {
  return route.deliveries.length + route.groups.length
}
