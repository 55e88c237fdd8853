// The permissions that requests about a queue need, by the rules and by the hooks.
import { notAllowed } from '../../../clients/access/authorization/authorization.ts'
import type { BrokerParts } from '../../../broker/parts.ts'
import { clientInfo, type Client } from '../../../clients/connections/client.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  filterToCheck,
} from '../../../destinations/consumers/subscribe-checks.ts'
import type { ClientDefinition, DeadLetterExchange } from '../../../destinations/definition.ts'
import { mqttExchange, topicOfRoute } from '../../../base/message/amqp/names.ts'
import type { MqttError } from '../../../base/message/reason.ts'
import { AmqpError } from '../wire/errors.ts'

export type Decided = (denied: AmqpError | undefined) => void
type Subject = { readonly topic: string; readonly subject: string }

/**
 * @param topic that of the queue, without the prefix of the tenant
 * @param need `use`: the permission to subscribe or to publish is enough
 * @param then learns whether the client may subscribe
 */
export function authorizeQueue(
  parts: BrokerParts,
  client: Client,
  { topic, subject, need }: Subject & { readonly need: 'use' | 'subscribe' },
  refuse: (denied: AmqpError) => void,
  then: (maySubscribe: boolean) => void,
): void {
  const reading = filterToCheck(topic, (client.topicPrefix?.text ?? '') + topic)
  const deny = (): void => {
    countRefusedFilter(parts, client, topic, reading.denied)
    const actions = need === 'use' ? 'publish or subscribe' : 'subscribe'
    refuse(new AmqpError('accessRefused', `access to ${subject} refused: no permission to ${actions} to ${topic}`))
  }
  authorizeFilters(parts, client, [reading], () => {
    if (reading.denied === undefined) then(true)
    else if (need === 'subscribe') deny()
    else publishDenial(parts, client, topic, (denied) => (denied ? deny() : then(false)))
  })
}

/**
 * What a new queue needs beyond `authorizeQueue`. A dead letter has a new topic, so the rules of its queue no longer protect it, and an
 * exclusive queue keeps its messages from all other consumers.
 */
export function authorizeCreation(
  parts: BrokerParts,
  client: Client,
  { topic, subject, maySubscribe }: Subject & { readonly maySubscribe: boolean },
  definition: ClientDefinition,
  then: Decided,
): void {
  const { isExclusive, isServerNamed } = definition.declared!
  const target = definition.kind === 'queue' ? definition.deadLetterExchange : undefined
  const deny = (feature: string, actions: string): void => {
    countRefusedFilter(parts, client, topic, target === undefined ? notAllowed.subscribe : notAllowed.republish)
    const why = `no permission to ${actions} ${topic}, which ${feature} needs; allow that, or let a consumer declare the queue first`
    then(new AmqpError('accessRefused', `access to ${subject} refused: ${why}`))
  }
  if (isExclusive && !isServerNamed && !maySubscribe) return deny('an exclusive queue', 'subscribe to')
  if (target === undefined) return then(undefined)
  const receives =
    client.session!.rights?.receives(parts.topics.named((client.topicPrefix?.text ?? '') + topic)) !== false
  if (!maySubscribe || !receives) return deny('x-dead-letter-exchange', 'subscribe to and receive')
  authorizeWriting(parts, client, target, 'the dead-letter exchange', then)
}

/**
 * Dead-letter exchanges, alternate exchanges and links pass messages on without a check of their publisher. So the client that sets
 * one up must be allowed each topic that these messages can have.
 * @param subject names the exchange in the error
 */
export function authorizeWriting(
  parts: BrokerParts,
  client: Client,
  { exchange, routingKey }: DeadLetterExchange,
  subject: string,
  then: Decided,
): void {
  const topic = routingKey === undefined ? filterOfExchange(exchange) : topicOfRoute(exchange, routingKey)
  authorizePublishing(parts, client, topic, subject, then)
}

/** As `publishDenial`, and reports a denial. */
export function authorizePublishing(
  parts: BrokerParts,
  client: Client,
  topic: string,
  subject: string,
  then: Decided,
): void {
  publishDenial(parts, client, topic, (denied) => {
    if (denied === undefined) return then(undefined)
    parts.audit.refused(client, 'publish', topic, denied.message)
    parts.refusals.message(client, topic, denied, 'not-authorized')
    then(new AmqpError('accessRefused', `access to ${subject} refused: no permission to publish to ${topic}`))
  })
}

function filterOfExchange(exchange: string): string {
  if (exchange === mqttExchange) return '#'
  return exchange === '' ? '$queue/+' : `${topicOfRoute(exchange, '')}/#`
}

/** @param shown a topic or a filter, without the tenant */
export function publishDenial(
  { hooks, hookRunner }: BrokerParts,
  client: Client,
  shown: string,
  then: (denied: MqttError | undefined) => void,
): void {
  const topic = (client.topicPrefix?.text ?? '') + shown
  if (client.session!.rights?.publishesAll(shown) === false) return then(notAllowed.publish)
  if (!hooks.authorizePublish) return then(undefined)
  const writing = { topic, payload: Buffer.alloc(0), qos: 1, retain: false, will: false } as const
  hookRunner.authorizePublish({ info: clientInfo(client), waiting: client }, writing, (result) =>
    then('denied' in result ? result.denied : undefined),
  )
}
