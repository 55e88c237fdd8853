import { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { alone } from '../../../src/cluster/alone.ts'
import type { Connection } from '../../../src/mqtt/connection.ts'
import { SendPages } from '../../../src/mqtt/send-pages.ts'
import { MqttError, reasonName } from '../../../src/base/message/reason.ts'
import type { Session } from '../../../src/sessions/session.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { patch } from '../../sim/patch.ts'
import { SeededRandom } from '../../support/random.ts'
import { FuzzDisk, Snapshot } from './disk.ts'
import { Finding } from './finding.ts'
import { allowance, forbidden, type BrokerSetup, lifetimeMs } from './broker-setups.ts'
import { ReferencePair } from './reference-pair.ts'
import { Peer } from './peer.ts'
import { type Script, slots, type Step } from './script.ts'
import { ManualClock } from './manual-clock.ts'

/** Statistics of a run: the number of packets on open connections, and combinations of version, packet, state and outcome. */
export interface Trace {
  readonly frames: number
  readonly features: readonly string[]
  /** Duration of the slowest step. */
  readonly slowestMs: number
}

/** How often the broker is killed and restarted, in scripts. */
const restartsEvery = 2

/**
 * A broker in this process, with simulated streams and clock. After each script, all clients disconnect and all state must be gone, so that
 * scripts do not affect each other.
 */
export class ScriptRunner {
  broker!: FleetBroker
  #clock = new ManualClock()
  readonly #setup: BrokerSetup
  readonly #disk: FuzzDisk | undefined
  #pair!: ReferencePair
  #pages!: SendPages
  #empty = { nodes: 0, subscriptions: 0, lent: 0 }
  readonly #peers = new Set<Peer>()
  readonly #bySlot: (Peer | undefined)[] = new Array<Peer | undefined>(slots).fill(undefined)
  readonly #peerOf = new WeakMap<Connection<Session>, Peer>()
  #ours: Finding | undefined = undefined
  #features = new Set<string>()
  #frames = 0
  #scripts = 0
  /** Times of the accepted messages in this script, by publisher. */
  readonly #taken = new Map<string, number[]>()

  private constructor(setup: BrokerSetup) {
    this.#setup = setup
    this.#disk = setup.disk && new FuzzDisk()
  }

  /** Starts a broker with the existing disk, and connects the reference pair. */
  async #begin(): Promise<void> {
    let pages: SendPages | undefined
    const found = (lending: SendPages) => (pages = lending)
    const undo = patch(
      SendPages.prototype,
      'take',
      (take) =>
        function (this: SendPages, large) {
          found(this)
          return take.call(this, large)
        },
    )
    this.#start()
    await this.#answers()
    undo()
    this.#pages = pages!
    this.#pair.begin()
  }

  #start(): void {
    const random = new SeededRandom(1)
    const error = (fields: object, message: string): void => {
      const { err } = fields as { err?: Error }
      if (err instanceof Finding) this.#ours ??= err
      else this.#ours ??= new Finding('a fault of ours', err?.message ?? message, { cause: err })
    }
    const { limits, hooks, policySet, rates } = this.#setup
    const log = { debug() {}, info() {}, warn() {}, error }
    const disk = this.#disk?.open(this.#clock, log)
    this.broker = new FleetBroker({
      host: { clock: this.#clock, random, log },
      limits,
      store: disk?.store ?? new MemoryStore(),
      ...(disk && { topics: disk.topics }),
      ...(policySet && { policySet }),
      rates,
      cluster: alone,
      hooks,
      observer: rates ? { published: ({ publisher }) => this.#published(publisher) } : {},
      version: 'fuzz',
      heapBytes: () => 0,
    })
    const closed = this.broker.mqtt.closed.bind(this.broker.mqtt)
    this.broker.mqtt.closed = (from, fault) => {
      this.#closed(from, fault)
      closed(from, fault)
    }
    if (disk) this.broker.restore(disk.recovered)
    this.#pair = new ReferencePair((peer) => this.#accept(peer))
  }

  /** Starts a broker to which only the reference pair is connected. */
  static async start(setup: BrokerSetup): Promise<ScriptRunner> {
    const runner = new ScriptRunner(setup)
    await runner.#begin()
    const { nodes, size } = runner.broker.tree
    runner.#empty = { nodes, subscriptions: size, lent: runner.#pages.lentBytes }
    return runner
  }

  /**
   * Runs a script, then removes all state that it has created.
   * @throws Finding, or any error of the broker
   */
  async run(script: Script): Promise<Trace> {
    this.#features = new Set()
    this.#frames = 0
    this.#scripts++
    this.#taken.clear()
    let slowestMs = 0
    const half = script.length >> 1
    for (const [at, step] of script.entries()) {
      if (at === half) this.#pair.publish()
      if (step.do === 'wait') await this.#pass(step.ms)
      else {
        const startMs = performance.now()
        this.#step(step)
        if (this.#setup.later) await this.#answers()
        else this.#settle()
        slowestMs = Math.max(slowestMs, performance.now() - startMs)
      }
    }
    if (script.length === 0) this.#pair.publish()
    // Publishers are delayed for up to a second, and hooks answer within two.
    await this.#pass(3000)
    for (const peer of this.#peers) peer.check()
    this.#balance()
    if (this.#setup.policySet) this.#checkRules()
    if (this.#setup.rates) this.#checkRates()
    if (this.#disk && this.#scripts % restartsEvery === 0) await this.#restart(this.#disk)
    await this.#clear()
    return { frames: this.#frames, features: [...this.#features], slowestMs }
  }

  #step(step: Exclude<Step, { do: 'wait' }>): void {
    switch (step.do) {
      case 'open':
        this.#bySlot[step.on]?.hangUp()
        return void this.#open(step.on)
      case 'send':
        return this.#send(this.#bySlot[step.on] ?? this.#open(step.on), step.bytes)
      case 'hang':
        return this.#bySlot[step.on]?.hangUp()
      case 'answer':
        return void ((this.#bySlot[step.on] ?? this.#open(step.on)).answers = true)
      case 'stall':
      case 'read': {
        const peer = this.#bySlot[step.on]
        if (peer) peer.stalled = step.do === 'stall'
      }
    }
  }

  #open(slot: number): Peer {
    const peer = new Peer()
    this.#bySlot[slot] = peer
    this.#peers.add(peer)
    this.#accept(peer)
    return peer
  }

  #accept(peer: Peer): void {
    peer.connection = this.broker.accept(peer, this.#disk ? 'fsync' : 'memory')
    this.#peerOf.set(peer.connection, peer)
  }

  #send(peer: Peer, bytes: Uint8Array): void {
    if (!peer.open) return
    const { connection } = peer
    const before = connection.state
    const type = bytes[0]! >> 4
    peer.lastFirst = bytes[0]!
    this.#frames += framesIn(bytes)
    peer.send(bytes)
    if (peer.fault === 'open') this.#features.add(`${connection.version} ${before} ${type} ${connection.state}`)
  }

  /** Called when a connection has ended. */
  #closed(connection: Connection<Session>, fault: Error | undefined): void {
    const peer = this.#peerOf.get(connection)!
    if (peer.fault !== 'open') throw new Finding('ended twice', connection.clientId)
    peer.fault = fault
    const why =
      fault instanceof MqttError ? `${fault.clause} ${reasonName(fault.reason)}` : (fault?.message ?? 'in order')
    this.#features.add(`${connection.version} ${peer.lastFirst >> 4} ${why}`)
  }

  /** Runs pending callbacks and network events until none are left. */
  #settle(): void {
    for (let moved = true; moved;) {
      moved = this.#clock.endTurn()
      if (this.#disk?.step()) moved = true
      for (const peer of this.#peers) if (peer.settle()) moved = true
      if (this.#pair.publisher.settle()) moved = true
      if (this.#pair.subscriber.settle()) moved = true
    }
    if (this.#ours) throw this.#ours
  }

  /** The same, and also waits for the hooks. */
  async #answers(): Promise<void> {
    this.#settle()
    // Each answer of a hook may cause another call.
    for (let i = 0; i < 12; i++) {
      await Promise.resolve()
      this.#settle()
    }
  }

  async #pass(ms: number): Promise<void> {
    for (const _ of this.#clock.pass(ms))
      if (this.#setup.later) await this.#answers()
      else this.#settle()
  }

  // published = matched + unmatched + refused, and copies = delivered + pending + lost.
  #balance(): void {
    const { ledger, pending } = this.broker
    const { published, matched, unmatched, refused, copies, delivered, lostTotal } = ledger
    if (published !== matched + unmatched + refused)
      throw new Finding(
        'ledger',
        `published ${published}, matched ${matched}, unmatched ${unmatched}, refused ${refused}`,
      )
    if (copies !== delivered + pending + lostTotal)
      throw new Finding('ledger', `copies ${copies}, delivered ${delivered}, pending ${pending}, lost ${lostTotal}`)
  }

  /** Checks that no message was delivered, accepted or retained against the rules. */
  #checkRules(): void {
    const { receive, publish, retain } = forbidden
    const sent = [...this.#peers].flatMap(({ topics }) => [...topics])
    const kept = [...this.broker.retained.all()].map(({ topic }) => topic.name)
    const against = [
      ...sent.filter((topic) => [...receive, ...publish].some((denied) => denied === topic)),
      ...kept.filter((topic) => [...retain, ...publish].some((denied) => denied === topic)),
    ]
    if (against.length > 0) throw new Finding('rules', `${against.join(', ')} came through`)
  }

  /** Checks that no client exceeded its rate in any period. */
  #checkRates(): void {
    const { burst, perSecond } = allowance
    for (const [who, times] of this.#taken)
      for (let from = 0; from < times.length; from++)
        for (let to = from; to < times.length; to++) {
          const seconds = (times[to]! - times[from]!) / 1000
          if (to - from + 1 > burst + perSecond * seconds)
            throw new Finding('rates', `${to - from + 1} messages of ${JSON.stringify(who)} in ${seconds} s`)
        }
  }

  /** Called for each accepted message. */
  #published(publisher: unknown): void {
    const { clientId, username } = publisher as Session
    const who = `${username}\0${clientId}`
    const times = this.#taken.get(who) ?? []
    times.push(this.#clock.now())
    this.#taken.set(who, times)
  }

  /** Kills the broker while it is idle, and compares the state of the next one. */
  async #restart(disk: FuzzDisk): Promise<void> {
    const before = new Snapshot(this.broker)
    for (const peer of this.#peers) peer.vanish()
    this.broker.stop()
    disk.kill()
    this.#clock = new ManualClock(this.#clock.now())
    await this.#begin()
    before.compare(new Snapshot(this.broker))
    this.#pair.publish()
    await this.#answers()
  }

  /** Disconnects all clients, lets all sessions expire, and checks that no state remains. */
  async #clear(): Promise<void> {
    const { broker } = this
    for (const peer of this.#peers) peer.hangUp()
    this.#bySlot.fill(undefined)
    await this.#pass(lifetimeMs)
    // The broker remembers slow clients for a while.
    if (broker.sessions.backpressure.full > 0) await this.#pass(31_000)
    for (const { topic } of [...broker.retained.all()])
      broker.inject({ topic: topic.name, payload: new Uint8Array(), qos: 0, retain: true })
    await this.#answers()
    this.#balance()
    this.#pair.check(broker)
    for (const peer of this.#peers)
      if (peer.fault === 'open') throw new Finding('a connection that does not end', peer.connection.clientId)
    this.#peers.clear()
    const { sessions, tree, retained } = broker
    const left = {
      connections: broker.connections - 2,
      sessions: sessions.size - 2,
      online: sessions.online - 2,
      pending: broker.pending,
      queuedBytes: sessions.queued.bytes,
      retained: retained.size,
      retainedBytes: retained.bytes,
      subscriptions: tree.size - this.#empty.subscriptions,
      nodes: tree.nodes - this.#empty.nodes,
      lentBytes: this.#pages.lentBytes - this.#empty.lent,
      full: sessions.backpressure.full,
    }
    for (const [what, count] of Object.entries(left))
      if (count !== 0) throw new Finding('leak', `${count} ${what} are left when everybody is gone`)
  }
}

/** Number of packets in a chunk. An incomplete one counts. */
function framesIn(bytes: Uint8Array): number {
  let frames = 0
  for (let at = 0; at < bytes.length; frames++) {
    let length = 0
    let next = at + 1
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = bytes[next++] ?? 0
      length |= (byte & 127) << shift
      if (byte < 128) break
    }
    at = next + length
  }
  return frames
}
