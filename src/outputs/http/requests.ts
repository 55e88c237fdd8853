// A batch can be several requests. Each lane has at most one open, so its parts arrive in order.
//
//   lane "a"   [open] ◀─ a2 a3        ready: the lanes with parts and without an open request
//   lane "b"             b1 b2

import type { SendResult } from '../sink.ts'

/** The default limit of nginx is 1 MiB. */
export const requestBytes = 512 * 1024

interface RequestPlan<T> {
  /** Most open requests. */
  readonly concurrency: number
  /** Most parts in a request. */
  readonly parts: number
  /** Never fails. Any result but `confirmed` ends the attempt. */
  post(parts: T[]): Promise<SendResult>
  mayStart(): boolean
}

/**
 * Settles when no request is open.
 * @returns the first failure; undefined if `mayStart` has left parts unsent
 */
export function postInLanes<T extends { readonly lane: string; readonly bytes: number }>(
  parts: readonly T[],
  plan: RequestPlan<T>,
): Promise<SendResult | undefined> {
  const byName = new Map<string, T[]>()
  for (const part of parts)
    if (byName.has(part.lane)) byName.get(part.lane)!.push(part)
    else byName.set(part.lane, [part])
  // Each lane is reversed, so that its next part is at the end.
  const ready = [...byName.values()].map((lane) => lane.reverse())
  let open = 0
  let failure: SendResult | undefined
  return new Promise((resolve) => {
    const advance = (): void => {
      while (failure === undefined && open < plan.concurrency && ready.length > 0 && plan.mayStart()) {
        const { taken, lanes } = takeRequest(ready, plan.parts)
        open++
        void plan.post(taken).then((result) => {
          open--
          if (result.type !== 'confirmed') failure = graver(failure, result)
          ready.push(...lanes.filter((lane) => lane.length > 0))
          advance()
        })
      }
      if (open === 0) resolve(failure ?? (ready.length === 0 ? { type: 'confirmed' } : undefined))
    }
    advance()
  })
}

/** As they are sent one at a time. */
export function requestsOf<T extends { readonly bytes: number }>(parts: readonly T[], most: number): T[][] {
  const lane = parts.toReversed()
  const requests: T[][] = []
  while (lane.length > 0) requests.push(takeRequest([lane], most).taken)
  return requests
}

function takeRequest<T extends { readonly bytes: number }>(ready: T[][], most: number): { taken: T[]; lanes: T[][] } {
  const taken: T[] = []
  const lanes: T[][] = []
  for (let bytes = 0; taken.length < most && bytes < requestBytes; bytes += taken.at(-1)!.bytes) {
    if (!lanes.at(-1)?.length) {
      if (ready.length === 0) break
      lanes.push(ready.shift()!)
    }
    taken.push(lanes.at(-1)!.pop()!)
  }
  return { taken, lanes }
}

/** No answer may cancel the longest `Retry-After`. */
function graver(first: SendResult | undefined, next: SendResult): SendResult {
  const delayOf = (result: SendResult): number => (result.type === 'retry' ? (result.afterMs ?? 0) : 0)
  return first === undefined || delayOf(next) > delayOf(first) ? next : first
}
