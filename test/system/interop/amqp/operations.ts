// Random operations, among them wrong ones, whose results do not depend on timing. For that, each queue has its own channel for
// deliveries, and at most one consumer that gets messages, and a queue with a length limit has its own queue for dead letters.
// The operations also avoid the intended differences, which differences.ts lists.
import type { Method } from '../../../../src/protocols/amqp/wire/method.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { encodeContentProperties } from '../../../../src/base/message/amqp/content-properties.ts'
import {
  encodeTable,
  type FieldTable,
  type FieldValue,
  timestampField,
} from '../../../../src/base/message/amqp/field-table.ts'
import { SeededRandom } from '../../../support/random.ts'
import { type Operation, operation, type Received } from './session.ts'

export const tableOf = (fields: Readonly<Record<string, FieldValue>>): FieldTable => new Map(Object.entries(fields))

const types = ['direct', 'fanout', 'topic', 'topic', 'headers']
const predeclared = ['amq.direct', 'amq.fanout', 'amq.headers']
const words = ['a', 'a', 'a', 'b', 'b', 'c']
const oddWords = ['', '+', 'a/b', 'a$', 'é', 'a b', 'a~', 'a*', '#', '*']
const headerValues: readonly FieldValue[] = ['one', 'one', 'two', 1, true]
const typedHeaders = { none: null, list: [1.5, 'é', [false]], map: tableOf({ at: timestampField(7) }), big: 2n ** 60n }

/** What is known about the channel that takes the deliveries of a queue. */
class Worker {
  tags: number[] = []
  consumers: string[] = []
  isTransactional = false
  /** The consumers of the unsettled deliveries. RabbitMQ settles those of one consumer after those of another. */
  readonly sources = new Set<unknown>()
}

export class Operations {
  readonly queues: readonly string[]
  readonly exchanges: readonly string[]
  readonly #random: SeededRandom
  readonly #prefix: string
  /** The usual declaration of each queue and exchange. */
  readonly #declarations = new Map<string, Operation>()
  readonly #bindings: Operation[] = []
  readonly #workers = new Map<string, Worker>()
  /** Operations that come before the next random one. */
  readonly #planned: Operation[] = []
  /** So many of the first exchanges have an alternate exchange. They have no bindings with other exchanges. */
  readonly #alternates: number
  /** The first queue refuses messages when it is full. It gets them only from the default exchange; see job-operations.ts. */
  readonly #rejects: boolean
  /** Messages do not arrive in batches then, because only godwit sorts a batch before it serves a waiting consumer. */
  readonly #hasPriorities: boolean
  /** Otherwise keys can be empty, which a topic of MQTT cannot. */
  readonly #usesMqttTopics: boolean
  #count = 0

  /** @param prefix begins the name of each queue and exchange */
  constructor(seed: number, prefix: string) {
    this.#random = new SeededRandom(seed)
    this.#prefix = prefix
    this.#usesMqttTopics = this.#random.once(2)
    this.#hasPriorities = this.#random.once(4)
    this.#alternates = this.#random.pick([0, 0, 1, 2])
    this.#rejects = this.#random.once(4)
    this.queues = ['q', 'q.1', 'q@é/+', 'dead'].map((name) => prefix + name)
    this.exchanges = ['x', 'x.1', 'x/#'].map((name) => prefix + name)
    for (const name of this.exchanges) this.#declarations.set(name, this.#declareExchange(name))
    for (const name of this.queues) this.#declarations.set(name, this.#declareQueue(name))
    this.#planned.push(...this.#declarations.values(), ...Array.from({ length: 6 }, () => this.#bind()))
    this.#planned.push(operation('a/confirms', methods.confirmSelect, {}), operation('a/tx', methods.txSelect, {}))
  }

