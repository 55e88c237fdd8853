import type { Client } from './client.ts'
import type { ClientOptions } from './connect-packet.ts'
import type { SimulationRandom } from './random.ts'
import type { PublishOptions } from './history.ts'
import type { Link } from './link.ts'
import type { CrashKind } from './machine.ts'
import type { SubscribeOptions } from './subscribe-requests.ts'
import type { BrokerSimulation } from './simulation.ts'

/** What a group of clients does. */
export interface LoadProfile {
  readonly clients: number
  /** The average number of actions per client. */
  readonly actions: number
  /** The relative probability of faults. */
  readonly faultWeight: number
  /** Adds shared subscriptions. Their topics then match no other filter. */
  readonly sharedSubscriptions: boolean
  readonly deniedPublishes: boolean
  /** The number of broker crashes. */
  readonly crashes: number
}

const topics = ['t/a', 't/b', 't/a/x', 't/b/x', 'u']
const filters = ['t/a', 't/+', 't/#', 't/+/x', 't/a/#', 'u']
/** These also match the topics of shared subscriptions. */
const wideFilters = ['#', '+/a', '+/+', '+/a/#']
const sharedTopics = ['s/a', 's/b']
const sharedFilters = ['$share/g/s/#', '$share/g/s/+', '$share/h/s/a']
const deniedTopics = ['deny/a', '$SYS/mine']

/** Clients that perform random actions until the simulation enters its fault-free phase. */
export class ClientGroup {
  readonly #simulation: BrokerSimulation
  readonly #random: SimulationRandom
  readonly #profile: LoadProfile
  #stopped = false

  constructor(simulation: BrokerSimulation, habits: LoadProfile) {
    this.#simulation = simulation
    this.#profile = habits
    this.#random = simulation.random.fork(5)
    simulation.onLink = (link) => this.#planFault(link)
    for (let number = 0; number < habits.clients; number++) this.#start(this.#newClient(`c${number}`))
  }

  /** Runs until each client has performed its actions; then faults stop and all clients reconnect. */
  run(): void {
    const simulation = this.#simulation
    const { actions, crashes } = this.#profile
    const spanMs = (actions * 60) / (crashes + 1)
    for (let left = crashes; left > 0; left--) {
      simulation.run(this.#random.between(0, 2 * spanMs))
      this.#crash()
    }
    simulation.run(spanMs)
    this.#stopped = true
    simulation.networkConditions.spikeProbability = 0
    for (const link of simulation.links) link.unstall()
    for (const client of simulation.clients) {
      if (client.takenOver) continue
      client.onClosed = () => simulation.time.after(this.#random.between(0, 20), () => client.connect({ clean: false }))
      if (!client.online) client.onClosed()
    }
    simulation.settle()
    if (crashes > 0 && this.#random.chance(0.3)) this.#crashWhenIdle()
    for (const client of simulation.clients)
      if (!client.takenOver && !client.online) simulation.fail('rest', `${client.options.id} is not online`)
  }

  /** Ends all connections in one of several ways. */
  disconnectAll(): void {
    for (const client of this.#simulation.clients) client.onClosed = () => {}
    if (this.#profile.crashes > 0 && this.#random.chance(0.2)) return this.#crash()
    if (this.#random.chance(0.2)) return this.#simulation.drain()
    for (const client of this.#simulation.clients) {
      if (!client.online) continue
      if (this.#random.chance(0.5)) client.disconnect()
      else client.wire!.link.cut(true, true)
    }
  }

  /** Publishes a message of each QoS to each topic. Without faults, every subscriber must receive them. */
  publishToAllTopics(): void {
    const everyTopic = this.#profile.sharedSubscriptions ? [...topics, ...sharedTopics] : topics
    const online = this.#simulation.clients.filter((client) => client.online)
    for (const topic of everyTopic)
      for (const qos of [0, 1, 2] as const)
        this.#random.pick(online).publish({ ...defaultMessage, topic, qos, payloadBytes: 20 })
    this.#simulation.settle()
  }

  #newClient(id: string, takesOver = false): Client {
    const random = this.#random
    const version = takesOver ? 5 : random.pick([3, 4, 4, 5, 5, 5, 5] as const)
    const persistent = random.chance(0.6)
    const longest = this.#simulation.limits.sessionExpirySeconds
    const expirySeconds = !persistent ? 0 : version < 5 || random.chance(0.8) ? longest : 1
    const v5: Partial<ClientOptions> = {
      receiveMaximum: random.pick([1, 2, 10, 65_535]),
      maximumPacketBytes: random.chance(0.1) ? 2000 : Infinity,
      topicAliasMaximum: random.pick([0, 0, 2, 10]),
      rejectProbability: random.chance(0.1) ? 0.1 : 0,
    }
    return this.#simulation.client({
      id,
      version,
      expirySeconds,
      keepAliveSeconds: random.chance(0.5) ? 20 : 0,
      maxAckDelayMs: random.pick([0, 0, 2, 50]),
      ...(version === 5 && v5),
    })
  }

  #start(client: Client): void {
    this.#simulation.time.after(this.#random.between(0, 20), () => {
      this.#connect(client)
      this.#live(client)
    })
  }

  #live(client: Client): void {
    if (this.#stopped || client.takenOver) return
    this.#simulation.time.after(this.#random.between(0, 120), () => {
      if (this.#stopped) return
      this.#act(client)
      this.#live(client)
    })
  }

