import type { StoredPublisher } from '../../../clients/access/authorization/stored-publisher.ts'
import { firstTimestamp } from '../delayed/delayed-topic.ts'

/**
 * Gives a publisher without `leftMs` the time `wallMs`. Before format 7, a delayed or half message has no such time. When a drain brings
 * the message from another node, the time of its arrival counts.
 */
export function dated(publisher: StoredPublisher, wallMs: number): StoredPublisher {
  return publisher.leftMs === undefined ? { ...publisher, leftMs: wallMs } : publisher
}

/** `dated` for a publisher as JSON. */
export function datedText(text: string | undefined, wallMs: number): string | undefined {
  if (!text || text.includes('"leftMs":')) return text
  return JSON.stringify(dated(JSON.parse(text) as StoredPublisher, wallMs))
}

/** Older formats have the Unix time of a delayed message as its expiry. Such an expiry is further away than the longest delay. */
export function isStoredAsUnixTime(expirySeconds: number, nowSeconds: number): boolean {
  return expirySeconds > nowSeconds + firstTimestamp
}
