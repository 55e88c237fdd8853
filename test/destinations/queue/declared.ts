import type { Broker } from '../../../src/broker/broker.ts'
import { Outcome, type Ticket } from '../../../src/destinations/consumer.ts'
import { type QueueDefinition, queueDefaults, unlimited } from '../../../src/destinations/definition.ts'
import type { WorkQueue } from '../../../src/destinations/queue/work-queue.ts'
import {
  type ContentProperties,
  decodeContentProperties,
  encodeContentProperties,
} from '../../../src/base/message/amqp/content-properties.ts'
import { decodeTable, emptyTable, type FieldTable } from '../../../src/base/message/amqp/field-table.ts'
import { amqpPropertiesOf } from '../../../src/base/message/amqp/mqtt-properties.ts'
import { Message } from '../../../src/base/message/message.ts'
import { noOrigin, withAmqp } from '../../../src/base/message/origin.ts'
import { MqttError } from '../../../src/base/message/reason.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

/** A queue as an AMQP client declares it. */
export function declared(settings: Partial<QueueDefinition> = {}): QueueDefinition {
  return {
    ...queueDefaults,
    strategy: 'round-robin',
    ackSeconds: unlimited,
    maxDeliveries: unlimited,
    retrySeconds: 0,
    declared: { type: 'classic', isDurable: true, isExclusive: false, isAutoDelete: false, arguments: '' },
    ...settings,
  }
}

export const to = (routingKey: string) => ({ deadLetterExchange: { exchange: '', routingKey } })

export const queueOf = (broker: Broker, name: string) =>
  broker.destinations.hosted.get(`$queue/${name}`)!.destination as WorkQueue

/** Publishes as an AMQP client does. @returns whether the message is accepted */
export function send(broker: Broker, topic: string, text: string, sent: ContentProperties | Buffer = {}): boolean {
  const amqpProperties = Buffer.isBuffer(sent) ? sent : encodeContentProperties(sent)
  const properties = decodeContentProperties(amqpProperties)
  const { topics, clock } = broker.parts
  const payload = Buffer.from(text)
  const expiresAtMs = clock.now() + Number(properties.expiration?.toString() ?? Infinity)
  const message = new Message(topics.named(topic), 1, false, payload, 0, payload.length, undefined, expiresAtMs)
  message.origin = withAmqp(noOrigin, { properties: amqpProperties })
  return !(broker.publishing.submit('library', message) instanceof MqttError)
}

export function seen(message: Message) {
  const properties = decodeContentProperties(amqpPropertiesOf(message, 0))
  const headers = properties.headers ? decodeTable(properties.headers) : emptyTable
  const history = (headers.get('x-death') ?? []) as readonly FieldTable[]
  const deaths = history.map((entry) => ['queue', 'reason', 'count'].map((name) => entry.get(name) as string).join(' '))
  return { text: Buffer.from(message.payload()).toString(), topic: message.topic.name, properties, headers, deaths }
}

/** What a queue has, in the order of delivery. */
export function contents(broker: Broker, name: string): ReturnType<typeof seen>[] {
  const messages: ReturnType<typeof seen>[] = []
  for (const { log } of queueOf(broker, name).dispatcher.lanes)
    for (let offset = log.seek(0); offset < log.end; offset = log.seek(offset + 1))
      messages.push(seen(log.read(offset, true)!.message))
  return messages
}

export function keptLetters({ parts: { deadLetters } }: Broker) {
  return [...deadLetters.numbers()].map((seq) => {
    const { reason, detail, message } = deadLetters.letter(seq)!
    return { reason, detail, ...seen(message) }
  })
}

export function attach(queue: WorkQueue, prefetch = 100) {
  const texts: string[] = []
  const tickets: Ticket[] = []
  const take = (message: Message, ticket: Ticket): undefined => {
    texts.push(seen(message).text)
    tickets.push(ticket)
  }
  const request = { address: queue.address, client: 'worker', node: '', prefetch, fixedPrefetch: prefetch }
  const [attachment] = queue.attach({ ready: true, take, detached() {} }, request)
  const settle = (outcome: Outcome = Outcome.acknowledged): void => {
    for (const ticket of tickets.splice(0)) attachment.settle(ticket, outcome)
  }
  return { texts, settle, attachment }
}

/** A broker with declared queues, by name. */
export class QueueBroker extends InProcessBroker {
  constructor(queues: Record<string, Partial<QueueDefinition>>) {
    super()
    for (const [name, settings] of Object.entries(queues))
      this.broker.destinations.declare(`$queue/${name}`, declared(settings), 'api')
    this.advance(100)
  }

  /** Sends one message for each character, all in one turn. @returns those that are accepted */
  send(name: string, texts: Iterable<string>, properties?: ContentProperties): string {
    const accepted = [...texts].filter((text) => send(this.broker, `$queue/${name}`, text, properties))
    this.runTurns()
    return accepted.join('')
  }

  attach(name: string, prefetch?: number) {
    const consumer = attach(queueOf(this.broker, name), prefetch)
    this.runTurns()
    return consumer
  }

  settle(consumer: ReturnType<typeof attach>, outcome?: Outcome): void {
    consumer.settle(outcome)
    this.runTurns()
  }

  contents(name: string) {
    return contents(this.broker, name)
  }

  texts(name: string): string {
    return this.contents(name)
      .map(({ text }) => text)
      .join('')
  }
}
