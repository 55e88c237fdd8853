import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import {
  decodeMessageProperties,
  encodeMessageProperties,
  noPropertyLimits,
} from '../../../base/message/message-properties.ts'
import { Message } from '../../../base/message/message.ts'
import { MqttError } from '../../../base/message/reason.ts'
import { parseFilter, topicMatches } from '../../../base/message/topic.ts'
import { type Delivery, MergedDelivery } from '../../../routing/delivery.ts'
import type { Outbox } from '../../../sessions/outbox.ts'
import type { Session } from '../../../sessions/session.ts'
import type { Command } from '../command.ts'
import { topicFor } from '../topic-template.ts'

/** The response topic of a command without an `answerTopic`. A message to it needs no permission, and is not routed. */
export const reservedAnswerTopic = '$command/answer'

/** The topics of a command for one device, without the prefix of its tenant. Undefined: a name does not fit. */
export interface CommandTopics {
  readonly topic: string | undefined
  /** Also undefined if no answer is expected. */
  readonly answerFilter: string | undefined
}

/** What the correlation data says. */
export interface Correlation {
  readonly commandId: string
  /** Only for a device behind a gateway, which gets the same command for many devices. */
  readonly deviceId: string | undefined
}

export function topicsOf(
  { topic, expectsAnswer, answerTopic = reservedAnswerTopic }: Command,
  { session, clientId }: MqttClient,
  deviceId: string | undefined,
): CommandTopics {
  const filledIn = (template: string): string | undefined => topicFor(template, session!.username, clientId, deviceId)
  return { topic: filledIn(topic), answerFilter: expectsAnswer ? filledIn(answerTopic) : undefined }
}

export function correlationOf({ properties }: Message): Correlation | undefined {
  const data = decodeMessageProperties(properties)?.correlationData
  if (data === undefined) return undefined
  const [commandId = '', deviceId] = Buffer.from(data)
    .toString()
    .split(/\/(.*)/s)
  return { commandId, deviceId }
}

/** A command as one client gets it. Undefined: the names of the client do not give valid topics. */
export function messageOf(
  command: Command,
  { topic: shown, answerFilter, deviceId }: CommandTopics & Pick<Correlation, 'deviceId'>,
  client: MqttClient,
  { topics, clock }: Pick<BrokerServices, 'topics' | 'clock'>,
): Message | undefined {
  const { id, payload, expectsAnswer, expiresMs } = command
  if (shown === undefined || (expectsAnswer && answerFilter === undefined)) return undefined
  // A response topic must not contain wildcards [MQTT-3.3.2-14].
  const answerTopic = /[+#]/.test(answerFilter ?? '') ? undefined : answerFilter
  const responseTopic = answerTopic && (client.rewriter?.sentName(answerTopic) ?? answerTopic)
  try {
    const topic = topics.named(client.topicPrefix?.topic(shown) ?? shown)
    const properties = expectsAnswer
      ? encodeMessageProperties(
          { responseTopic, correlationData: Buffer.from(deviceId === undefined ? id : `${id}/${deviceId}`) },
          noPropertyLimits,
        )
      : undefined
    const expiresAtMs = clock.now() + expiresMs - clock.wall()
    const message = new Message(topic, 1, false, payload, 0, payload.length, properties, expiresAtMs)
    message.markKept()
    return message
  } catch (error) {
    if (error instanceof MqttError) return undefined
    throw error
  }
}

/** Sends a message past the session's queue. With QoS 1, `canLend` must hold. @returns its packet id; undefined with QoS 0 */
export function sendCopy(
  { ledger, packetTrace }: Pick<BrokerServices, 'ledger' | 'packetTrace'>,
  client: MqttClient,
  outbox: Outbox,
  message: Message,
  delivery: Delivery<Session>,
): number | undefined {
  const session = client.session!
  const qos = delivery.qos === 0 ? 0 : 1
  const endTrace = packetTrace.active ? packetTrace.beginCopy(session, message, qos, 'command') : undefined
  session.copies++
  ledger.copies++
  ledger.topics.of(message.topic).copies++
  const packetId = qos === 0 ? undefined : session.sendLent(outbox, message, 1, delivery)
  if (qos === 0) {
    client.sender.send(message, 0, false, false, 0, delivery.subscriptionIds)
    ledger.delivered++
  }
  endTrace?.()
  return packetId
}

/**
 * Merges the subscriptions that match. Those that name a queue or stream match no command.
 * @param isGateway shared subscriptions count too, because the instances of a gateway use them to divide its messages
 */
export function deliveryOf(
  message: Message,
  session: Session,
  isGateway: boolean,
): MergedDelivery<Session> | undefined {
  let delivery: MergedDelivery<Session> | undefined
  for (const [text, grant] of session.subscriptions) {
    const filter = isGateway && /^\$share\/[^$]/.test(text) ? parseFilter(text).filter : text
    if (topicMatches(filter, message.topic.name)) (delivery ??= new MergedDelivery(session)).add(grant)
  }
  return delivery && !session.excludes(message) && !session.isSuspended(message.topic) ? delivery : undefined
}
