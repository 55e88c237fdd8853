import { unlimitedQueue } from '../sessions/unlimited-queue.ts'

/** "3 of 100", or only "3" if the queue has no such limit, because memory or disk space would end long before the reported one. */
export function queueUseText<Key extends keyof typeof unlimitedQueue>(
  used: number,
  limits: Readonly<Record<Key, number>>,
  key: Key,
  textOf: (amount: number) => string = String,
): string {
  return limits[key] < unlimitedQueue[key] ? `${textOf(used)} of ${textOf(limits[key])}` : textOf(used)
}
