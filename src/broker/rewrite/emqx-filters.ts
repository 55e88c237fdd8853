import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'

// Filters that have a meaning in EMQX, and would be granted here without delivering what their authors expect.

const emqxFilter = /^\$(?:exclusive\/|SYS\/brokers(?:\/|$)|queue\/(?:#$|\+\/))/

/** @param filter without a group or the prefix of a tenant @returns undefined for all other filters */
export function emqxFilterRefusal(filter: string): MqttError | undefined {
  if (!emqxFilter.test(filter)) return undefined
  const rest = filter.slice(filter.indexOf('/') + 1)
  if (filter.startsWith('$queue/'))
    return refusal(`${sharedText(rest)}; $queue/+ has the messages sent directly to queues`)
  if (filter.startsWith('$exclusive/'))
    return refusal(
      `exclusive subscriptions are not supported: subscribe to ${rest}, or to $share/GROUP/${rest} so that only one client gets each message`,
    )
  return refusal(
    rest.includes('/clients')
      ? "EMQX's client events do not exist here: set presence: true, and subscribe to $events/connected/+ and $events/disconnected/+"
      : "EMQX's $SYS/brokers does not exist here: subscribe to $SYS/broker/#",
  )
}

/**
 * For `$queue/NAME/FILTER` if no such queue exists. A filter that begins with a wildcard almost always continues a topic that
 * begins with NAME, and a queue for it would collect unrelated messages.
 * @returns undefined if the subscription may create the queue
 */
export function queueCreationRefusal(name: string, filter: string): MqttError | undefined {
  if (!/^[+#]/.test(filter)) return undefined
  return refusal(`${sharedText(`${name}/${filter}`)}; $share/$queue:${name}/${filter} creates the queue ${name}`)
}

function sharedText(filter: string): string {
  return `$queue/ names a durable queue here: for EMQX's shared subscription, subscribe to $share/GROUP/${filter}`
}

function refusal(why: string): MqttError {
  return new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', why, { remedy: remedies.emqxFilter })
}
