import assert from 'node:assert/strict'
import type { ByteStream, StreamEvents } from '../../../src/base/host.ts'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { amqpOf } from '../../protocols/amqp/support/client.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import type { Transport, TransportEvents } from '../../system/prove/amqp/connection.ts'
import { AmqpLoad } from '../../system/prove/amqp/load.ts'
import { OrderedChannel } from '../ordered-channel.ts'
import type { Process } from '../process.ts'

/** The AMQP clients of `npm run prove` on a simulated network. They reach all nodes, also while those do not reach each other. */
export class SimulatedAmqpClients {
  readonly load: AmqpLoad
  readonly #cluster: TestCluster
  readonly #sockets = new Map<TransportEvents, readonly [Machine, Process]>()
  /** Bindings that were made while a node was unreachable. By the guarantees, that node stores nothing for them until it knows them. */
  readonly #unknown: (() => void)[] = []
  #links = ''
  #wholeSinceMs = 0

  constructor(cluster: TestCluster, log: (line: string) => void) {
    this.#cluster = cluster
    this.load = new AmqpLoad((events) => this.#dial(events), cluster.random.fork(11), log)
    this.load.history.now = () => cluster.time.now()
    this.load.whenKnown = (then) => (this.#isSteady() ? then() : void this.#unknown.push(then))
  }

  declare(): void {
    for (let steps = 0; !this.load.isDeclared; steps++) {
      assert(steps < 600, 'the queues cannot be declared')
      this.work(1, 100)
    }
  }

  /** Lets the clients act so many times, with pauses of up to `pauseMs`. */
  work(steps: number, pauseMs: number): void {
    for (; steps > 0; steps--) {
      this.#step()
      this.#cluster.run(this.#cluster.random.below(pauseMs))
    }
  }

  /** Waits until all is answered and delivered. @returns the number of confirmed messages @throws when a guarantee is broken */
  finish(repair = (): void => {}): number {
    const { load } = this
    load.isEnding = true
    let [seen, quietMs] = [0, 0]
    while (
      quietMs < 90_000 &&
      load.waiting.length + load.history.findings.filter(({ kind }) => kind === 'lost').length > 0
    ) {
      repair()
      this.#step()
      this.#cluster.run(100)
      const now = load.history.publications.reduce((sum, { seenIn }) => sum + seenIn.size, 0)
      quietMs = now > seen ? 0 : quietMs + 100
      seen = now
    }
    const problems = [
      ...load.waiting.map((name) => `${name} gets no answer`),
      ...load.history.findings.map(({ what }) => what),
    ]
    const kinds = new Map(problems.toReversed().map((text) => [text.replace(/\d+/, ''), text]))
    assert(problems.length === 0, `${problems.length} problems: ${[...kinds.values()].join('; ')}`)
    return load.history.confirmed
  }

  #step(): void {
    for (const [events, [machine, process]] of this.#sockets)
      if (machine.process !== process && this.#sockets.delete(events)) events.closed()
    if (this.#isSteady()) for (const then of this.#unknown.splice(0)) then()
    this.load.step()
  }

  /** Whether all nodes have been linked for a while. */
  #isSteady(): boolean {
    const cluster = this.#cluster
    const machines = [...cluster.machines.values()]
    if (machines.length === 1) return true
    const isWhole =
      !cluster.isCut &&
      machines.every((one) => one.isUp && one.ready && [...one.cluster.reachable()].length === machines.length - 1)
    const links = machines.flatMap((a) => machines.map((b) => cluster.flaps(a.name, b.name))).join()
    if (!isWhole || links !== this.#links) this.#wholeSinceMs = cluster.time.now()
    this.#links = links
    return cluster.time.now() - this.#wholeSinceMs > 500
  }

  #dial(events: TransportEvents): Transport | undefined {
    const cluster = this.#cluster
    const serving = [...cluster.machines.values()].filter(({ isUp, ready }) => isUp && ready)
    if (serving.length === 0) return undefined
    const machine = cluster.random.pick(serving)
    const { process, broker } = machine
    const [up, down] = [new OrderedChannel(cluster.time), new OrderedChannel(cluster.time)]
    let isOpen = true
    const close = (): void => {
      if (!isOpen) return
      isOpen = false
      this.#sockets.delete(events)
      down.send(cluster.latencyMs(), () => events.closed())
      process.endOfTurn(() => peer.closed())
    }
    const stream: ByteStream = {
      remote: '192.0.2.9:1',
      write: (bytes, written) => {
        const copy = Buffer.from(bytes)
        if (isOpen) down.send(cluster.latencyMs(), () => events.data(copy))
        process.endOfTurn(written)
      },
      pause: () => {},
      end: close,
      destroy: close,
    }
    const peer: StreamEvents = amqpOf(broker).accept(stream, {
      name: 'amqp',
      scheme: 'amqp',
      rules: defaultListenerRules,
    })
    this.#sockets.set(events, [machine, process])
    return {
      write: (bytes) => up.send(cluster.latencyMs(), () => process.enter(() => isOpen && peer.data(bytes))),
      destroy: () => up.send(cluster.latencyMs(), () => process.enter(close)),
    }
  }
}
