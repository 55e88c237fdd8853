import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import type { SeededRandom } from '../../../support/random.ts'
import { AmqpTestConnection, type Call, call, type ConnectionEvents, type Dial } from './connection.ts'
import { AmqpHistory, type AmqpPublication, bodyOf, propertiesOf } from './history.ts'
import {
  consumedQueues,
  declarations,
  fixedRoutes,
  lateBinding,
  lateQueue,
  rejectingQueue,
  type Route,
  temporaryQueue,
} from './topology.ts'

interface Client {
  readonly name: string
  connection?: AmqpTestConnection
  connect(): AmqpTestConnection
  /** Called while its connection is idle. */
  act(connection: AmqpTestConnection): void
  isWaiting?(): boolean
}

/** A correct client is closed only because a node stops, or a node or the replica cannot be reached, and its consumers are never cancelled. */
const outage = /^(320|506) |^404 .*\bnode\b|^406 .*the replica is unreachable/
const mostUnconfirmed = 50
const mostRoutes = 200
const mostLateQueues = 4

/** AMQP publishers and consumers that crash and reconnect. They act only in `step`, so they also run in simulations. */
export class AmqpLoad {
  readonly history = new AmqpHistory()
  /** From now on, nothing is published, and no client crashes. A client connects again only if the broker tells it to. */
  isEnding = false
  /** Calls back when the guarantees cover a binding that the broker has just confirmed. */
  whenKnown = (then: () => void): void => then()
  readonly #dial: Dial
  readonly #random: SeededRandom
  readonly #log: (line: string) => void
  readonly #lateRoutes: Route[] = []
  readonly #clients: Client[]
  #isDeclared = false
  #keys = 0
  #lateQueues = 0

