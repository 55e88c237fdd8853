// Builds a `Message` from the parts that an AMQP client sends, and gives the properties of any message for such a client.
import type { Client } from '../../../clients/connections/client.ts'
import { decodeContentProperties, encodeContentProperties } from '../../../base/message/amqp/content-properties.ts'
import { delayMsOf } from '../../../base/message/amqp/delay.ts'
import { DeliveryMode, mqttPropertiesOf } from '../../../base/message/amqp/mqtt-properties.ts'
import { directReplyName } from '../../../base/message/amqp/server-names.ts'
import { copyBytes } from '../../../base/message/bytes.ts'
import { Message } from '../../../base/message/message.ts'
import { noOrigin, type Origin, withAmqp } from '../../../base/message/origin.ts'
import type { PropertyLimits } from '../../../base/message/properties.ts'
import type { QoS, Topic } from '../../../base/message/topic.ts'
import { invalid } from '../wire/errors.ts'
import { type RoutingHeaders, routingHeadersOf } from './routing-headers.ts'

export { amqpPropertiesOf as propertiesOf } from '../../../base/message/amqp/mqtt-properties.ts'

const directReplyToBytes = Buffer.from(directReplyName)
/** Ten years, as in RabbitMQ. */
const maxExpirationMs = 315_360_000_000

/** The checked properties of a publisher. All its messages with the same properties can share one. */
export class MessageTemplate {
  readonly isPersistent: boolean
  /** See `delayMsOf`. */
  readonly delayMs: number
  /** The property `reply_to` names `replyQueue`. */
  readonly asksDirectReply: boolean
  readonly routing: RoutingHeaders
  readonly #origin: Origin
  readonly #mqttProperties: Uint8Array | undefined
  readonly #expirationMs: number

  /**
   * @param sent encoded properties in memory of their own
   * @param replyQueue replaces `directReplyName`
   * @throws AmqpError 406, or AmqpSyntaxError
   */
  constructor(sent: Uint8Array, from: Pick<Client, 'username'>, limits: PropertyLimits, replyQueue?: string) {
    const properties = decodeContentProperties(sent)
    if (properties.userId !== undefined) checkUser(properties.userId.toString(), from.username)
    this.routing = routingHeadersOf(properties.headers)
    this.isPersistent = properties.deliveryMode === DeliveryMode.persistent
    this.#expirationMs = properties.expiration === undefined ? Infinity : parseExpiration(properties.expiration)
    this.#mqttProperties = mqttPropertiesOf(properties, limits)
    this.delayMs = delayMsOf(properties.headers)
    this.asksDirectReply = properties.replyTo?.equals(directReplyToBytes) === true
    if (this.asksDirectReply && replyQueue === undefined) throw invalid('fast reply consumer does not exist')
    if (this.asksDirectReply || this.routing.shown !== undefined) {
      const replyTo = this.asksDirectReply ? Buffer.from(replyQueue!) : properties.replyTo
      const changed = encodeContentProperties({
        ...properties,
        replyTo,
        headers: this.routing.shown ?? properties.headers,
      })
      sent = copyBytes(changed, 0, changed.length)
    }
    this.#origin = withAmqp(noOrigin, { properties: sent })
  }

  /** The memory of the properties in both forms, and of the keys. */
  get bytes(): number {
    const keyBytes = this.routing.keys.reduce((sum, key) => sum + key.length, 0)
    return keyBytes + this.#origin.amqp!.properties!.length + (this.#mqttProperties?.length ?? 0)
  }

  /** The message refers to `source[start, end)` without a copy. */
  message(
    from: Client,
    topic: Topic,
    qos: QoS,
    source: Uint8Array,
    start: number,
    end: number,
    nowMs: number,
  ): Message {
    const expiresAtMs = this.#expirationMs === Infinity ? Infinity : nowMs + this.#expirationMs
    const message = new Message(topic, qos, false, source, start, end, this.#mqttProperties, expiresAtMs, from.session)
    message.origin = this.#origin
    return message
  }
}

/** A client without a user name has given that of RabbitMQ's default user, or none. */
function checkUser(claimed: string, username = 'guest'): void {
  if (claimed === username) return
  const why = `user_id property set to '${claimed}' but authenticated user was '${username}'`
  throw invalid(why)
}

function parseExpiration(bytes: Buffer): number {
  const text = bytes.toString()
  if (/^\+?\d+$/.test(text) && Number(text) <= maxExpirationMs) return Number(text)
  const rule = `it must be a whole number of milliseconds from 0 to ${maxExpirationMs}`
  throw invalid(`invalid expiration '${text}': ${rule}`)
}
