import { addCount } from '../../base/util/add-count.ts'
import type { QueueModel } from '../amqp/model/model.ts'
import { argumentsOfTexts } from '../amqp/model/queue-arguments.ts'
import type { FeedOptions } from '../amqp/model/queue-feed.ts'
import type { FoundQueue } from '../amqp/model/queues.ts'
import { streamOffsetName, streamOffsetOfText, streamStartOf } from '../amqp/model/stream-offset.ts'
import { AmqpError, type Answer, invalid } from '../amqp/wire/errors.ts'
import { Outcome } from '../../destinations/consumer.ts'
import { unlimited } from '../../destinations/definition.ts'
import { emptyTable, type FieldTable } from '../../base/message/amqp/field-table.ts'
import { mqttExchange } from '../../base/message/amqp/names.ts'
import type { StompConnection } from './connection.ts'
import { ackModes, type ConsumerOptions, StompConsumer } from './consumer.ts'
import { type Destination, parseDestination, temporaryPrefix } from './destinations.ts'
import { checkDestination, checkHeaders, checkRoutingType } from './extensions.ts'
import type { Headers, StompFrame } from './frames.ts'
import {
  asksDurable,
  ensureQueue,
  flagOf,
  type QueueDefaults,
  subscriptionNameOf,
  subscriptionQueueOf,
} from './queue-headers.ts'

type Done = Answer<undefined>

/** A queue with the name that AMQP clients know. */
interface Source {
  readonly name: string
  /** The queue exists only for one subscription. */
  readonly isPrivate?: boolean
}

interface Subscription extends Source {
  readonly consumer: StompConsumer
}

/** The subscriptions and temporary queues of one connection. A request that fails throws an `AmqpError`, or fails its frame. */
export class Subscriptions {
  readonly #client: StompConnection
  readonly #context: QueueModel
  /** By their ids, or by their destinations if they have none. */
  readonly #active = new Map<string, Subscription>()
  /** By `idPrefix`. It includes closed ones whose messages the client may still settle. */
  readonly #consumers = new Map<string, StompConsumer>()
  /** The AMQP names of the temporary queues, by the names that the client has chosen. */
  readonly #temporary = new Map<string, string>()
  /** The number of active subscriptions, by the AMQP names of their queues. */
  readonly #readers = new Map<string, number>()
  /** Begins each message id, so that those of two connections differ. */
  #token: string | undefined = undefined
  #count = 0

  constructor(client: StompConnection, context: QueueModel) {
    this.#client = client
    this.#context = context
  }

