import { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import type { Hooks } from '../../src/clients/connections/hooks.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { simulatedLimits } from '../support/limits.ts'
import { alone } from '../../src/cluster/alone.ts'
import type { Log } from '../../src/base/host.ts'
import type { DiskStore } from '../../src/store/disk-store.ts'
import { Client, type ClientParts } from './client.ts'
import type { ClientOptions } from './connect-packet.ts'
import { SimulationRandom } from './random.ts'
import { History } from './history.ts'
import type { HookTime } from './hooks.ts'
import { Link, type NetworkConditions } from './link.ts'
import { type CrashKind, Machine, type StoreSizes } from './machine.ts'
import type { Probe } from './probe.ts'
import type { Process } from './process.ts'
import { idOf } from './publication.ts'
import { StoreRecords } from './records.ts'
import { SimulatedClock } from './clock.ts'
import type { Wire } from './wire.ts'

/** The broker violated a rule. */
export class Violation extends Error {
  override readonly name = 'Violation'
}

export interface BrokerSimulationOptions {
  readonly seed: number
  readonly limits?: Partial<Limits>
  readonly hooks?: (simulation: { readonly time: HookTime }) => Hooks
  /** The longest duration of a disk call; occasionally one takes 20 times as long. */
  readonly syncMs?: number
  /** Sizes of the store; small by default, so that segments and checkpoints change often. */
  readonly keeps?: StoreSizes
  readonly networkConditions?: Partial<NetworkConditions>
  /** Receives a line for each event, to analyse a seed. */
  readonly print?: (line: string) => void
}

/** The store records at this interval, plus a tolerance, that it is running. */
const aliveMs = 12_000

const tiny: StoreSizes = { segmentBytes: 32_768, checkpointBytes: 8192, cacheBytes: 32_768 }

/** A loss that the broker reported. */
export interface AdmittedLoss {
  readonly reason: string
  readonly clientId: string
  readonly id: string
}

/**
 * A broker with simulated clients, network, disk and clock, in one thread and reproducible by its seed.
 *
 *   Client ── Wire ── Link ── FleetBroker ── DiskStore ── SimDisk        every connection is driven by events of `SimulatedClock`
 */
export class BrokerSimulation {
  readonly random: SimulationRandom
  readonly time: SimulatedClock
  readonly records = new StoreRecords()
  readonly history: History
  readonly networkConditions: NetworkConditions
  readonly limits: Limits
  readonly clients: Client[] = []
  readonly links: Link[] = []
  readonly losses: AdmittedLoss[] = []
  /** Called for each new connection, so that a test can schedule a fault for it. */
  onLink: (link: Link, client: string) => void = () => {}
  readonly #print: ((line: string) => void) | undefined
  readonly #parts: ClientParts
  readonly #machine: Machine
  #hash = 0x811c9dc5
  #draining = false
  #hasReachedRetainedLimit = false
  #isStarting = false
  #steps = 0

  constructor({ seed, limits, hooks, syncMs = 5, keeps = tiny, networkConditions, print }: BrokerSimulationOptions) {
    this.random = new SimulationRandom(seed)
    this.#print = print
    this.networkConditions = { latencyMs: 3, spikeProbability: 0, burstBytes: 65_536, ...networkConditions }
    this.limits = { ...simulatedLimits, ...limits }
    this.time = new SimulatedClock(this.random.fork(1))
    this.history = new History(this.time)
    const { time, records } = this
    const log = this.#log()
    this.#machine = new Machine({
      time,
      random: this.random.fork(2),
      records,
      syncMs,
      habits: keeps,
      log,
      broker: (process, store, topics) => {
        const broker = new FleetBroker({
          host: { clock: process, random: this.random.fork(3), log },
          limits: this.limits,
          store,
          topics,
          cluster: alone,
          hooks: hooks?.({ time: { after: (ms, run) => time.after(ms, () => process.enter(run)) } }) ?? {},
          observer: {},
          version: 'sim',
          heapBytes: () => 0,
        })
        broker.ledger.listener = (reason, clientId, message) => {
          const id = message === undefined ? '' : idOf(message.payload())
          this.losses.push({ reason, clientId, id })
          this.print(`✗ ${reason} ${clientId} ${id}`)
        }
        return broker
      },
    })
    this.#parts = {
      time: this.time,
      random: this.random.fork(4),
      history: this.history,
      records,
      isUp: () => this.#machine.isUp,
      dial: (wire, clientId) => this.dial(wire, clientId),
      isDraining: () => this.#draining,
      hasReachedRetainedLimit: () => this.#hasReachedRetainedLimit,
      fail: (rule, what) => this.fail(rule, what),
    }
  }

  #isAtRetainedLimit(): boolean {
    return this.broker.retained.size >= this.limits.retainedMessages
  }

  get process(): Process {
    return this.#machine.process
  }

  get broker(): FleetBroker {
    return this.#machine.broker
  }

  get probe(): Probe {
    return this.#machine.probe
  }

  /** The store of the broker. */
  get disk(): DiskStore {
    return this.#machine.disk
  }

  client(options: Partial<ClientOptions> & { readonly id: string }): Client {
    const defaults = {
      version: 5 as const,
      expirySeconds: 0,
      keepAliveSeconds: 0,
      receiveMaximum: 65_535,
      maximumPacketBytes: Infinity,
      topicAliasMaximum: 0,
      maxAckDelayMs: 0,
      rejectProbability: 0,
    }
    const client = new Client({ ...defaults, ...options }, this.#parts)
    this.clients.push(client)
    return client
  }

  /** A hash of all network traffic. */
  get hash(): number {
    return this.#hash >>> 0
  }

  print(line: string): void {
    this.#print?.(`${this.time.now().toFixed(3)} #${this.time.seq} ${line}`)
  }

  fail(rule: string, what: string): never {
    throw new Violation(`${rule}: ${what} (event ${this.time.seq})`)
  }

  /** Runs events until `done` returns true or `forMs` have passed; checks the message counters after each event. */
  run(forMs: number, done: () => boolean = () => false): boolean {
    const untilMs = this.time.now() + forMs
    while (!done()) {
      if (this.time.nextMs > untilMs) {
        this.time.stall(Math.max(0, untilMs - this.time.now()))
        return false
      }
      this.time.step()
      this.#balance()
    }
    return true
  }

  /** Runs until only periodic timers are left. */
  settle(forMs = 60_000): void {
    const { broker, time, probe } = this
    const idle = () => !time.busy && broker.pending === 0 && probe.lentBytes === 0
    const rest = () => idle() && this.clients.every((client) => client.takenOver || client.settled)
    if (!this.run(forMs, rest)) this.fail('rest', `activity did not end: ${this.#activity()}`)
  }

  /** Crashes the broker; clients cannot connect until `restart`. */
  crash(how: CrashKind): void {
    this.print(`the broker crashes: ${how}`)
    this.history.crashes.push({ seq: this.time.seq, ms: this.time.now() })
    const lost = this.#machine.crash(how)
    // The store records only periodically that it is running.
    const sinceMs = this.time.now() - aliveMs
    for (const client of this.clients) client.brokerCrashed(lost, sinceMs)
    for (const link of this.links) link.brokerCrashed(this.random.chance(0.5))
  }

  /** Starts a new broker process on the same disk. */
  restart(): void {
    this.print('the broker starts')
    this.#isStarting = true
    this.#machine.start()
    this.#isStarting = false
  }

  /** The broker disconnects all clients. */
  drain(): void {
    this.#draining = true
    this.broker.drain()
  }

  /** After all clients have left: lets all sessions expire and checks that no state is left. */
  expectNothingLeft(): void {
    const { broker, probe, time } = this
    time.lazy = 9
    this.run((this.limits.sessionExpirySeconds + 120) * 1000)
    const { sessions, tree, connections, ledger, pending } = broker
    const left = { connections, sessions: sessions.size, online: sessions.online, pending, subscriptions: tree.size }
    const trieNodes = tree.nodes - this.#machine.emptyNodes
    const held = this.disk.log.segments().reduce((sum, segment) => sum + segment.neededRecords, 0)
    const more = { trieNodes, lentBytes: probe.lentBytes, timers: probe.timers, heldRecords: held }
    for (const [what, count] of Object.entries({ ...left, ...more }))
      if (count !== 0) this.fail('leak', `${count} ${what} are left when everybody is gone`)
    if (ledger.copies !== ledger.delivered + ledger.lostTotal) this.fail('ledger', 'copies are left')
    broker.stop()
  }

  // Invariants: published = matched + unmatched + refused; copies = delivered + pending + lost.
  #balance(): void {
    if (!this.#machine.isUp) return
    const { ledger, pending } = this.broker
    const { published, matched, unmatched, refused, copies, delivered, lostTotal } = ledger
    if (published !== matched + unmatched + refused)
      this.fail('ledger', `published ${published} ≠ matched ${matched} + unmatched ${unmatched} + refused ${refused}`)
    if (copies !== delivered + pending + lostTotal)
      this.fail('ledger', `copies ${copies} ≠ delivered ${delivered} + pending ${pending} + lost ${lostTotal}`)
    // A wrong counter stays wrong, so a check after each step would only cost time.
    if (++this.#steps % 16 === 0) this.broker.checkInvariants()
  }

  /** Opens a connection to the broker. */
  dial(wire: Wire, clientId: string): void {
    const number = this.links.length
    const link = new Link(`${clientId}:${number}`, {
      time: this.time,
      process: this.process,
      store: this.#machine.store,
      random: this.random.fork(100 + number),
      networkConditions: this.networkConditions,
      peer: wire,
      trace: (direction, name, bytes) => this.#trace(direction, name, bytes),
    })
    this.links.push(link)
    wire.link = link
    link.open(this.broker.accept(link))
    this.onLink(link, clientId)
  }

  #trace(direction: string, name: string, bytes: Uint8Array): void {
    let hash = this.#hash ^ this.time.seq
    for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193)
    this.#hash = hash
    if (this.#print)
      this.print(
        `${direction} ${name} ${Buffer.from(bytes)
          .toString('latin1')
          .replace(/[^ -~]/g, '·')}`,
      )
  }

  #log(): Log {
    const line = (level: string) => (_fields: object, message: string) => this.print(`${level}: ${message}`)
    return {
      debug: line('debug'),
      info: line('info'),
      // The clients follow the standard, so the broker may warn only about one that has disappeared.
      warn: (fields, message) => {
        this.print(`warn: ${message}`)
        // After a crash, unsynced records may be missing before later ones that are present.
        if (this.#isStarting && message.startsWith('the end of the log has a gap')) return
        const { clause, remote, packet, reason } = fields as Partial<Record<string, string>>
        if (remote === undefined) this.fail('warning', message)
        // The hooks deny some messages and subscriptions on purpose.
        if ((packet === 'PUBLISH' || packet === 'SUBSCRIBE') && reason === 'notAuthorized') return
        if (packet === 'PUBLISH' && reason === 'quotaExceeded' && this.#isAtRetainedLimit()) {
          this.#hasReachedRetainedLimit = true
          return
        }
        // A client that reconnects often while its old connections are still open looks like two clients.
        if (message.startsWith('two clients use the same client ID')) return
        const gone = this.links.find((link) => link.remote === remote)?.wasCut === true
        if (!gone) this.fail('blamed', `${clause} for ${remote}: ${message}`)
      },
      error: (fields, message) => {
        // The simulation may have damaged one of the two copies.
        if (this.#isStarting && message.startsWith('an index file is corrupt')) return
        const { err } = fields as { err?: Error }
        this.fail('error log', `${message}: ${err?.stack ?? ''}`)
      },
    }
  }

  #activity(): string {
    const clients = this.clients.filter((c) => !c.settled && !c.takenOver)
    const waiting = clients.map((c) => `${c.options.id} (${c.outbound.size} flights, ${c.subscriber.size} requests)`)
    return `${this.broker.pending} copies pending, ${this.probe.lentBytes} bytes of pages lent; ${waiting.join(', ')}`
  }
}
