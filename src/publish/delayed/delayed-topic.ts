import { MqttError, Reason } from '../../mqtt/reason.ts'
import type { Topic } from '../../mqtt/topic.ts'

/** First level of topics whose messages are published later: `$delayed/60/a/b` publishes to `a/b` after a minute. */
const delayedLevel = '$delayed'
const dollar = 0x24
const d = 0x64

/** Numbers from here on are Unix timestamps in seconds; smaller ones are delays. */
const firstTimestamp = 1_000_000_000
/** The store has expiries of 32 bits. */
const lastTimestamp = 0xffff_fffe

/** Whether a topic may begin with `$delayed/`. Called for each topic that begins with "$", so it is fast. */
export function isDelayed({ wire, shown }: Topic): boolean {
  return wire[0] === dollar && wire[1] === d && (shown === delayedLevel || shown.startsWith(`${delayedLevel}/`))
}

export interface DelayedTopic {
  /** The number in the topic: a time for a client's topic, an expiry for a stored one. */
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

/** When a message for the topic is due, in milliseconds of the store's time. @param nowMs the same clock */
export function dueTime(seconds: number, nowMs: number): number {
  return seconds < firstTimestamp ? nowMs + seconds * 1000 : seconds * 1000
}

/** The topic under which a delayed message is stored. @param expirySeconds its lifetime after it is published; 0: unlimited */
export function storedTopic({ tenantPrefix }: Topic, { name }: DelayedTopic, expirySeconds: number): string {
  return `${tenantPrefix}${delayedLevel}/${expirySeconds}/${name.slice(tenantPrefix.length)}`
}