  constructor(dial: Dial, random: SeededRandom, log: (line: string) => void = () => {}) {
    this.#dial = dial
    this.#random = random
    this.#log = log
    const queues = [...consumedQueues, consumedQueues[0]!]
    this.#clients = [
      this.#binder(),
      ...[false, false, true].map((isTransactional, at) => this.#publisher(`publisher ${at}`, isTransactional)),
      ...queues.map((queue, at) => this.#consumer(queue, at === 0)),
      { name: 'the listener', connect: () => this.#connect('the listener', temporaryQueue), act: () => {} },
    ]
  }

  get isDeclared(): boolean {
    return this.#isDeclared
  }

  /** The clients that lack a connection or an answer. */
  get waiting(): string[] {
    return this.#clients.filter((one) => !one.connection?.isIdle || one.isWaiting?.()).map(({ name }) => name)
  }

  step(): void {
    for (const client of this.#isDeclared ? this.#clients : this.#clients.slice(0, 1)) {
      const { connection } = client
      if (connection?.isClosed !== false) {
        if (this.isEnding || this.#oneIn(3)) client.connection = client.connect()
      } else if (!this.isEnding && this.#oneIn(100)) connection.drop()
      else if (connection.isIdle) client.act(connection)
    }
  }

  end(): void {
    for (const { connection } of this.#clients) connection?.drop()
  }

  #binder(): Client {
    const name = 'the declaring client'
    return {
      name,
      // Most connections declare nothing, because a declaration would repair a lost binding.
      connect: () => this.#connect(name, !this.#isDeclared || this.#oneIn(4) ? declarations : []),
      act: (connection) => {
        this.#isDeclared = true
        if (this.isEnding || this.#lateRoutes.length >= mostRoutes || !this.#oneIn(5)) return
        if (this.#lateQueues < mostLateQueues && this.#oneIn(8)) return this.#addQueue(connection)
        const [bind, route] = lateBinding(`key.${this.#keys++}`)
        this.#log(`${name}: binds ${route.routingKey}`)
        connection.ask(bind, () => {
          this.#log(`${name}: has bound ${route.routingKey}`)
          this.whenKnown(() => this.#lateRoutes.push(route))
        })
      },
    }
  }

  #addQueue(connection: AmqpTestConnection): void {
    const queue = `new.${this.#lateQueues}`
    const [declare, route] = lateQueue(queue)
    this.#log(`the declaring client: declares ${queue}`)
    connection.ask(declare, () => {
      this.#lateQueues++
      this.whenKnown(() => {
        this.#lateRoutes.push(route)
        this.#clients.push(this.#consumer(queue, false))
      })
    })
  }

  #publisher(name: string, isTransactional: boolean): Client {
    const random = this.#random
    const open = new Map<number, AmqpPublication>()
    let lastTag = 0
    const confirmed = (tag: number, isMultiple: boolean, isAccepted: boolean): void => {
      if (!open.has(tag)) this.history.incident('misbehaved', `${name} gets a confirm for the unknown tag ${tag}`)
      for (const [one, publication] of open) {
        if (isMultiple ? one > tag : one !== tag) continue
        publication.isConfirmed = isAccepted
        open.delete(one)
        this.#log(
          `${name}: ${isAccepted ? 'ack' : 'nack'} of ${publication.number} (${publication.route.exchange} ${publication.route.routingKey})`,
        )
      }
    }
    return {
      name,
      isWaiting: () => open.size > 0,
      connect: () => {
        open.clear()
        lastTag = 0
        return this.#connect(name, [isTransactional ? call(methods.txSelect) : call(methods.confirmSelect)], {
          confirmed,
        })
      },
      act: (connection) => {
        if (this.isEnding || open.size >= mostUnconfirmed) return
        for (let count = random.below(3); count > 0; count--) {
          const late = this.#lateRoutes
          const routes = late.length === 0 ? fixedRoutes : [...fixedRoutes, late.at(-1)!, random.pick(late)]
          const publication = this.history.publication(random.pick(routes), random.pick([0, 20, 20, 300, 300, 5000]))
          const { exchange, routingKey } = publication.route
          open.set(++lastTag, publication)
          connection.publish(exchange, routingKey, propertiesOf(publication), bodyOf(publication))
        }
        if (isTransactional && open.size > 0)
          connection.ask(call(methods.txCommit), () => confirmed(lastTag, true, true))
      },
    }
  }

  /** @param isPolling it uses `basic.get` */
  #consumer(queue: string, isPolling: boolean): Client {
    const name = `the ${isPolling ? 'poller' : 'consumer'} of ${queue}`
    const held: { deliveryTag: number; properties: Buffer; body: Buffer }[] = []
    return {
      name,
      isWaiting: () => held.length > 0,
      connect: () => {
        held.length = 0
        const prefetch = call(methods.basicQos, { prefetchCount: this.#random.pick([0, 3, 50]) })
        return this.#connect(name, isPolling ? [] : [prefetch, call(methods.basicConsume, { queue })], {
          delivered: (one) => held.push(one),
        })
      },
      act: (connection) => {
        if (!this.isEnding && !this.#oneIn(3)) return
        // A message counts only when it is settled, so one that is requeued, or held in a crash, must come again.
        for (const { deliveryTag, properties, body } of held.splice(0)) {
          const requeue = !this.isEnding && this.#oneIn(10)
          if (!requeue) this.history.delivered(queue, properties, body)
          if (requeue || queue === rejectingQueue) connection.tell(call(methods.basicReject, { deliveryTag, requeue }))
          else connection.tell(call(methods.basicAck, { deliveryTag }))
        }
        if (isPolling && !this.isEnding) connection.ask(call(methods.basicGet, { queue }))
      },
    }
  }

  #connect(name: string, setup: readonly Call[], events: Partial<ConnectionEvents> = {}): AmqpTestConnection {
    const ended = (code: number, text: string): void => {
      this.#log(`${name}: closed with ${code} ${text}`)
      if (!outage.test(`${code} ${text}`)) this.history.incident('misbehaved', `${name} is closed with ${code} ${text}`)
    }
    return new AmqpTestConnection(this.#dial, setup, { ...events, ended })
  }

  #oneIn(count: number): boolean {
    return this.#random.below(count) === 0
  }
}
