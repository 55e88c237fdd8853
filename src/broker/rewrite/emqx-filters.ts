import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { routedForm } from '../../destinations/address.ts'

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

/** A filter that begins with a wildcard almost always continues a topic that begins with NAME, and a queue for it would collect unrelated messages. */
export function continuesName(filter: string): boolean {
  return /^[+#]/.test(filter)
}

/** For `$queue/NAME/FILTER`, which may mean EMQX's shared subscription to `NAME/FILTER`. @param ofQueue why the queue has rejected it */
export function ambiguousQueueRefusal(name: string, filter: string, ofQueue: MqttError): MqttError {
  const isMissing = ofQueue.facts?.remedy === remedies.noDestination
  const why = isMissing ? `${routedForm({ kind: 'queue', name }, filter)} creates the queue ${name}` : ofQueue.message
  return refusal(`${sharedText(`${name}/${filter}`)}; ${why}`)
}

function sharedText(filter: string): string {
  return `$queue/ names a durable queue here: for EMQX's shared subscription, subscribe to $share/GROUP/${filter}`
}

function refusal(why: string): MqttError {
  return new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', why, { remedy: remedies.emqxFilter })
}
