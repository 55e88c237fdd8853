import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { Machine } from '../../cluster/support/machine.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { ConnectingDevice, type Connection } from './connecting-device.ts'
import { accept } from './kit.ts'
import { Site } from './site.ts'

/** A command or message for one device. Times are those of the simulation. */
interface Item {
  readonly kind: 'command' | 'message' | 'retained'
  readonly text: string
  readonly sentMs: number
  /** When its sender had the confirmation. */
  confirmedMs: number
  /** No fault has kept it from a node. */
  isKnownToAll: boolean
}

/** The pause before a node repeats a command grows with each connection that has not acknowledged it. */
const settleMs = 600_000

function precedes(one: Item, other: Item): boolean {
  return one.isKnownToAll && other.isKnownToAll && one.confirmedMs < other.sentMs
}

/** A device with one topic for commands and messages. It checks the order in which they arrive. */
class Valve extends ConnectingDevice {
  readonly sent: Item[] = []
  /** With repeats. */
  readonly #received: Item[] = []
  readonly #site: Site

  constructor(id: string, isPersistent: boolean, site: Site) {
    super({ id, user: id, filter: `set/${id}`, qos: 1, isPersistent }, site)
    this.#site = site
  }

  /** Describes what must not remain when the faults have ended, and the device is subscribed. */
  get problem(): string | undefined {
    const { sent, name } = this
    const lost = sent.find((item) => this.#isOwed(item) && !this.#received.includes(item))
    if (lost) return `lost: ${name} has not got ${lost.text}`
    const last = this.#received.at(-1)
    const newer = last?.kind === 'command' && sent.find((item) => this.#isRetained(item) && precedes(last, item))
    return newer ? `undone: ${name} has got ${last.text} last, although ${newer.text} is newer` : undefined
  }

  protected receive(packet: IPublishPacket, { client, machine, afterWork }: Connection): void {
    const item = this.sent.find(({ text }) => text === String(packet.payload))!
    this.#site.log(`${this.name} gets ${item.text} from ${machine.name}`)
    // A new subscription gets the retained message, whatever waits in the session.
    const isOrdered = !this.#received.includes(item) && (this.profile.isPersistent || item.kind === 'command')
    const later = isOrdered && this.#received.find((other) => precedes(item, other) && this.#mustFollow(other, item))
    assert(!later, later ? `out of order: ${this.name} has got ${item.text} after ${later.text}` : undefined)
    this.#received.push(item)
    this.#site.threaten(machine)
    afterWork(() => client.answer(packet))
  }

  /** A crash can lose a message that its sender has no confirmation for. It counts only if a node still has it. */
  #isRetained({ kind, confirmedMs, text }: Item): boolean {
    const hasIt = ({ broker }: Machine): boolean => String(broker.retained.get(this.profile.filter)?.payload()) === text
    return kind === 'retained' && (confirmedMs < Infinity || this.#site.running.some(hasIt))
  }

  /** Only a retained message that is not older may take the place of a command. */
  #isOwed(item: Item): boolean {
    if (item.confirmedMs === Infinity) return false
    if (item.kind !== 'command') return this.profile.isPersistent === true && item.isKnownToAll
    return this.sent.every((other) => other.kind !== 'retained' || precedes(other, item))
  }

  /** The order of two messages is the subject of other simulations. */
  #mustFollow(later: Item, earlier: Item): boolean {
    if (later.kind === 'retained' && !this.#isRetained(later)) return false
    return (
      later.kind === 'command' ||
      (earlier.kind === 'command' && (this.profile.isPersistent || later.kind === 'retained'))
    )
  }
}

/** Commands, messages and retained messages on the same topics, for devices that sleep while their brokers fail. */
export class OrderSimulation {
  readonly #site: Site
  readonly #valves: readonly Valve[]
  #count = 0

  constructor(seed: number, nodes: 1 | 3, print?: (line: string) => void) {
    const site = (this.#site = new Site(seed, nodes, print))
    this.#valves = [true, true, true, false, false].map(
      (isPersistent, at) => new Valve(`valve-${at}`, isPersistent, site),
    )
  }

  /** @returns the number of commands and messages @throws when a rule is broken */
  run(): number {
    const site = this.#site
    site.introduce(this.#valves)
    for (let step = 0; step < 20; step++) this.#step()
    site.beginFaults()
    for (let step = 0; step < 20; step++) this.#step()
    site.repair()
    this.#settle()
    return this.#count
  }

  #step(): void {
    const site = this.#site
    const { random, serving } = site
    site.connect(this.#valves, 0.1)
    if (random.chance(0.5)) random.pick(this.#valves).drop()
    const valve = random.pick(this.#valves)
    for (let count = random.below(4); count > 0 && serving.length > 0; count--) this.#send(valve, random.pick(serving))
    site.cluster.run(random.below(60))
    site.disturb()
    site.cluster.run(random.below(random.chance(0.05) ? 10_000 : random.pick([10, 50, 500])))
  }

  /** Returns at the moment of the confirmation, or when that takes long. */
  #send(valve: Valve, machine: Machine): void {
    const site = this.#site
    const { random, cluster, nowMs } = site
    const { name, broker, process } = machine
    if (!site.serving.includes(machine)) return
    const kind = random.weighted<Item['kind']>([
      [3, 'command'],
      [2, 'message'],
      [1, 'retained'],
    ])
    const isKnownToAll = site.nodes === 1 || nowMs > site.calmSinceMs
    const item: Item = { kind, text: `${kind}-${this.#count++}`, sentMs: nowMs, confirmedMs: Infinity, isKnownToAll }
    const confirm = (): void => void (item.confirmedMs = site.nowMs)
    const topic = `set/${valve.name}`
    site.log(`${name} takes ${item.text} for ${valve.name}`)
    valve.sent.push(item)
    if (kind === 'command') {
      const devices = listOf(broker).filter(({ id }) => id === valve.name)
      if (devices.length === 0) return
      accept(broker, devices, item.text, { topic })
      broker.commands.whenConfirmed(confirm)
    } else {
      const backend = cluster.dial(name, item.text, { username: 'backend' })
      backend.onPacket = ({ cmd }) => {
        if (cmd === 'connack') backend.publish(topic, item.text, 1, { retain: kind === 'retained' })
        else if (cmd === 'puback') {
          confirm()
          backend.disconnect()
        }
      }
    }
    while (item.confirmedMs === Infinity && !process.isOver && site.nowMs < nowMs + 1000) cluster.time.step()
  }

  #settle(): void {
    const site = this.#site
    for (let ms = 0, quietMs = 0; quietMs < 6000; ms += 1000) {
      site.connect(this.#valves)
      site.cluster.run(1000)
      const absent = this.#valves.find(({ isSubscribed }) => !isSubscribed)
      const problem = absent ? `${absent.name} cannot subscribe` : this.#valves.map((one) => one.problem).find(Boolean)
      quietMs = problem === undefined ? quietMs + 1000 : 0
      assert(problem === undefined || ms < settleMs, problem)
    }
  }
}