  #act(client: Client): void {
    const random = this.#random
    if (client.wire && !client.online && !client.wire.isClosed && !client.wire.isIgnored && random.chance(0.7)) return
    if (!client.online) return random.chance(0.7) ? this.#connect(client) : undefined
    const { faultWeight } = this.#profile
    random.weighted<() => void>([
      [60, () => this.#publish(client)],
      [20, () => this.#subscribe(client)],
      [6, () => client.unsubscribe([random.pick(this.#filters)])],
      [faultWeight, () => client.disconnect({ withWill: random.chance(0.2), endsSession: random.chance(0.1) })],
      [faultWeight, () => client.wire!.link.cut(random.chance(0.5), random.chance(0.5))],
      [faultWeight, () => this.#connect(client)],
      [faultWeight, () => client.vanish()],
      [faultWeight, () => client.halfClose()],
      [faultWeight * 2, () => client.wire!.link.stall(random.between(0, 800))],
      [faultWeight, () => this.#takeOver(client)],
      [faultWeight >> 1, () => this.#stopBroker()],
    ])()
  }

  /** Crashes the broker and restarts it after a delay. */
  #crash(how = this.#random.pick<CrashKind>(['kill', 'failed sync', 'power', 'power'])): void {
    const simulation = this.#simulation
    const random = this.#random
    simulation.crash(how)
    simulation.run(random.pick([0, 20, 200, 1000]))
    // A long outage, in which timeouts expire.
    if (random.chance(0.15)) simulation.time.stall(random.pick([5_000, 90_000, 200_000]))
    simulation.restart()
  }

  /**
   * Crashes the broker long after all messages were acknowledged: none may be delivered again after a kill, which loses
   * no written data.
   */
  #crashWhenIdle(): void {
    const simulation = this.#simulation
    const how = this.#random.pick<CrashKind>(['kill', 'failed sync', 'power'])
    simulation.run(10_000)
    const before = simulation.clients.map(({ session }) => [session, session.deliveries.length] as const)
    this.#crash(how)
    simulation.settle()
    if (how !== 'kill') return
    for (const [{ deliveries, client }, count] of before)
      for (const { publication, topic } of deliveries.slice(count))
        if (!publication?.isWill)
          simulation.fail('settled', `${publication?.id} on ${topic} came back to ${client.options.id}`)
  }

  /**
   * Another client takes over the client id with a clean start. The previous client continues until it is disconnected.
   */
  #takeOver(client: Client): void {
    client.markTakenOver()
    const newOwner = this.#newClient(client.options.id, true)
    this.#connect(newOwner, true)
    this.#live(newOwner)
    this.#lingers(client)
  }

  /** Stops the broker process for a while, as SIGSTOP does. Clients may notice only the delay. */
  #stopBroker(): void {
    const { process, time } = this.#simulation
    if (process.isStopped) return
    process.stop()
    time.after(this.#random.pick([50, 500, 3000]), () => process.resume(this.#random.chance(0.5)))
  }

  #lingers(client: Client): void {
    if (!client.online || this.#stopped) return
    this.#publish(client)
    this.#simulation.time.after(this.#random.between(0, 20), () => this.#lingers(client))
  }

  #connect(client: Client, clean = this.#random.chance(0.05)): void {
    const random = this.#random
    const will = random.chance(0.3)
      ? { ...this.#message(), isWill: true, delaySeconds: random.pick([0, 0, 1, 3]) }
      : undefined
    // The broker refuses a CONNECT with a forbidden will topic.
    if (will && deniedTopics.includes(will.topic)) will.topic = 'u'
    const beforeConnack = random.chance(0.3) ? () => (this.#subscribe(client), this.#publish(client)) : undefined
    client.connect({
      clean,
      ...(will && {
        will: { ...will, payloadBytes: 1 + (will.payloadBytes % 60_000), expirySeconds: -1, contentType: '' },
      }),
      ...(beforeConnack && { beforeConnack }),
    })
  }

  #publish(client: Client): void {
    const burst = this.#random.chance(0.1) ? 2 + this.#random.below(12) : 1
    for (let i = 0; i < burst; i++) client.publish(this.#message())
  }

  #message(): { -readonly [K in keyof PublishOptions]: PublishOptions[K] } {
    const random = this.#random
    const choices = [...topics, ...(this.#profile.sharedSubscriptions ? sharedTopics : [])]
    const retain = random.chance(0.15)
    return {
      ...defaultMessage,
      topic: this.#profile.deniedPublishes && random.chance(0.1) ? random.pick(deniedTopics) : random.pick(choices),
      qos: random.pick([0, 1, 1, 2, 2]),
      retain,
      payloadBytes: retain && random.chance(0.3) ? 0 : random.chance(0.04) ? random.pick([3000, 5000, 70_000]) : 1,
      expirySeconds: random.chance(0.1) ? random.pick([1, 2, 60]) : -1,
      contentType: random.chance(0.2) ? 'text/plain' : '',
    }
  }

  get #filters(): readonly string[] {
    return this.#profile.sharedSubscriptions
      ? [...filters, ...sharedFilters, ...sharedFilters]
      : [...filters, ...wideFilters]
  }

  #subscribe(client: Client): void {
    const random = this.#random
    const requested = new Map<string, SubscribeOptions>()
    for (let i = random.chance(0.8) ? 1 : 3; i > 0; i--) {
      const name = random.pick(this.#filters)
      const noLocal = !name.startsWith('$share') && random.chance(0.2)
      const retainHandling = random.pick([0, 0, 1, 2] as const)
      const qos = random.pick([0, 1, 1, 2, 2] as const)
      requested.set(name, { name, qos, noLocal, retainAsPublished: random.chance(0.3), retainHandling })
    }
    client.subscribe([...requested.values()], random.chance(0.4) ? 1 + random.below(200) : 0)
  }

  #planFault(link: Link): void {
    if (this.#stopped || this.#profile.faultWeight === 0) return
    const random = this.#random
    const fault = random.weighted<(() => void) | undefined>([
      [70, undefined],
      [10, () => link.cut(random.chance(0.5), random.chance(0.5))],
      [10, () => link.stall(random.between(0, 1500))],
    ])
    if (fault) this.#simulation.time.after(random.between(0, 1000), () => (this.#stopped ? undefined : fault()))
  }
}

const defaultMessage: PublishOptions = {
  topic: '',
  qos: 0,
  retain: false,
  payloadBytes: 1,
  isWill: false,
  expirySeconds: -1,
  contentType: '',
}
