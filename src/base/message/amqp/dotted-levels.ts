// RabbitMQ turns the slashes of an MQTT topic into dots, and leaves its dots unchanged. So a topic with a dot has two routing keys:
//
//   topic    exact key    flat key
//   a/b.c    a.b/c        a.b.c       the flat key is also the exact key of a/b/c
import { hiddenPrefixLength } from '../tenant-name.ts'
import { type Topic, topicMatches } from '../topic.ts'
import type { Message } from '../message.ts'

const dot = 0x2e
const dollar = 0x24

/** No client can subscribe or publish below `$godwit-partition/`. The next level is the tenant's name, or empty. */
const flatPrefix = '$godwit-partition/flat/'

/** Whether it is a topic of devices that has two routing keys. */
export function hasDottedLevel({ wire }: Topic): boolean {
  return wire[0] !== dollar && wire.includes(dot)
}

/** @param key an exact key */
export function flatKeyOf(key: string): string {
  return key.replaceAll('/', '.')
}

/**
 * A filter that matches the topics with a dotted level if `filter` matches them with slashes in place of the dots.
 * @returns undefined: `filter` needs none, because it matches all topics of devices or none
 */
export function flatFilterOf(filter: string): string | undefined {
  const shown = filter.slice(hiddenPrefixLength(filter))
  return shown === '#' || shown.startsWith('$') ? undefined : flatStart(filter) + shown
}

export function isFlatFilter(filter: string): boolean {
  return filter.startsWith(flatPrefix)
}

/** The name that the results of `flatFilterOf` are compared with. */
export function flatNameOf({ name, shown }: Topic): string {
  return flatStart(name) + shown.replaceAll('.', '/')
}

/** Whether a key only repeats another one of its message, in order to reach a topic with a dotted level. */
export function isRespelledKey(key: string, routingKeys: readonly string[]): boolean {
  return key.includes('/') && key !== routingKeys[0] && routingKeys.includes(flatKeyOf(key))
}

/** Whether a shared subscription with this filter has got the message before its copy for a topic with a dotted level. */
export function isServedBefore(filter: string, { topic, origin: { amqp } }: Message): boolean {
  if (amqp === undefined || amqp.earlierTopics.length === 0 || !hasDottedLevel(topic)) return false
  return amqp.earlierTopics.some((earlier) => topicMatches(filter, earlier))
}

function flatStart(name: string): string {
  const tenant = hiddenPrefixLength(name) === 0 ? '' : name.split('/', 2)[1]
  return `${flatPrefix}${tenant}/`
}
