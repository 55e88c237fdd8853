// A batch can be several requests, and several batches can be under way. Each lane has at most one open request, so its parts arrive
// in order. The batches are answered in their order.
//
//   lane "a"   [open: a1]  a2  a4
//   lane "b"               b3           a request takes the first parts of idle lanes, from one batch

import type { SendResult } from '../sink.ts'

/** The default limit of nginx is 1 MiB. */
export const requestBytes = 512 * 1024

interface LanePart {
  readonly lane: string
  readonly bytes: number
}

export interface RequestJob<T> {
  readonly parts: readonly T[]
  /** Never fails. Any result but `confirmed` ends this batch and the later ones. */
  post(parts: T[]): Promise<SendResult>
  /**
   * Unless the result is `confirmed`, no request is open, and the later batches get no answer.
   * @param result undefined if `mayStart` has left parts unsent
   */
  done(result: SendResult | undefined): void
}

interface QueuedJob<T> {
  readonly job: RequestJob<T>
  readonly number: number
  unconfirmed: number
  failure: SendResult | undefined
}

interface RequestLane<T> {
  readonly name: string
  readonly queue: { readonly part: T; readonly of: QueuedJob<T> }[]
  isOpen: boolean
}

interface LaneLimits {
  /** Most open requests. */
  readonly concurrency: number
  readonly partsPerRequest: number
}

export class RequestLanes<T extends LanePart> {
  /** The size of the batches without an answer. */
  bytes = 0
  readonly #limits: LaneLimits
  readonly #mayStart: () => boolean
  readonly #lanes = new Map<string, RequestLane<T>>()
  #jobs: QueuedJob<T>[] = []
  #added = 0
  #open = 0
  /** The number of the first batch that has failed. Earlier ones are finished, so that the failure is reported for its own batch. */
  #failed = Infinity

  constructor(limits: LaneLimits, mayStart: () => boolean) {
    this.#limits = limits
    this.#mayStart = mayStart
  }

  add(job: RequestJob<T>): void {
    const of: QueuedJob<T> = { job, number: this.#added++, unconfirmed: job.parts.length, failure: undefined }
    this.#jobs.push(of)
    for (const part of job.parts) {
      const lane = this.#lanes.getOrInsertComputed(part.lane, (name) => ({ name, queue: [], isOpen: false }))
      lane.queue.push({ part, of })
      this.bytes += part.bytes
    }
    void Promise.resolve().then(() => this.#advance())
  }

  #advance(): void {
    while (this.#open < this.#limits.concurrency) {
      const next = this.#nextJob()
      if (next === undefined || !this.#mayStart()) break
      this.#start(next)
    }
    while (this.#jobs[0]?.unconfirmed === 0) {
      const { job } = this.#jobs.shift()!
      for (const { bytes } of job.parts) this.bytes -= bytes
      job.done({ type: 'confirmed' })
    }
    if (this.#open === 0 && this.#jobs.length > 0) this.#abandon()
  }

  #nextJob(): QueuedJob<T> | undefined {
    let next: QueuedJob<T> | undefined
    for (const { isOpen, queue } of this.#lanes.values())
      if (!isOpen && queue[0] && queue[0].of.number < (next?.number ?? this.#failed)) next = queue[0].of
    return next
  }

  #start(queued: QueuedJob<T>): void {
    const request = new RequestParts<T>(this.#limits.partsPerRequest)
    const lanes: RequestLane<T>[] = []
    for (const lane of this.#lanes.values()) {
      if (lane.isOpen) continue
      let count = 0
      while (lane.queue[count]?.of === queued && request.take(lane.queue[count]!.part)) count++
      if (count === 0) continue
      lane.queue.splice(0, count)
      lane.isOpen = true
      lanes.push(lane)
    }
    this.#open++
    void queued.job.post(request.parts).then((result) => {
      this.#open--
      for (const lane of lanes) {
        lane.isOpen = false
        if (lane.queue.length === 0) this.#lanes.delete(lane.name)
      }
      if (result.type === 'confirmed') queued.unconfirmed -= request.parts.length
      else {
        queued.failure = withLongerDelay(queued.failure ?? result, result)
        this.#failed = Math.min(this.#failed, queued.number)
      }
      this.#advance()
    })
  }

  #abandon(): void {
    const [first, ...later] = this.#jobs
    this.#jobs = []
    this.#lanes.clear()
    this.#failed = Infinity
    this.bytes = 0
    first!.job.done(first!.failure && later.reduce((all, { failure }) => withLongerDelay(all, failure), first!.failure))
  }
}

class RequestParts<T extends LanePart> {
  readonly parts: T[] = []
  readonly #most: number
  #bytes = 0

  constructor(most: number) {
    this.#most = most
  }

  /** False: the request is full. */
  take(part: T): boolean {
    if (this.parts.length >= this.#most || this.#bytes >= requestBytes) return false
    this.parts.push(part)
    this.#bytes += part.bytes
    return true
  }
}

/** As they are sent one at a time. */
export function requestsOf<T extends LanePart>(parts: readonly T[], most: number): T[][] {
  const requests: RequestParts<T>[] = []
  for (const part of parts) while (requests.at(-1)?.take(part) !== true) requests.push(new RequestParts(most))
  return requests.map((request) => request.parts)
}

/** The longest `Retry-After` of all answers applies. */
function withLongerDelay(failure: SendResult, other: SendResult | undefined): SendResult {
  if (failure.type !== 'retry' || other?.type !== 'retry') return failure
  return (other.afterMs ?? 0) > (failure.afterMs ?? 0) ? { ...failure, afterMs: other.afterMs } : failure
}
