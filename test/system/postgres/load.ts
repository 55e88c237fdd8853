import { expect, onTestFinished } from 'vitest'
import { check, type Verdict } from '../prove/checker.ts'
import { Client } from '../prove/client.ts'
import { History } from '../prove/history.ts'
import { SeededRandom } from '../../support/random.ts'
import { bySize } from '../../support/size.ts'
import type { Broker } from './broker.ts'

export const patience = { timeout: 90_000, interval: 50 }
const tickMs = 25
/**
 * The load is full while a test waits for progress, and for `moreTicks`, which the next failure interrupts. After them only one in
 * `idleTicks` publishes, which leaves the cores to the brokers that start.
 */
const pace = { moreTicks: 40, idleTicks: bySize(10, 1) }
const window = 20
/** Correct answers while a node or the database is unavailable. */
const unavailable = /refused CONNECT with (136|137|151) |sent DISCONNECT 0x(88|89|8b|8e|97|9c|9d) /

/** Persistent clients that publish and subscribe with QoS 1 and 2, and reconnect to any broker. They end with the test. */
export class Load {
  readonly #history = new History()
  readonly #brokers: readonly Broker[]
  readonly #random: SeededRandom
  readonly #publishers = [0, 1, 2, 3].map((at) => this.#client('publisher', at))
  readonly #subscribers = [0, 1, 2, 3].map((at) => this.#client('subscriber', at))
  readonly #clients = [...this.#publishers, ...this.#subscribers]
  readonly #places = new Map<Client, Broker>()
  #avoided: Broker | undefined
  #isLoading = false
  #probes = 0
  #ticks = 0
  /** The last tick with the full load. */
  #busyUntil = 0

  constructor(brokers: readonly Broker[], seed: number) {
    this.#brokers = brokers
    this.#random = new SeededRandom(seed)
  }

  async start(): Promise<void> {
    const timer = setInterval(() => this.#tick(), tickMs)
    onTestFinished(() => {
      clearInterval(timer)
      for (const client of this.#clients) client.crash()
    })
    for (const [at, client] of this.#subscribers.entries()) {
      this.#history.subscribers.push(client.record)
      client.subscribe('load/#', at === 0 ? 1 : 2)
    }
    await this.#idle()
    this.#isLoading = true
    await this.progress()
  }

  /** Waits until each subscriber has received a new message of each publisher. */
  async progress(): Promise<void> {
    const { publications, subscribers } = this.#history
    const first = publications.length
    const counts = subscribers.map(({ received }) => received.length)
    const missing = (): string[] =>
      subscribers.flatMap(({ id, received }, at) => {
        const numbers = received.slice(counts[at]).filter((number) => number >= first)
        const heard = new Set(numbers.map((number) => publications[number]!.publisher))
        return this.#publishers.flatMap(({ record }) => (heard.has(record.id) ? [] : `${record.id} to ${id}`))
      })
    this.#busyUntil = Infinity
    await expect.poll(missing, patience).toEqual([])
    this.#stayBusy()
  }

  /** The clients of this broker change to others, as after their keep alive. Undefined: all brokers are used again. */
  avoid(broker: Broker | undefined): void {
    this.#avoided = broker
    for (const [client, place] of this.#places) if (place === broker) client.crash()
  }

  /** Connects a client with a will. @returns a function that waits until it has found its session at another broker */
  async sessionAt(broker: Broker): Promise<(other: Broker) => Promise<void>> {
    const client = this.#client('probe', this.#probes++)
    const will = { publisher: client.record.id, topic: 'load/will', qos: 2, bytes: 20, kind: 'will' } as const
    const connect = (...args: Parameters<Client['connect']>): Promise<void> =>
      expect.poll(() => (client.isOffline ? client.connect(...args) : client.isOnline), patience).toBe(true)
    await connect(broker.port, { publication: this.#history.publication(will), delaySeconds: 0 })
    this.#stayBusy()
    return async ({ port }) => {
      client.crash()
      await connect(port)
      client.leave()
    }
  }

  /** Stops publishing, and checks that everything acknowledged arrives: with QoS 2 once. */
  async verify(): Promise<Verdict> {
    this.#isLoading = false
    for (const client of this.#clients) this.#hold(client, false)
    await this.#idle()
    const findings = (): string[] =>
      check(this.#history)
        .findings.map(({ kind, what }) => `${kind}: ${what}`)
        // A cluster does not keep the order for a publisher that changes nodes during a failure.
        .filter((text) => !unavailable.test(text) && !(this.#brokers.length > 1 && text.startsWith('out of order')))
        .slice(0, 30)
    await expect.poll(findings, { timeout: 30_000, interval: 1000 }).toEqual([])
    return check(this.#history)
  }

  /** The number of the next message, as in findings. */
  get published(): number {
    return this.#history.publications.length
  }

  #idle(): Promise<void> {
    const waiting = (): string[] => this.#clients.flatMap(({ isIdle, record }) => (isIdle ? [] : record.id))
    return expect.poll(waiting, patience).toEqual([])
  }

  #stayBusy(): void {
    this.#busyUntil = this.#ticks + pace.moreTicks
  }

  #tick(): void {
    const random = this.#random
    const usable = this.#brokers.filter((broker) => broker.port !== 0 && broker !== this.#avoided)
    for (const client of this.#clients) {
      if (!client.isOffline || usable.length === 0 || !random.once(8)) continue
      const broker = random.pick(usable)
      this.#places.set(client, broker)
      client.connect(broker.port)
    }
    this.#ticks++
    if (!this.#isLoading || (this.#ticks > this.#busyUntil && this.#ticks % pace.idleTicks !== 0)) return
    for (const client of this.#clients.filter(({ isOnline }) => isOnline))
      if (random.once(200)) client.crash()
      else if (random.once(4)) this.#hold(client, random.once(4))
    for (const client of this.#publishers) for (let left = random.below(6); left > 0; left--) this.#publish(client)
  }

  #publish({ isOnline, publisher, record: { id } }: Client): void {
    if (!isOnline || publisher.size >= window) return
    const bytes = this.#random.once(100) ? 8192 : 10 + this.#random.below(100)
    const qos = this.#random.once(2) ? 1 : 2
    publisher.publish(this.#history.publication({ publisher: id, topic: `load/${id}`, qos, bytes }))
  }

  /** Delays acknowledgements, so that failures find messages in flight. */
  #hold(client: Client, holds: boolean): void {
    client.publisher.hold(holds)
    client.receiver.hold(holds)
  }

  #client(role: string, at: number): Client {
    return new Client({ id: `${role}-${at}`, version: at % 2 === 0 ? 5 : 4 }, this.#history)
  }
}