  next(): Operation {
    if (this.#planned.length > 0) return this.#planned.shift()!
    const kind = this.#random.below(20)
    return kind < 8 ? this.#publishAny() : kind < 16 ? this.#work() : kind < 19 ? this.#manage() : this.#mistake()
  }

  /** Takes what both brokers have answered to an operation. */
  learn(done: Operation, received: readonly Received[]): void {
    const worker = this.#worker(done.channel)
    const { deliveryTag, multiple } = done.fields
    if (typeof deliveryTag === 'number')
      worker.tags = worker.tags.filter((tag) => (multiple ? deliveryTag > 0 && tag > deliveryTag : tag !== deliveryTag))
    if (done.method === methods.basicRecover) worker.tags = []
    if (worker.tags.length === 0 && !worker.isTransactional) worker.sources.clear()
    for (const { channel, method, fields } of received) {
      const its = this.#worker(channel)
      if (method === methods.txSelectOk) its.isTransactional = true
      if (fields.redelivered !== undefined) its.sources.add(fields.consumerTag)
      if (method === methods.basicDeliver || method === methods.basicGetOk) its.tags.push(fields.deliveryTag as number)
      else if (method === methods.basicConsumeOk) its.consumers.push(fields.consumerTag as string)
      else if (method === methods.basicCancel || method === methods.basicCancelOk)
        its.consumers = its.consumers.filter((tag) => tag !== fields.consumerTag)
      else if (method === methods.channelClose || method === methods.channelCloseOk) this.#closed(channel)
      else if (method === methods.connectionClose && channel.startsWith('a/'))
        for (const name of ['a/confirms', 'a/tx', ...this.#workers.keys()]) this.#closed(name)
      // Most operations should find their queue or exchange.
      const missing = fields.replyCode === 404 && /'(.*?)'/.exec(fields.replyText as string)?.[1]
      if (missing && this.#declarations.has(missing)) this.#planned.push(this.#declarations.get(missing)!)
    }
  }

  /** A queue of RabbitMQ can crash when it gets a rejection for an earlier queue of the same name. */
  deleted(queue: string): void {
    const channel = `a/${queue}`
    const ack = operation(channel, methods.basicAck, { multiple: true })
    this.#planned.unshift(ack, operation(channel, methods.channelClose, { replyCode: 200 }))
  }

  #worker(channel: string): Worker {
    if (!this.#workers.has(channel)) this.#workers.set(channel, new Worker())
    return this.#workers.get(channel)!
  }

  #closed(channel: string): void {
    this.#workers.delete(channel)
    if (channel === 'a/confirms') this.#planned.push(operation(channel, methods.confirmSelect, {}))
    if (channel === 'a/tx') this.#planned.push(operation(channel, methods.txSelect, {}))
  }

  #declareExchange(exchange: string): Operation {
    const random = this.#random
    return operation('a/admin', methods.exchangeDeclare, {
      exchange,
      type: random.pick(types),
      durable: random.once(2),
      autoDelete: random.once(6),
      internal: random.once(15),
      arguments: tableOf(this.#hasAlternate(exchange) ? { 'alternate-exchange': random.pick(this.exchanges) } : {}),
    })
  }

  #declareQueue(queue: string): Operation {
    const random = this.#random
    const given: Record<string, FieldValue> = {}
    const deadLetters = this.queues.at(-1)!
    if (queue === this.queues[0] && !random.once(4)) {
      given['x-max-length'] = random.below(4) + (this.#rejects ? 1 : 0)
      if (this.#rejects || random.once(2)) given['x-overflow'] = this.#rejects ? 'reject-publish' : 'drop-head'
      if (random.once(2))
        Object.assign(given, { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': deadLetters })
    } else if (queue !== deadLetters) {
      if (this.#hasPriorities) given['x-max-priority'] = 1 + random.below(9)
      else if (!random.once(4)) given['x-dead-letter-exchange'] = random.once(4) ? '' : this.#exchange()
      if ('x-dead-letter-exchange' in given && random.once(2))
        given['x-dead-letter-routing-key'] = this.#key(given['x-dead-letter-exchange'] as string)
    }
    if (random.once(5)) given['x-single-active-consumer'] = true
    if (random.once(5)) given['x-queue-type'] = 'classic'
    const flags = {
      durable: random.once(2),
      exclusive: random.once(5),
      autoDelete: random.once(6) && !('x-max-length' in given),
    }
    return operation(flags.exclusive || random.once(3) ? 'a/admin' : 'b/admin', methods.queueDeclare, {
      queue,
      ...flags,
      arguments: tableOf(given),
    })
  }

  #hasAlternate(exchange: string): boolean {
    return this.exchanges.slice(0, this.#alternates).includes(exchange)
  }

  /** A queue that any message may reach. */
  #target(): string {
    return this.#random.pick(this.queues.slice(this.#rejects ? 1 : 0, -1))
  }

  #exchange(): string {
    if (this.#usesMqttTopics && this.#random.once(4)) return 'amq.topic'
    return this.#random.pick(this.#random.once(5) ? predeclared : this.exchanges)
  }

  #key(exchange: string, wildcards: readonly string[] = []): string {
    const random = this.#random
    if (exchange === '') return this.#target()
    const word = (): string => random.pick(random.once(8) ? oddWords : [...words, ...wildcards])
    const key = Array.from({ length: random.pick([0, 1, 1, 1, 1, 2, 2, 3]) }, word).join('.')
    return key === '' && this.#usesMqttTopics ? 'a' : key
  }

  #headers(): Record<string, FieldValue> {
    const names = ['h', 'i', 'x-j'].filter(() => this.#random.once(2))
    return Object.fromEntries(names.map((name) => [name, this.#random.pick(headerValues)]))
  }

  #bind(): Operation {
    const random = this.#random
    const exchange = this.#exchange()
    const matching = { ...this.#headers(), 'x-match': random.pick(['all', 'any', 'all-with-x', 'any-with-x']) }
    const given = random.pick([{}, this.#headers(), matching, matching])
    const fields = { routingKey: this.#key(exchange, ['*', '*', '#', '#', '#']), arguments: tableOf(given) }
    const binding =
      !this.#hasAlternate(exchange) && random.once(4)
        ? operation('a/admin', methods.exchangeBind, {
            ...fields,
            source: exchange,
            destination: random.pick(this.exchanges.slice(this.#alternates)),
          })
        : operation('a/admin', methods.queueBind, { ...fields, exchange, queue: this.#target() })
    this.#bindings.push(binding)
    return binding
  }

  #publishAny(): Operation {
    const random = this.#random
    if (random.once(6)) {
      const { fields, ...rest } = this.#publish('a/confirms')
      return { ...rest, fields: { ...fields, exchange: '', routingKey: this.queues[0] } }
    }
    // godwit counts a message at once, but it overtakes others only when it is on disk, which a publisher without confirms cannot see.
    const withoutConfirms = this.#hasPriorities ? ['a/confirms', 'a/confirms'] : ['a/plain', 'b/plain']
    const channel = random.pick([...withoutConfirms, 'a/confirms', 'a/confirms', 'a/tx'])
    if (channel === 'a/tx') {
      const more = Array.from({ length: this.#hasPriorities ? 0 : random.below(4) }, () => this.#publish(channel))
      this.#planned.push(...more, operation(channel, random.once(4) ? methods.txRollback : methods.txCommit, {}))
    }
    return this.#publish(channel)
  }

  #publish(channel: string, wrong?: object): Operation {
    const random = this.#random
    const exchange = wrong || random.once(3) ? '' : this.#exchange()
    const keys = (): FieldValue[] =>
      Array.from({ length: random.below(4) }, () => (random.once(12) ? 7 : this.#key(exchange)))
    const copies = Object.fromEntries(['BCC', 'CC'].filter(() => random.once(3)).map((name) => [name, keys()]))
    const properties = encodeContentProperties({
      deliveryMode: random.pick([undefined, 1, 2]),
      priority: random.once(2) ? random.below(12) : undefined,
      headers: random.once(4)
        ? undefined
        : encodeTable(tableOf({ ...copies, ...this.#headers(), ...(random.once(8) && typedHeaders) })),
      ...(random.once(8) && { correlationId: Buffer.of(0, 255), replyTo: Buffer.from('r'), type: Buffer.from('t') }),
      ...(random.once(8) && { expiration: Buffer.from('3600000'), contentType: Buffer.from('text/plain') }),
      ...wrong,
    })
    const fields = { exchange, routingKey: this.#key(exchange), mandatory: random.once(2) }
    return { ...operation(channel, methods.basicPublish, fields), content: { properties, body: `m${++this.#count}` } }
  }

  #work(): Operation {
    const random = this.#random
    const queue = random.pick(this.queues)
    const channel = `a/${queue}`
    const { tags, consumers, sources, isTransactional } = this.#worker(channel)
    const given = this.#declarations.get(queue)!.fields.arguments as FieldTable
    const isLimited = given.has('x-max-length')
    const mayRequeue = !isLimited || consumers.length === 0
    const end = operation(channel, random.once(3) ? methods.txRollback : methods.txCommit, {})
    if (tags.length > 0 && random.once(2)) {
      if (isTransactional) this.#planned.push(end)
      const [deliveryTag, multiple, requeue] = [random.pick(tags), random.once(3), mayRequeue && random.once(2)]
      return random.pick([
        operation(channel, methods.basicAck, { deliveryTag: multiple && requeue ? 0 : deliveryTag, multiple }),
        operation(channel, methods.basicNack, { deliveryTag, multiple: multiple && sources.size === 1, requeue }),
        operation(channel, methods.basicNack, { deliveryTag, multiple: multiple && sources.size === 1, requeue }),
        operation(channel, methods.basicReject, { deliveryTag, requeue }),
      ])
    }
    if (random.once(20)) return operation(channel, methods.channelClose, { replyCode: 200 })
    if (mayRequeue && sources.size <= 1 && random.once(20))
      return operation(channel, methods.basicRecover, { requeue: true })
    if (!isLimited && random.once(20)) return operation(channel, methods.txSelect, {})
    if (random.once(30)) return end
    if (random.once(2)) return operation(channel, methods.basicGet, { queue, noAck: random.once(6) })
    return this.#changeConsumers(channel, queue, given.has('x-single-active-consumer'))
  }

  #changeConsumers(channel: string, queue: string, isSingleActive: boolean): Operation {
    const random = this.#random
    const { tags, consumers } = this.#worker(channel)
    const consume = (exclusive: boolean): Operation =>
      operation(channel, methods.basicConsume, {
        queue,
        consumerTag: `c${++this.#count}`,
        exclusive,
        noAck: random.once(8),
      })
    const qos = (global: boolean): Operation =>
      operation(channel, methods.basicQos, { prefetchCount: random.below(4), global })
    if (consumers.length === 0) {
      this.#planned.push(
        qos(false),
        ...(tags.length === 0 && random.once(3) ? [qos(true)] : []),
        consume(!isSingleActive && random.once(8)),
      )
      return operation(channel, methods.basicQos, { global: true })
    }
    if (random.once(isSingleActive ? 2 : 6)) return consume(!isSingleActive)
    return operation(channel, methods.basicCancel, { consumerTag: random.pick(consumers) })
  }

  #manage(): Operation {
    const random = this.#random
    const channel = random.once(4) ? 'b/admin' : 'a/admin'
    const [queue, exchange] = [random.pick(this.queues), random.pick(this.exchanges)]
    const [binding, noWait] = [random.pick(this.#bindings), random.once(5)]
    if (random.once(3)) return { ...this.#bind(), channel }
    const unbind = binding.method === methods.queueBind ? methods.queueUnbind : methods.exchangeUnbind
    return random.pick([
      { ...binding, channel },
      { ...binding, method: unbind },
      { ...binding, method: unbind },
      this.#declarations.get(queue)!,
      this.#declarations.get(exchange)!,
      operation(channel, methods.queueDeclare, { queue, passive: true, noWait }),
      operation(channel, methods.exchangeDeclare, { exchange, passive: true, noWait }),
      operation(channel, methods.queuePurge, { queue, noWait }),
      operation(channel, methods.queueDelete, { queue, ifUnused: random.once(2), ifEmpty: random.once(2), noWait }),
      operation(channel, methods.exchangeDelete, { exchange, ifUnused: random.once(2), noWait }),
    ])
  }

  #mistake(): Operation {
    const random = this.#random
    const channel = 'b/admin'
    const [queue, exchange] = [random.pick(this.queues), random.pick(this.exchanges)]
    const missing = `${this.#prefix}missing`
    const wrongArguments = random.pick<Record<string, FieldValue>>([
      { 'x-max-length': -1 },
      { 'x-max-length': 'many' },
      { 'x-max-length-bytes': -1 },
      { 'x-message-ttl': -1 },
      { 'x-message-ttl': '1000' },
      { 'x-expires': 0 },
      { 'x-max-priority': 256 },
      { 'x-overflow': 'other' },
      { 'x-queue-type': 'other' },
      { 'x-queue-type': 'quorum' },
      { 'x-queue-type': 'stream' },
      { 'x-dead-letter-exchange': 1 },
      { 'x-dead-letter-routing-key': 'key' },
      { 'x-single-active-consumer': 'yes' },
    ])
    const other = random.once(2) ? this.#declareQueue(queue) : this.#declareExchange(exchange)
    // The other declaration succeeds if the name is free, and is then undone, so that the usual one stays true.
    const undo: Method = other.method === methods.queueDeclare ? methods.queueDelete : methods.exchangeDelete
    if (random.once(4)) {
      const usual = this.#declarations.get((other.fields.queue ?? other.fields.exchange) as string)!
      if (random.once(4)) this.#planned.push(operation('a/admin', undo, { queue, exchange }), usual)
      this.#planned.unshift(other)
      return usual
    }
    if (random.once(8))
      return this.#publish(
        'b/plain',
        random.pick([{ expiration: Buffer.from('soon') }, { userId: Buffer.from('other') }]),
      )
    if (random.once(20)) {
      const fields = { queue, exchange: 'amq.headers', arguments: tableOf({ 'x-match': 'some' }) }
      this.#planned.push(operation('a/admin', methods.queueBind, fields))
      return this.#declarations.get(queue)!
    }
    return random.pick([
      operation(channel, methods.queueDeclare, { queue: missing, arguments: tableOf(wrongArguments) }),
      operation(channel, methods.queueDeclare, { queue: missing, arguments: tableOf(wrongArguments) }),
      operation(channel, methods.queueDeclare, { queue: 'amq.mine' }),
      operation(channel, random.pick([methods.queueDelete, methods.queuePurge]), { queue: missing }),
      operation(channel, methods.exchangeDeclare, {
        exchange: random.pick(['', 'amq.mine', 'amq.topic']),
        type: 'direct',
      }),
      operation(channel, methods.exchangeDeclare, { exchange: missing, type: 'other' }),
      operation(channel, methods.exchangeDelete, { exchange: random.pick(['', 'amq.topic', missing]) }),
      operation(channel, methods.queueBind, { queue, exchange: random.pick(['', missing]) }),
      operation(channel, methods.queueBind, { queue: missing, exchange }),
      operation(channel, methods.queueUnbind, {
        queue: missing,
        exchange: random.pick(['', missing]),
      }),
      operation(channel, methods.exchangeBind, { source: exchange, destination: random.pick(['', missing]) }),
      operation(channel, methods.exchangeUnbind, { source: random.pick(['', missing]), destination: exchange }),
      operation(channel, random.pick([methods.basicGet, methods.basicConsume]), { queue: missing }),
      operation(channel, methods.basicCancel, { consumerTag: 'unknown' }),
      operation(channel, methods.basicQos, { prefetchSize: 1 }),
      operation(channel, methods.basicRecover, { requeue: false }),
      operation(`a/${queue}`, methods.basicAck, { deliveryTag: 1000, multiple: random.once(2) }),
      operation('a/confirms', methods.txSelect, {}),
      operation('a/tx', methods.confirmSelect, {}),
      operation('a/admin', methods.basicQos, { prefetchSize: 1 }),
    ])
  }
}
