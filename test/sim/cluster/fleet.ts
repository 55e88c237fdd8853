import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import type { SimulationRandom } from '../random.ts'
import type { PublicationOptions } from './history.ts'
import { persistentSeconds, type SimulatedClient } from './client.ts'
import type { ClusterSimulation } from './simulation.ts'

/** Relative probabilities of actions; 0: never. */
export interface LoadProfile {
  readonly clients: number
  readonly steps: number
  readonly publish: number
  readonly subscribe: number
  /** Clients connect to other nodes; 0: not even when their node is down. */
  readonly move: number
  /** Clients disconnect, lose their connection, or start clean. */
  readonly leave: number
  /** Clients connect to two nodes at once. */
  readonly race: number
  /** All clients publish continuously while sessions move and a node crashes or loses its links. */
  readonly burst: number
  /** A new client connects, subscribes and publishes on both sides of a partition. */
  readonly split: number
  readonly wills: number
  readonly sharedSubscriptions: boolean
  readonly retains: number
  readonly crash: number
  readonly partition: number
  readonly oneWay: number
  readonly breaks: number
  readonly pause: number
  /** Nodes are drained and leave the cluster. */
  readonly drain: number
  /** Machines are lost with their disks, and unreachable nodes are evicted. */
  readonly evict: number
  /** The percentage of messages that expire. */
  readonly expires: number
  /** Some topics have a lower durability class than fsync. */
  readonly classes: boolean
}

const topics = ['t/a', 't/b', 't/b/x', 'u']
const sharedTopics = ['s/a', 's/b']
const filters = ['t/a', 't/+', 't/#', 't/b/#', 'u']
const sharedFilters = ['$share/g/s/#', '$share/h/s/a']

/** Performs random actions of clients and nodes, then restores all nodes and links. */
export class ClientFleet {
  readonly #simulation: ClusterSimulation
  readonly #random: SimulationRandom
  readonly #profile: LoadProfile
  readonly #members: readonly SimulatedClient[]
  readonly #others: readonly SimulatedClient[]

  constructor(simulation: ClusterSimulation, profile: LoadProfile) {
    this.#simulation = simulation
    this.#profile = profile
    const random = (this.#random = simulation.random.fork(5))
    const client = (id: string) =>
      simulation.client({
        id,
        version: random.pick([4, 5, 5]),
        expirySeconds: random.pick([0, 3, persistentSeconds, persistentSeconds, persistentSeconds]),
      })
    this.#others = Array.from({ length: profile.clients }, (_, number) => client(`c${number}`))
    const members = profile.sharedSubscriptions ? 2 + random.below(2) : 0
    this.#members = Array.from({ length: members }, (_, number) =>
      simulation.client({ id: `m${number}`, version: 5, expirySeconds: persistentSeconds }),
    )
  }

