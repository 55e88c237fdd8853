import { MqttError, Reason } from '../../../base/message/reason.ts'
import type { Topic } from '../../../base/message/topic.ts'

/** First level of topics whose messages are published later: `$delayed/60/a/b` publishes to `a/b` after a minute. */
const delayedLevel = '$delayed'
const dollar = 0x24
const d = 0x64

/** Numbers from here on are Unix timestamps in seconds; smaller ones are delays. */
export const firstTimestamp = 1_000_000_000
/** The store has expiries of 32 bits. */
const lastTimestamp = 0xffff_fffe

/** Whether a topic may begin with `$delayed/`. Called for each topic that begins with "$", so it is fast. */
export function isDelayed({ wire, shown }: Topic): boolean {
  return wire[0] === dollar && wire[1] === d && (shown === delayedLevel || shown.startsWith(`${delayedLevel}/`))
}

export interface DelayedTopic {
  /** A delay, or a Unix time. */
  readonly seconds: number
  /** The topic to publish to, with the prefix of its tenant. */
  readonly name: string
}

/** Splits `$delayed/SECONDS/TOPIC`. @throws MqttError 0x90 */
export function parseDelayed({ tenantPrefix, shown }: Topic): DelayedTopic {
  const [, digits, inner] = /^\$delayed\/([0-9]{1,10})\/(.+)$/s.exec(shown) ?? []
  const seconds = Number(digits)
  if (digits === undefined || inner === undefined || seconds > lastTimestamp || inner.startsWith(`${delayedLevel}/`))
    throw new MqttError(
      Reason.topicNameInvalid,
      'godwit',
      'a delayed message has a topic like $delayed/60/a/b: seconds or a Unix timestamp, then a topic without $delayed',
    )
  return { seconds, name: tenantPrefix + inner }
}

/** What the topic of a stored message says: `$delayed/EXPIRY/TOPIC`, `$delayed/EXPIRY@UNIXTIME/TOPIC` or `$delayed/EXPIRY@0@x/TOPIC`. */
export interface StoredDelayedTopic {
  /** Its lifetime after it is published; 0: unlimited. */
  readonly expirySeconds: number
  /** When it is due by the wall clock; 0: it has a delay. */
  readonly unixSeconds: number
  /** It waits in a delayed exchange, and has the third form. */
  readonly isOfExchange: boolean
  /** The topic to publish to, with the prefix of its tenant. */
  readonly name: string
}

export function storedTopic({ tenantPrefix }: Topic, { seconds, name }: DelayedTopic, expirySeconds: number): string {
  const time = seconds < firstTimestamp ? '' : `@${seconds}`
  return `${tenantPrefix}${delayedLevel}/${expirySeconds}${time}/${name.slice(tenantPrefix.length)}`
}

/** As `storedTopic`, for the message of a delayed exchange. */
export function exchangeTopic({ tenantPrefix, shown }: Topic, lifetimeMs: number): string {
  const expirySeconds = lifetimeMs === Infinity ? 0 : Math.max(1, Math.ceil(lifetimeMs)) / 1000
  return `${tenantPrefix}${delayedLevel}/${expirySeconds}@0@x/${shown}`
}

export function parseStoredTopic({ tenantPrefix, shown }: Topic): StoredDelayedTopic {
  const end = shown.indexOf('/', delayedLevel.length + 1)
  const [expiry, time = 0, mark] = shown.slice(delayedLevel.length + 1, end).split('@')
  return {
    expirySeconds: Number(expiry),
    unixSeconds: Number(time),
    isOfExchange: mark === 'x',
    name: tenantPrefix + shown.slice(end + 1),
  }
}
