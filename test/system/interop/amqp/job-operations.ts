// Random operations of a job system, which those of operations.ts avoid: a quorum queue with priorities and a job that always fails,
// and a short queue that refuses messages, both bound to one exchange. The worker has one job at a time.
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { encodeContentProperties } from '../../../../src/base/message/amqp/content-properties.ts'
import type { FieldValue } from '../../../../src/base/message/amqp/field-table.ts'
import { SeededRandom } from '../../../support/random.ts'
import { tableOf } from './operations.ts'
import { type Operation, operation, type Received } from './session.ts'

const publisher = 'a/confirms'
const worker = 'a/worker'
const failingJob = 'm3'

export class JobOperations {
  readonly queues: readonly [jobs: string, short: string, failed: string, refused: string, synced: string]
  readonly exchanges: readonly [string]
  readonly #random: SeededRandom
  readonly #planned: Operation[]
  /** The job that the worker has. */
  #held: { readonly deliveryTag: number; readonly fails: boolean } | undefined
  #count = 0

  /** @param prefix begins the name of each queue and exchange */
  constructor(seed: number, prefix: string) {
    this.#random = new SeededRandom(seed)
    this.queues = [`${prefix}jobs`, `${prefix}short`, `${prefix}failed`, `${prefix}refused`, `${prefix}synced`]
    this.exchanges = [`${prefix}all`]
    const [jobs, short, failed, refused, synced] = this.queues
    const [exchange] = this.exchanges
    const declare = (queue: string, given: Record<string, FieldValue> = {}): Operation =>
      operation(publisher, methods.queueDeclare, { queue, durable: true, arguments: tableOf(given) })
    const to = (queue: string): object => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': queue })
    const overflow = seed % 2 === 0 ? 'reject-publish-dlx' : 'reject-publish'
    this.#planned = [
      declare(failed),
      declare(refused),
      declare(synced),
      declare(jobs, { 'x-queue-type': 'quorum', ...to(failed) }),
      declare(short, { 'x-max-length': 1 + this.#random.below(3), 'x-overflow': overflow, ...to(refused) }),
      operation(publisher, methods.exchangeDeclare, { exchange, type: 'fanout' }),
      ...[jobs, short].map((queue) => operation(publisher, methods.queueBind, { queue, exchange })),
      operation(publisher, methods.confirmSelect, {}),
      ...Array.from({ length: 12 }, () => this.#publish()).flat(),
      operation(worker, methods.basicQos, { prefetchCount: 1 }),
      operation(worker, methods.basicConsume, { queue: jobs, consumerTag: 'worker' }),
    ]
  }

  next(): Operation {
    if (this.#planned.length > 0) return this.#planned.shift()!
    const random = this.#random
    if (this.#held !== undefined && (this.#held.fails || random.once(3))) {
      const { deliveryTag, fails } = this.#held
      this.#held = undefined
      if (fails || random.once(8)) return operation(worker, methods.basicReject, { deliveryTag, requeue: true })
      return operation(worker, methods.basicAck, { deliveryTag })
    }
    if (random.once(2)) {
      this.#planned.push(...this.#publish())
      return this.next()
    }
    return operation('a/reader', methods.basicGet, { queue: random.pick(this.queues.slice(1, -1)), noAck: true })
  }

  /** Takes what both brokers have answered to an operation. */
  learn(_: Operation, received: readonly Received[]): void {
    const fields = received.find(({ method }) => method === methods.basicDeliver)?.fields
    if (fields) this.#held = { deliveryTag: fields.deliveryTag as number, fails: fields.body === failingJob }
  }

  deleted(queue: string): void {
    throw new Error(`both brokers lack the queue ${queue}`)
  }

  #publish(): Operation[] {
    const random = this.#random
    const [jobs, short] = this.queues
    const body = `m${++this.#count}`
    const isForAll = body === failingJob || !random.once(3)
    const route = isForAll ? { exchange: this.exchanges[0] } : { routingKey: random.pick([jobs, short]) }
    const properties = encodeContentProperties({ deliveryMode: 2, priority: random.pick([undefined, 0, 4, 5, 9, 200]) })
    const content = { properties, body }
    if (!random.once(4)) return [{ ...operation(publisher, methods.basicPublish, route), content }]
    // godwit counts a job at once, but other jobs pass it until it is synced. The confirm of a later message shows that it is.
    return [
      { ...operation('a/plain', methods.basicPublish, route), content },
      { ...operation(publisher, methods.basicPublish, { routingKey: this.queues.at(-1)! }), content },
    ]
  }
}