  run(): void {
    const simulation = this.#simulation
    const random = this.#random
    for (const client of simulation.clients) this.#enter(client)
    simulation.run(50)
    for (const client of this.#others) if (random.chance(0.8)) this.#subscribe(client)
    for (const client of this.#members) client.subscribe(random.pick(sharedFilters), random.pick([1, 2]), false)
    simulation.run(random.pick([5, 50, 400]))
    for (let step = 0; step < this.#profile.steps; step++) {
      this.#act()
      simulation.run(random.chance(0.25) ? random.between(0, 1500) : random.between(0, 10))
    }
    this.#stopped()
  }

  /** Publishes a message of each QoS to each topic in the fault-free phase. */
  publishToAllTopics(): void {
    const simulation = this.#simulation
    const random = this.#random
    simulation.isSettled = true
    for (const topic of this.#profile.sharedSubscriptions ? [...topics, ...sharedTopics] : topics)
      for (const qos of [0, 1, 2] as const)
        random.pick(simulation.clients).publish({ topic, qos, retain: false, isEmpty: false })
    this.settle()
  }

  /** All clients end their sessions, after which no state may be left. */
  disconnectAll(): void {
    const simulation = this.#simulation
    for (const client of simulation.clients) {
      if (client.options.version === 5) client.disconnect(true)
      else client.connect(client.node, { clean: true })
    }
    simulation.run(200)
    for (const client of simulation.clients) client.disconnect()
    // A node keeps recovered state for 10 s after its start, until all other nodes have reported.
    for (let slices = 0; slices < 24 && simulation.leftOver() !== undefined; slices++) simulation.run(500)
  }

  settle(): void {
    const simulation = this.#simulation
    const entering = new Map<SimulatedClient, number>()
    for (let slices = 0; ; slices++) {
      simulation.run(250)
      simulation.operator.reconcile()
      for (const client of simulation.clients) {
        const sinceMs = entering.get(client) ?? -Infinity
        if (client.online || (client.isEntering && simulation.time.now() - sinceMs < 15_000)) continue
        entering.set(client, simulation.time.now())
        this.#enter(client)
      }
      const activity = simulation.activity()
      if (activity === undefined) return
      if (slices > 600) simulation.fail('rest', activity)
    }
  }

  #act(): void {
    const { publish, subscribe, move, leave, race, burst, crash, partition, oneWay, breaks, pause, drain, evict } =
      this.#profile
    const simulation = this.#simulation
    const random = this.#random
    const client = random.pick(simulation.clients)
    const [one, other] = [random.pick(simulation.nodes), random.pick(simulation.nodes)]
    random.weighted<() => void>([
      [publish, () => this.#publish(client)],
      [subscribe, () => this.#subscribe(random.pick(this.#others))],
      [move, () => this.#enter(client)],
      [leave, () => this.#leave(client)],
      [race, () => this.#race(client)],
      [burst, () => this.#burst()],
      [this.#profile.split, () => this.#split(one)],
      [crash, () => simulation.crash(one, random.pick(['kill', 'power']), random.chance(0.3))],
      [crash * 2, () => simulation.startNode(one)],
      [partition, () => this.#partition()],
      [oneWay, () => this.#cut(one, other)],
      [partition + oneWay, () => this.#heal()],
      [breaks, () => this.#break(one, other)],
      [pause, () => this.#pause(one)],
      [drain, () => simulation.drain(one)],
      [drain, () => simulation.startNode(one)],
      [evict, () => simulation.operator.lose(one)],
      [evict * 2, () => simulation.operator.evict(one)],
      [evict, () => simulation.startNode(one)],
    ])()
  }

  /** Ends all faults and restores all nodes. */
  #stopped(): void {
    const simulation = this.#simulation
    simulation.print('end of faults')
    simulation.isQuiet = true
    simulation.heal()
    for (const node of simulation.nodes) {
      simulation.resume(node)
      if (simulation.machine(node).cluster.draining) simulation.crash(node, 'kill', false)
      simulation.startNode(node)
    }
    this.#replace()
    simulation.operator.reconcile()
    this.settle()
  }

  /** All nodes evict the lost machines; some of these are replaced. */
  #replace(): void {
    const simulation = this.#simulation
    for (const node of [...simulation.operator.lost]) {
      for (let tries = 0; !simulation.operator.isForgotten(node); tries++) {
        if (tries > 100) simulation.fail('rest', `${node} is lost, and cannot be given up`)
        simulation.operator.evict(node)
        simulation.run(250)
      }
      if (this.#random.chance(0.7)) simulation.startNode(node)
    }
  }

  #publish(client: SimulatedClient): void {
    if (!client.online && !client.isEntering) return this.#enter(client)
    for (let count = this.#random.pick([1, 1, 3, 12]); count > 0; count--)
      client.publish(this.#expiring(client, this.#publicationOptions()))
  }

  #expiring({ options }: SimulatedClient, wanted: PublicationOptions): PublicationOptions {
    const { expires } = this.#profile
    if (expires === 0 || wanted.retain || options.version < 5 || this.#random.below(100) >= expires) return wanted
    return { ...wanted, expirySeconds: this.#random.pick([1, 3, persistentSeconds]) }
  }

  #publicationOptions(): PublicationOptions {
    const random = this.#random
    const { retains, sharedSubscriptions } = this.#profile
    const retain = random.below(100) < retains
    return {
      topic: random.pick(sharedSubscriptions ? [...topics, ...sharedTopics] : topics),
      qos: random.pick([0, 1, 1, 2, 2]),
      retain,
      isEmpty: retain && random.chance(0.3),
    }
  }

  #subscribe(client: SimulatedClient): void {
    const random = this.#random
    if (!client.online) return
    if (random.chance(0.2)) client.unsubscribe(random.pick(filters))
    else client.subscribe(random.pick(filters), random.pick([0, 1, 1, 2, 2, 2]), random.chance(0.5))
  }

  #enter(client: SimulatedClient, abandons = false, clean = false): void {
    const simulation = this.#simulation
    const random = this.#random
    const home = simulation.nodes[simulation.clients.indexOf(client) % simulation.nodes.length]
    const open = simulation.nodes.filter((node) => simulation.isOpen(node) && (this.#profile.move > 0 || node === home))
    if (open.length === 0) return
    const hasWill = !abandons && !simulation.isQuiet && random.below(100) < this.#profile.wills
    const topic = random.pick(topics)
    const will = { topic, qos: random.pick([1, 2] as const), retain: random.chance(0.2), isEmpty: false }
    const delaySeconds = random.pick([0, 0, 1, 3])
    client.connect(random.pick(open), { clean, ...(hasWill && { will: { ...will, delaySeconds } }) }, abandons)
  }

  #leave(client: SimulatedClient): void {
    const random = this.#random
    if (random.chance(0.3)) return client.disconnect()
    if (random.chance(0.15)) return this.#enter(client, false, true)
    client.abandon()
  }

  #race(client: SimulatedClient): void {
    this.#enter(client)
    if (this.#random.chance(0.5)) this.#simulation.run(this.#random.between(0, 4))
    this.#enter(client, true)
  }

  /**
   * Clients publish about every millisecond while sessions move. In half of the bursts a node is killed. In some, the
   * link between two nodes is cut before, so that one of them learns late which sessions have moved.
   */
  #burst(): void {
    const { move, crash, partition } = this.#profile
    const simulation = this.#simulation
    const random = this.#random
    const [one, other, victim] = [
      random.pick(simulation.nodes),
      random.pick(simulation.nodes),
      random.pick(simulation.nodes),
    ]
    const messages = random.pick([20, 60, 150])
    const killedAt = crash > 0 && random.chance(0.5) ? random.below(messages) : -1
    const isCut = partition > 0 && one !== other && random.chance(0.5)
    if (isCut) simulation.partition([one], [other])
    if (isCut) simulation.run(random.pick([0, 500, 3000]))
    for (let at = 0; at < messages; at++) {
      const publisher = random.pick(simulation.clients)
      if (publisher.online) publisher.publish(this.#expiring(publisher, this.#publicationOptions()))
      if (at === killedAt) simulation.crash(victim, 'kill', random.chance(0.3))
      if (move > 0 && random.chance(0.05)) this.#enter(random.pick(simulation.clients))
      simulation.run(random.between(0, 2))
    }
    if (isCut && random.chance(0.5)) simulation.heal()
    if (killedAt >= 0 && random.chance(0.7)) simulation.startNode(victim)
  }

  #split(node: NodeId): void {
    const simulation = this.#simulation
    const random = this.#random
    const id = `s${simulation.clients.length}`
    const client = simulation.client({ id, version: random.pick([4, 5]), expirySeconds: persistentSeconds })
    const others = simulation.nodes.filter((other) => other !== node)
    simulation.partition([node], others)
    simulation.run(7000)
    for (let visit = 0; visit < 4; visit++) {
      const at = visit % 2 === 0 ? node : random.pick(others)
      if (!simulation.isOpen(at)) continue
      client.connect(at, { clean: false })
      simulation.run(1000, () => client.online)
      this.#subscribe(client)
      simulation.run(500, () => client.settled)
      for (const publisher of [client, random.pick(simulation.clients)]) this.#publish(publisher)
      simulation.run(random.between(0, 20))
      client.abandon()
      this.#publish(random.pick(this.#others))
    }
    if (random.chance(0.7)) simulation.heal()
  }

  #partition(): void {
    const simulation = this.#simulation
    const { nodes } = simulation
    const random = this.#random
    const shuffled = [...nodes].sort(() => random.below(3) - 1)
    const at = 1 + random.below(Math.max(1, nodes.length - 1))
    const [left, right] = [shuffled.slice(0, at), shuffled.slice(at)]
    // A node that both sides can reach connects them.
    if (nodes.length > 2 && random.chance(0.3)) simulation.partition(left.slice(1), right)
    else if (random.chance(0.2))
      for (const node of nodes)
        simulation.partition(
          [node],
          nodes.filter((other) => other !== node),
        )
    else simulation.partition(left, right)
  }

  #cut(from: NodeId, to: NodeId): void {
    if (from === to) return
    this.#simulation.cut(from, to)
  }

  #heal(): void {
    this.#simulation.heal()
  }

  #break(one: NodeId, other: NodeId): void {
    if (one !== other) this.#simulation.cluster.breakLinks(one, other)
  }

  #pause(node: NodeId): void {
    const simulation = this.#simulation
    const { process, isUp } = simulation.machine(node)
    if (!isUp || process.isStopped) return
    simulation.stop(node)
    simulation.time.after(this.#random.pick([50, 500, 3000, 8000]), () => {
      if (simulation.machine(node).process === process) simulation.resume(node)
    })
  }
}
