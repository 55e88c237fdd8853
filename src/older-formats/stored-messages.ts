import type { StoredPublisher } from '../access/authorization/stored-publisher.ts'
import { firstTimestamp } from '../publish/delayed/delayed-topic.ts'

/** Before format 7, a delayed or half message has no time. When a drain brings it from another node, its arrival counts. */
export function dated(publisher: StoredPublisher, wallMs: number): StoredPublisher {
  return publisher.leftMs === undefined ? { ...publisher, leftMs: wallMs } : publisher
}

/** `dated` for a publisher as JSON. */
export function datedText(text: string | undefined, wallMs: number): string | undefined {
  if (!text || text.includes('"leftMs":')) return text
  return JSON.stringify(dated(JSON.parse(text) as StoredPublisher, wallMs))
}

/** Older formats have the Unix time of a delayed message as its expiry. It is further away than the longest delay. */
export function isStoredAsUnixTime(expirySeconds: number, nowSeconds: number): boolean {
  return expirySeconds > nowSeconds + firstTimestamp
}