  get unsettled(): number {
    return [...this.#consumers.values()].reduce((sum, { unsettled }) => sum + unsettled, 0)
  }

  subscribe({ headers }: StompFrame, done: () => void): void {
    this.#client.ask<undefined>((answer) => this.#subscribe(headers, answer), done)
  }

  /** With the headers of a durable subscription, it also deletes its queue. That one need not be active. */
  unsubscribe({ headers }: StompFrame, done: () => void): void {
    this.#client.ask<undefined>((answer) => this.#unsubscribe(headers, answer), done)
  }

  /** Checks an ACK or NACK. @returns the step that applies it, and calls `confirmed` when that is durable */
  answer({ command, headers }: StompFrame): (confirmed?: () => void) => void {
    const name = this.#client.stompVersion === '1.2' ? 'id' : 'message-id'
    const id = headers.get(name) ?? headers.get('message-id') ?? headers.get('id')
    if (id === undefined) throw invalid(`${command} needs the header '${name}'`)
    const tagStart = id.lastIndexOf('.') + 1
    const consumer = this.#consumers.get(id.slice(0, tagStart))
    const tag = Number(id.slice(tagStart) || NaN)
    if (!Number.isInteger(tag) || (consumer === undefined && !id.startsWith(this.#token ?? '\0')))
      throw invalid(`the header '${name}' of ${command} does not match a message on this connection: '${id}'`)
    let outcome: Outcome = Outcome.acknowledged
    if (command === 'NACK') outcome = flagOf(headers, 'requeue') === false ? Outcome.rejected : Outcome.requeued
    return (confirmed) => {
      if (consumer === undefined) return confirmed?.()
      consumer.settle(tag, outcome, confirmed)
      if (consumer.isFinished) this.#consumers.delete(consumer.idPrefix)
    }
  }

  /** Answers the AMQP name of `/temp-queue/NAME`. Unless the client has subscribed to it, this does so, with that text as the id. */
  replyQueue(name: string, done: (amqpName: string) => void): void {
    this.#client.ask<string>((answer) => this.#replyQueue(name, answer), done)
  }

  /** Returns the unsettled messages. `QueueModel.closed` deletes the temporary queues. */
  closed(): void {
    for (const consumer of this.#consumers.values()) consumer.close()
    for (const consumer of this.#consumers.values()) consumer.returnAll(this.#client.ended)
    this.#consumers.clear()
    this.#active.clear()
  }

  #subscribe(headers: Headers, done: Done): void {
    const destination = parseDestination(headers.get('destination'))
    const options = optionsOf(headers, destination)
    checkDestination(options.destination, destination, this.#client.warn)
    checkRoutingType('subscription-type', headers, destination)
    checkHeaders('SUBSCRIBE', headers, this.#client.warn)
    const key = options.id ?? options.destination
    const { broker } = this.#context
    const { kind, routingKey: name } = destination
    const start = streamStartOf(streamOffsetOfText(headers.get(streamOffsetName)), broker.parts.clock.wall())
    const opened = this.#then(done, () => done(undefined))
    const open = (source: Source): void => this.#open(source, options, start, opened)
    // This SUBSCRIBE replaces the subscription that a `reply-to` header has begun.
    if (kind === 'temporary' && this.#active.get(options.destination)?.consumer.options.ack === 'auto')
      this.#end(options.destination)
    if (this.#active.has(key)) throw invalid(`the subscription id '${key}' is already in use on this connection`)
    if (kind === 'exchange') this.#bind(destination, headers, this.#then(done, open))
    else if (kind === 'temporary') this.#temporaryQueue(name, this.#then(done, open))
    else if (kind === 'queue') this.#namedQueue(name, headers, this.#then(done, open))
    else open({ name })
  }

  #unsubscribe(headers: Headers, done: Done): void {
    const key = headers.get('id') ?? headers.get('destination')
    const active = key === undefined ? undefined : this.#active.get(key)
    const removes = asksDurable(headers) || subscriptionNameOf(headers) !== undefined
    if (active === undefined && !removes)
      throw invalid(key === undefined ? "the header 'id' is missing" : `there is no subscription with the id '${key}'`)
    const isKept = !removes || (active !== undefined && (!active.consumer.options.isBound || active.isPrivate))
    if (active) this.#end(key!, !isKept)
    if (isKept) return done(undefined)
    const name = active?.name ?? subscriptionQueueOf(this.#client, headers)!
    const deleted = this.#then(done, () => done(undefined))
    this.#context.queues.delete(this.#client, name, { ifUnused: false, ifEmpty: false }, deleted)
  }

  #replyQueue(name: string, done: Answer<string>): void {
    const id = temporaryPrefix + name
    const subscribe = (source: Source): void => {
      if (this.#readers.has(source.name) || this.#active.has(id)) return done(source.name)
      const options = { id, destination: id, isBound: false, ack: 'auto', prefetch: unlimited } as const
      const opened = this.#then(done, () => done(source.name))
      this.#open(source, options, {}, opened)
    }
    this.#temporaryQueue(name, this.#then(done, subscribe))
  }

  #open(source: Source, options: ConsumerOptions, start: FeedOptions, done: Done): void {
    const { broker, queues } = this.#context
    const { name } = source
    const open = (queue: FoundQueue): void => {
      this.#token ??= queues.randomText().slice(0, 12)
      const consumer = new StompConsumer(broker, this.#client, queue, `${this.#token}.${++this.#count}.`, options)
      this.#active.set(options.id ?? options.destination, { ...source, consumer })
      this.#consumers.set(consumer.idPrefix, consumer)
      addCount(this.#readers, name, 1)
      consumer.open(name, queue.kind === 'stream' ? start : { isSingleActive: options.isSingleActive }, (refusal) => {
        done(refusal)
        if (refusal === undefined) consumer.start()
      })
    }
    // A consumer checks the permissions by itself. Only a client that has them may learn that there is no such queue.
    const found = queues.find(this.#client, name)
    if (found instanceof AmqpError) queues.findPermitted(this.#client, name, 'subscribe', this.#then(done, open))
    else open(found)
  }

  /** @param isDeleted its queue is about to be deleted, so no message waits for an ACK */
  #end(key: string, isDeleted = false): void {
    const { consumer, name, isPrivate } = this.#active.get(key)!
    addCount(this.#readers, name, -1)
    this.#active.delete(key)
    consumer.close()
    if (isPrivate || isDeleted) consumer.returnAll(false)
    if (isPrivate) this.#context.queues.discard(this.#client, name)
    if (consumer.isFinished) this.#consumers.delete(consumer.idPrefix)
  }

  /** Answers the queue that gets the messages of a topic or an exchange. */
  #bind({ exchange, routingKey: key }: Destination, headers: Headers, answer: Answer<Source>): void {
    const { queues, exchanges } = this.#context
    const client = this.#client
    const name = subscriptionQueueOf(client, headers)
    const isNamed = subscriptionNameOf(headers) !== undefined
    const isNew = name !== undefined && queues.topicOf(client, name) === undefined
    // ActiveMQ writes the wildcard for all further words as ">".
    const routingKey = exchange === mqttExchange ? key.replace(/(?<=^|\.)>$/, '#') : key
    const bind = (source: Source): void => {
      const request = { exchange, routingKey, destination: source.name, arguments: emptyTable }
      exchanges.bindQueue(client, request, (refusal) => {
        if (refusal && isNew) queues.delete(client, name, { ifUnused: true, ifEmpty: true }, () => answer(refusal))
        else if (refusal || !isNamed) answer(refusal ?? source)
        // The name of such a subscription does not depend on its destination, which may have changed.
        else exchanges.unbindOthers(client, request, (error) => answer(error ?? source))
      })
    }
    if (name === undefined) return this.#privateQueue(argumentsOfTexts(headers), this.#then(answer, bind))
    const isDurable = asksDurable(headers) || isNamed
    this.#namedQueue(name, headers, this.#then(answer, bind), { isDurable, isAutoDelete: !isDurable })
  }

  #namedQueue(name: string, headers: Headers, answer: Answer<Source>, defaults?: QueueDefaults): void {
    const found: Answer<FoundQueue> = (result) => answer(result instanceof AmqpError ? result : { name })
    ensureQueue(this.#context.queues, this.#client, name, headers, found, defaults)
  }

  #temporaryQueue(chosen: string, answer: Answer<Source>): void {
    const known = this.#temporary.get(chosen)
    if (known !== undefined) return answer({ name: known })
    const declared = ({ name }: Source): void => {
      this.#temporary.set(chosen, name)
      answer({ name })
    }
    this.#privateQueue(emptyTable, this.#then(answer, declared))
  }

  #privateQueue(given: FieldTable, answer: Answer<Source>): void {
    const declaration = { name: '', isDurable: false, isExclusive: true, isAutoDelete: false, arguments: given }
    this.#context.queues.declare(this.#client, declaration, (result) =>
      answer(result instanceof AmqpError ? result : { name: result.name, isPrivate: true }),
    )
  }

  /** The next step of a request, which runs only after a success, and while the client is connected. */
  #then<Result>(refuse: (error: AmqpError) => void, next: (result: Result) => void): Answer<Result> {
    return (result) => {
      if (result instanceof AmqpError) refuse(result)
      else if (this.#client.state === 'connected') next(result)
      else refuse(new AmqpError('connectionForced', 'the connection has closed'))
    }
  }
}

function optionsOf(headers: Headers, { kind }: Destination): ConsumerOptions {
  const ack = ackModes.find((mode) => mode === (headers.get('ack') ?? 'auto'))
  if (ack === undefined) throw invalid(`the header 'ack' must be one of ${ackModes.join(', ')}`)
  const name = headers.has('prefetch-count') ? 'prefetch-count' : 'activemq.prefetchSize'
  // Artemis sends the next message after each ACK if the window has no bytes.
  const count = headers.get('consumer-window-size') === '0' ? '1' : (headers.get(name) ?? '0')
  if (!/^\d+$/.test(count)) throw invalid(`the header '${name}' must be a whole number of 0 or more`)
  const prefetch = ack === 'auto' ? unlimited : Math.min(Number(count) || unlimited, unlimited)
  return {
    id: headers.get('id'),
    destination: headers.get('destination')!,
    isBound: kind === 'exchange',
    ack,
    prefetch,
    isSingleActive: flagOf(headers, 'activemq.exclusive'),
  }
}
