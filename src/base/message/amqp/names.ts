// The topics of AMQP's exchanges and routing keys, without the prefix of a tenant.
//
//   exchange     routing key    topic
//   (default)    jobs@a         $queue/jobs~40a
//   amq.topic    a.b/c          a/b.c
//   logs         a.b/c          $amqp/logs/a/b~2Fc
//   logs         (empty)        $amqp/logs              "#" matches it and "*" does not, as in RabbitMQ
import type { Origin } from '../origin.ts'
import { maxLevels, type Topic } from '../topic.ts'

/** The exchange whose routing keys are the topics of MQTT. */
export const mqttExchange = 'amq.topic'
export const exchangePrefix = '$amqp/'

export interface Route {
  readonly exchange: string
  readonly routingKey: string
}

/** A tenant and an exchange have two levels each. Further words of a key stay in the last level, with their dots. */
const maxKeyLevels = maxLevels - 4
/** A topic has at least one character. */
const emptyMqttKey = '~'

const notInName = /[^A-Za-z0-9._-]+/g
const notInLevel = /[+#/~\p{Cc}\p{Noncharacter_Code_Point}]+/gu
/** "~" is missing, because the topics of devices can contain it. */
const notInMqttTopic = /[+#\p{Cc}\p{Noncharacter_Code_Point}]+/gu
const escapes = /(?:~[0-9A-F]{2})+/g
const destinationTopic = /^\$(?:queue|stream)\/([^/]+)$/

/** The name of a queue or an exchange as a level of a topic. */
export function encodeName(amqpName: string): string {
  return amqpName.replace(notInName, escaped)
}

export function decodeName(name: string): string {
  return name.includes('~') ? name.replace(escapes, unescaped) : name
}

export function topicOfRoute(exchange: string, key: string): string {
  if (exchange === '') return `$queue/${encodeName(key)}`
  if (key === '') return exchange === mqttExchange ? emptyMqttKey : exchangePrefix + encodeName(exchange)
  const words = key.split('.').map((word) => levelOfWord(word, exchange))
  if (words.length > maxKeyLevels) words.push(words.splice(maxKeyLevels - 1).join('.'))
  return exchange === mqttExchange ? words.join('/') : `${exchangePrefix}${encodeName(exchange)}/${words.join('/')}`
}

/** The topics of a filter that ends with "/#", in two filters. A rule for these does not allow to create or delete an exchange. */
export function halvesOf(filter: string): string[] {
  const start = filter.slice(0, -'/#'.length)
  return [start, `${start}/+/#`]
}

/** @param word a part of a routing key between dots, which is no wildcard */
export function levelOfWord(word: string, exchange: string): string {
  if (exchange !== mqttExchange) return word.replace(notInLevel, escaped)
  return word.replaceAll('/', '.').replace(notInMqttTopic, escaped)
}

/** Where an AMQP client has published the message, or would have to. The key of an MQTT message can exceed 255 bytes. */
export function routeOf({ topic, origin }: { readonly topic: Topic; readonly origin: Origin }): Route {
  const route = routeOfTopic(topic.shown)
  if (origin.amqp?.firstExchange === undefined) return route
  return { exchange: origin.amqp.firstExchange, routingKey: origin.amqp.routingKeys[0] ?? route.routingKey }
}

/** The inverse of `topicOfRoute`. */
export function routeOfTopic(topic: string): Route {
  if (topic.startsWith(exchangePrefix)) {
    const [exchange, ...words] = topic.slice(exchangePrefix.length).split('/')
    return { exchange: decodeName(exchange!), routingKey: decodeName(words.join('.')) }
  }
  const name = destinationTopic.exec(topic)?.[1]
  if (name !== undefined) return { exchange: '', routingKey: decodeName(name) }
  return { exchange: mqttExchange, routingKey: keyOfMqttTopic(topic) }
}

export function keyOfMqttTopic(topic: string): string {
  if (topic === emptyMqttKey) return ''
  const key = topic.replace(/[./]/g, (char) => (char === '.' ? '/' : '.'))
  return key.replace(escapes, (run) => {
    const text = unescaped(run)
    return text.replace(notInMqttTopic, escaped) === run ? text : run
  })
}

function escaped(text: string): string {
  return Buffer.from(text).toString('hex').toUpperCase().replace(/../g, '~$&')
}

function unescaped(run: string): string {
  return Buffer.from(run.replaceAll('~', ''), 'hex').toString()
}
