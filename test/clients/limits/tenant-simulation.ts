import mqttPacket, { type Packet } from 'mqtt-packet'
import type { Identity } from '../../../src/clients/access/identity.ts'
import { actions, compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'
import { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import type { ConfiguredTenants } from '../../../src/clients/limits/tenants.ts'
import { alone } from '../../../src/cluster/alone.ts'
import type { Clock, ByteStream } from '../../../src/base/host.ts'
import type { Connection } from '../../../src/mqtt/connection.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import type { Session } from '../../../src/sessions/session.ts'
import { openDiskStore } from '../../../src/store/disk-store.ts'
import { ManualClock } from '../../system/fuzz/manual-clock.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { SimDisk } from '../../sim/disk.ts'
import { SeededRandom } from '../../support/random.ts'

// Clients of two tenants and clients without a tenant use one shared broker. Each group also has its own broker without tenants. All
// packets of a client go to both, and the answers must be identical byte by byte: so tenants do not affect each other, and lose no
// messages.

/** A difference. The message has the seed that reproduces it. */
export class MismatchError extends Error {}

const groups = ['north', 'south', undefined] as const
type Group = (typeof groups)[number]

const unlimited = { messages: Infinity, bytes: Infinity }
const configuredTenants: ConfiguredTenants = {
  named: new Map(),
  others: { connections: Infinity, sessions: Infinity, subscriptions: Infinity, retained: unlimited, rates: {} },
}

/** Runs `worlds` simulations. @returns the number of compared packets. @throws MismatchError at the first difference */
export async function simulateTenants(seed: number, worlds: number): Promise<number> {
  let packets = 0
  for (let at = seed; at < seed + worlds; at++) packets += await new TenantSimulation(at).play()
  return packets
}

/** The clock of one process. Its timers do not fire after the process has ended. */
class ProcessClock implements Clock {
  isOver = false
  readonly #clock: ManualClock

  constructor(clock: ManualClock) {
    this.#clock = clock
  }

  now(): number {
    return this.#clock.now()
  }

  wall(): number {
    return this.#clock.wall()
  }

  every(periodMs: number, tick: () => void): () => void {
    return this.#clock.every(periodMs, () => this.#run(tick))
  }

  readonly endOfTurn = (run: () => void): void => this.#clock.endOfTurn(() => this.#run(run))

  #run(run: () => void): void {
    if (!this.isOver) run()
  }
}

/** A broker with a simulated disk that survives restarts. */
class PersistentBroker {
  readonly clock = new ManualClock()
  process: ProcessClock
  broker!: FleetBroker
  readonly #random: SimulationRandom
  readonly #tenants: boolean
  readonly #separate: boolean
  readonly #failed: (what: string) => void
  #disk: SimDisk

  constructor(seed: number, tenants: boolean, separate: boolean, failed: (what: string) => void) {
    this.#random = new SimulationRandom(seed)
    this.#tenants = tenants
    this.#separate = separate
    this.#failed = failed
    const process = (this.process = new ProcessClock(this.clock))
    this.#disk = new SimDisk(this.#random, process.endOfTurn)
  }

  start(rules: readonly Rule[] | undefined): void {
    const topics = new TopicTable()
    const error = (fields: object, message: string) =>
      this.#failed(`${message}: ${String((fields as { err?: unknown }).err)}`)
    const log = { debug() {}, info() {}, warn() {}, error }
    const { store, recovered } = openDiskStore({
      disk: this.#disk,
      clock: this.process,
      log,
      storeId: 7,
      topics,
      reserveBytes: 0,
      segmentBytes: 32_768,
      checkpointBytes: 8192,
      cacheBytes: 32_768,
    })
    const authenticate = ({
      username,
      password,
    }: {
      username: string | undefined
      password: Uint8Array | undefined
    }) => {
      const tenant = password && Buffer.from(password).toString()
      const identity: Identity = { user: username!, source: 'users', ...(this.#tenants && tenant && { tenant }) }
      return Promise.resolve({ identity })
    }
    const logIns = { chain: { authenticate }, scram: undefined, separate: this.#separate }
    this.broker = new FleetBroker({
      host: { clock: this.process, random: new SeededRandom(5), log },
      // The shared broker has all tenants, so its total limits must not apply.
      limits: { ...defaultLimits, sysSeconds: 0, queueMessages: 20, inflightMessages: 5, subscriptionsPerSession: 6 },
      store,
      topics,
      cluster: alone,
      hooks: {},
      observer: {},
      version: 'tenants',
      heapBytes: () => 0,
      access: { logIns, audit: undefined },
      policySet: policySet(rules),
      tenants: configuredTenants,
    })
    // Their order depends on the times of checkpoints, and decides which member of a shared subscription comes first.
    const sessions = [...recovered.sessions].sort((a, b) => a.number - b.number)
    this.broker.restore({ ...recovered, sessions })
  }

  /** Kills the process and starts another one with the same disk. */
  restart(rules: readonly Rule[] | undefined): void {
    this.broker.stop()
    this.process.isOver = true
    const { endOfTurn } = (this.process = new ProcessClock(this.clock))
    this.#disk = this.#disk.kill(this.#random, endOfTurn)
    this.start(rules)
  }
}

function policySet(rules: readonly Rule[] | undefined) {
  return { policies: rules ? [compileRules(rules)] : [], named: (user: string) => ({ user }) }
}

/** The connection of a client to one of its two brokers. */
class ClientStream implements ByteStream {
  readonly remote = '192.0.2.1:1'
  readonly connection: Connection<Session>
  readonly received: Buffer[] = []
  ended = false

  readonly #clock: Clock

  constructor({ broker, process }: PersistentBroker) {
    this.#clock = process
    this.connection = broker.accept(this)
  }

  write(bytes: Uint8Array, written: () => void): void {
    this.received.push(Buffer.from(bytes))
    this.#clock.endOfTurn(written)
  }

  pause(): void {}

  end(): void {
    this.ended = true
  }

  destroy(): void {
    this.ended = true
  }

  take(): Buffer {
    return Buffer.concat(this.received.splice(0))
  }
}

/** A client that is connected to the shared broker and to the broker of its group, and sends the same packets to both. */
class MirroredClient {
  ends: readonly [shared: ClientStream, own: ClientStream] | undefined = undefined
  version: 3 | 4 | 5 = 5
  lazy = false
  nextId = 0
  /** Received packets that the client has not acknowledged yet. */
  readonly replies: Packet[] = []
  parser = mqttPacket.parser()

  constructor(
    readonly group: Group,
    readonly id: string,
    readonly user: string,
  ) {}

  get name(): string {
    return `${this.id} of ${this.group ?? 'none'}`
  }

  send(packet: Packet): void {
    this.bytes(mqttPacket.generate(packet, { protocolVersion: this.version }))
  }

  bytes(bytes: Uint8Array): void {
    for (const end of this.ends ?? []) if (!end.ended) end.connection.data(Buffer.from(bytes))
  }

  leave(): void {
    const ends = this.ends
    this.ends = undefined
    this.replies.length = 0
    for (const end of ends ?? []) end.connection.closed(new Error('gone'))
  }

  packet(packet: Packet): void {
    const messageId = packet.messageId ?? 0
    if (packet.cmd === 'publish' && packet.qos > 0 && !this.lazy)
      this.replies.push({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId })
    if (packet.cmd === 'pubrel') this.replies.push({ cmd: 'pubcomp', messageId })
    if (packet.cmd === 'pubrec' && (packet.reasonCode ?? 0) < 0x80) this.replies.push({ cmd: 'pubrel', messageId })
  }
}

const topics = ['a', 'a/b', 'a/b/c', 'b', '/a', 'a/', 'north/a', 'dev/x', 'dev/y', 'ü/b', '__proto__']
const filters = ['#', '+', 'a/#', '+/b', 'a/+/c', 'a', '/+', 'a/b', '+/+', 'north/#', 'dev/x', 'ü/+', '__proto__']
/** Topics and filters that are invalid or always refused. */
const bad = [
  '$share/g',
  '$share/+/a',
  'a#',
  'a/#/b',
  '',
  '$share/g/a#',
  'a+',
  '$tenant/north/#',
  '$tenant/#',
  '$tenant',
]

class TenantSimulation {
  readonly #random: SeededRandom
  readonly #seed: number
  readonly #shared: PersistentBroker
  readonly #own: ReadonlyMap<Group, PersistentBroker>
  readonly #clients: readonly MirroredClient[]
  #rules: readonly Rule[] | undefined
  #serial = 0
  #packets = 0
  #last = 'nothing'

  constructor(seed: number) {
    this.#seed = seed
    const random = (this.#random = new SeededRandom(seed))
    const separate = random.once(2)
    const failed = (what: string) => this.#crossed(`a fault of ours: ${what}`)
    this.#shared = new PersistentBroker(seed, true, separate, failed)
    this.#own = new Map(groups.map((group) => [group, new PersistentBroker(seed, false, separate, failed)]))
    this.#rules = this.#anyRules()
    for (const machine of this.#machines()) machine.start(this.#rules)
    // All groups have the same client ids and user names.
    this.#clients = groups.flatMap((group) =>
      [
        ['x', 'ann'],
        ['x', 'bob'],
        ['y', 'ann'],
        ['z', 'eve'],
      ].map(([id, user]) => new MirroredClient(group, id!, user!)),
    )
  }

  async play(): Promise<number> {
    for (let round = 0; round < 3; round++) {
      for (let step = 0; step < 90; step++) await this.#step()
      if (this.#random.once(2)) await this.#restart()
      else this.#reload()
      this.#count()
    }
    for (const machine of this.#machines()) machine.broker.stop()
    return this.#packets
  }

  async #step(): Promise<void> {
    const random = this.#random
    const client = random.pick(this.#clients)
    if (client.ends === undefined) return this.#connect(client)
    const action = random.below(24)
    if (action === 0) await this.#connect(client)
    else if (action === 1) this.#leave(client)
    else if (action === 2) await this.#pass(random.pick([1000, 4000, 30_000]))
    else if (action < 8) this.#subscribe(client)
    else if (action === 8) this.#unsubscribe(client)
    else this.#publish(client)
    await this.#settle()
  }

  async #connect(client: MirroredClient): Promise<void> {
    const random = this.#random
    // Either a takeover or a reconnection.
    const before = client.ends
    client.version = random.pick([3, 4, 5, 5] as const)
    client.lazy = random.once(3)
    const clean = random.once(4)
    const v5 = client.version === 5
    this.#last = `${client.name} connects, v${client.version}`
    const parser = (client.parser = mqttPacket.parser({ protocolVersion: client.version }))
    parser.on('packet', (packet) => client.packet(packet))
    client.replies.length = 0
    client.ends = [new ClientStream(this.#shared), new ClientStream(this.#own.get(client.group)!)]
    const will = random.once(2)
      ? {
          will: {
            topic: random.pick([...topics, ...topics, '$SYS/x', '$tenant/north/a']),
            payload: Buffer.from(`will ${++this.#serial}`),
            qos: random.below(3) as 0 | 1 | 2,
            retain: random.once(3),
            ...(v5 && { properties: { willDelayInterval: random.pick([0, 0, 3]) } }),
          },
        }
      : {}
    client.send({
      cmd: 'connect',
      protocolId: client.version === 3 ? 'MQIsdp' : 'MQTT',
      protocolVersion: client.version,
      clean,
      clientId: client.id,
      keepalive: 0,
      username: client.user,
      password: Buffer.from(client.group ?? ''),
      ...will,
      ...(v5 && {
        properties: {
          sessionExpiryInterval: random.pick([0, 20, 3600]),
          topicAliasMaximum: random.pick([0, 0, 2]),
          requestResponseInformation: random.once(2),
          // A message that is too large uses up a packet id only if it has waited. Behind a stored backlog, that depends on the cache.
          ...(random.once(4) && clean && { maximumPacketSize: 60 }),
          receiveMaximum: random.pick([1, 3, 100]),
        },
      }),
    })
    await this.#settle()
    if (before) this.#compareEnds(client, before)
    for (const end of before ?? []) end.connection.closed()
    if (client.ends?.some((end) => end.ended)) client.leave()
    await this.#settle()
  }

  #leave(client: MirroredClient): void {
    const how = this.#random.below(3)
    this.#last = `${client.name} leaves (${how})`
    if (how > 0) client.send({ cmd: 'disconnect', ...(client.version === 5 && how === 2 && { reasonCode: 4 }) })
    this.#compareEnds(client, client.ends!)
    client.leave()
  }

  #publish(client: MirroredClient): void {
    const random = this.#random
    const qos = random.below(3) as 0 | 1 | 2
    const v5 = client.version === 5
    const alias = v5 && random.once(3) ? 1 + random.below(3) : 0
    const topic = alias > 0 && random.once(2) ? '' : random.pick(topics)
    const retain = random.once(3)
    const payload = retain && random.once(4) ? '' : `${++this.#serial}${'.'.repeat(random.pick([0, 0, 40, 5000]))}`
    this.#last = `${client.name} publishes ${topic || `alias ${alias}`}${retain ? ' retained' : ''} q${qos}`
    client.nextId = (client.nextId % 1000) + 1
    client.send({
      cmd: 'publish',
      topic,
      payload,
      qos,
      retain,
      dup: false,
      messageId: client.nextId,
      ...(v5 && {
        properties: {
          ...(alias > 0 && { topicAlias: alias }),
          ...(random.once(5) && { messageExpiryInterval: random.pick([2, 100]) }),
          ...(random.once(5) && { responseTopic: random.pick(topics) }),
        },
      }),
    })
  }

  #subscribe(client: MirroredClient): void {
    const random = this.#random
    const requests = Array.from({ length: 1 + random.below(3) }, () => {
      const filter = random.once(12) ? random.pick(bad) : random.pick(filters)
      const shared = random.once(4) && filter !== '' && !filter.startsWith('$share')
      return { filter: shared ? `$share/${random.pick(['g', 'h'])}/${filter}` : filter, shared }
    })
    this.#last = `${client.name} subscribes to ${requests.map(({ filter }) => filter).join(' ')}`
    client.send({
      cmd: 'subscribe',
      messageId: 2000,
      subscriptions: requests.map(({ filter, shared }) => ({
        topic: filter,
        qos: random.below(3) as 0 | 1 | 2,
        ...(client.version === 5 && {
          nl: !shared && random.once(3),
          rap: random.once(2),
          rh: random.below(3) as 0 | 1 | 2,
        }),
      })),
      ...(client.version === 5 && random.once(3) && { properties: { subscriptionIdentifier: 1 + random.below(300) } }),
    })
  }

  #unsubscribe(client: MirroredClient): void {
    const filter = this.#random.pick([...filters, ...bad.filter((text) => text !== ''), '$share/g/a'])
    this.#last = `${client.name} unsubscribes from ${filter}`
    client.send({ cmd: 'unsubscribe', messageId: 2001, unsubscriptions: [filter] })
  }

  async #pass(ms: number): Promise<void> {
    this.#last = `${ms} ms pass`
    const clocks = [...this.#machines()].map(({ clock }) => clock.pass(ms))
    while (clocks.map((clock) => clock.next().done).includes(false)) await this.#settle()
  }

  /** Restarts all brokers. Nothing is in progress, so they must not lose anything. */
  async #restart(): Promise<void> {
    // Only one will per group, because the order of several wills after a restart depends on the disk.
    const last = groups.map((group) => this.#random.pick(this.#clients.filter((client) => client.group === group)))
    for (const client of this.#clients) if (client.ends && !last.includes(client)) client.send({ cmd: 'disconnect' })
    await this.#pass(5000)
    this.#last = 'the brokers start again'
    for (const client of this.#clients) {
      client.ends = undefined
      client.replies.length = 0
    }
    for (const machine of this.#machines()) machine.restart(this.#rules)
    // After a restart, brokers know the time of disconnection only as exactly as their last record, so expiry can differ slightly.
    await this.#pass(40_000)
  }

  #reload(): void {
    this.#rules = this.#anyRules()
    for (const { broker } of this.#machines()) broker.replacePermissions(policySet(this.#rules))
  }

  // ── comparisons ──────────────────────────────────────────────────────────────────────────────────────────────────

  async #settle(): Promise<void> {
    for (let more = true; more;) {
      await this.#rest()
      more = false
      for (const client of this.#clients) if (client.ends && this.#compareEnds(client, client.ends)) more = true
    }
  }

  /** Runs until all brokers are idle. One may need a turn more than another. */
  async #rest(): Promise<void> {
    for (let busy = true; busy;) {
      await Promise.resolve()
      await Promise.resolve()
      busy = false
      for (const { clock } of this.#machines()) while (clock.endTurn()) busy = true
    }
  }

  /** @returns whether the client received anything */
  #compareEnds(client: MirroredClient, ends: NonNullable<MirroredClient['ends']>): boolean {
    const [shared, own] = ends.map((end) => end.take())
    const [there, here] = [sorted(shared!), sorted(own!)]
    if (!there.equals(here)) {
      const [got, should] = texts(there, here)
      this.#crossed(`${client.name} got ${got}, and ${should} where it is on its own`)
    }
    if (ends[0].ended !== ends[1].ended) this.#crossed(`${client.name} was sent away by one of the two`)
    if (shared!.length === 0) return false
    this.#packets++
    if (client.ends === ends) client.parser.parse(shared!)
    for (const reply of client.replies.splice(0)) if (client.ends === ends) client.send(reply)
    if (ends[0].ended && client.ends === ends) client.leave()
    return true
  }

  /** The counters of a tenant must equal the totals of its own broker. */
  #count(): void {
    const { broker } = this.#shared
    for (const group of groups) {
      if (group === undefined) continue
      const own = this.#own.get(group)!.broker
      const tenant = broker.tenants.get(group)
      const { messages, bytes } = broker.retained.volume(tenant.topicPrefix.text)
      const counted = {
        sessions: tenant.sessions,
        connections: tenant.connections,
        subscriptions: tenant.subscriptions,
        messages,
        bytes: bytes - scopeBytes(broker, group, tenant.topicPrefix.text),
      }
      const is = {
        sessions: own.sessions.size,
        connections: own.sessions.online,
        subscriptions: [...own.sessions.values()].reduce((sum, { subscriptions }) => sum + subscriptions.size, 0),
        messages: own.retained.size,
        bytes: own.retained.bytes,
      }
      if (JSON.stringify(counted) !== JSON.stringify(is))
        this.#crossed(`${group} has ${JSON.stringify(is)}, counted are ${JSON.stringify(counted)}`)
    }
    for (const { broker } of this.#machines()) {
      const { published, unmatched, matched, refused, copies, delivered, lostTotal } = broker.ledger
      if (published !== unmatched + matched + refused || copies !== delivered + lostTotal + broker.pending)
        this.#crossed('a ledger does not balance')
    }
  }

  #crossed(what: string): never {
    throw new MismatchError(`seed ${this.#seed}, after ${this.#last}: ${what}, by ${JSON.stringify(this.#rules)}`)
  }

  *#machines(): Generator<PersistentBroker, void, void> {
    yield this.#shared
    yield* this.#own.values()
  }

  #anyRules(): readonly Rule[] | undefined {
    const random = this.#random
    if (random.once(2)) return undefined
    const rules = Array.from({ length: 1 + random.below(3) }, (): Rule => ({
      effect: random.once(2) ? 'deny' : 'allow',
      who: random.pick<Rule['who']>([{ everybody: true }, { users: ['ann'] }, { clientIds: ['x'] }]),
      actions: actions.filter(() => random.once(2)),
      topics: [random.pick([...filters, 'dev/%c', 'dev/%u/#'])],
    }))
    return [...rules, { effect: 'allow', who: { everybody: true }, actions, topics: ['#'] }]
  }
}

/**
 * Groups the received packets by type, because packets that wait for the disk may arrive in another order relative to others. Messages of
 * QoS 1 and 2 form one group.
 */
function sorted(bytes: Buffer): Buffer {
  const kinds = new Map<number, Buffer[]>()
  for (let at = 0; at < bytes.length;) {
    let length = 0
    let body = at + 1
    for (let scale = 1; ; scale *= 128) {
      length += (bytes[body]! & 127) * scale
      if (bytes[body++]! < 128) break
    }
    const first = bytes[at]!
    const kind = first >> 4 === 3 ? (first & 6 ? 3.5 : 3) : first >> 4
    kinds.set(kind, [...(kinds.get(kind) ?? []), bytes.subarray(at, body + length)])
    at = body + length
  }
  return Buffer.concat([...kinds].sort(([a], [b]) => a - b).flatMap(([, frames]) => frames))
}

/** Both texts from their first difference on. */
function texts(one: Buffer, other: Buffer): readonly [string, string] {
  let at = 0
  while (one[at] === other[at]) at++
  const text = (bytes: Buffer) => JSON.stringify(bytes.subarray(Math.max(0, at - 20), at + 60).toString('latin1'))
  return [text(one), text(other)]
}

/** The additional bytes that a tenant's retained messages count in the shared broker, for the prefix of topics and client ids. */
function scopeBytes(broker: FleetBroker, tenant: string, root: string): number {
  let bytes = 0
  for (const { topic, publisher } of broker.retained.all()) {
    if (!topic.name.startsWith(root)) continue
    const { clientId } = publisher as Session
    const charBytes = [...topic.name].some((char) => char > '\xff') ? 2 : 1
    const ownKey = clientId.replace(`\u0001t/${tenant}\u0001`, '').replace(`t/${tenant}/`, '')
    bytes += root.length * charBytes + clientId.length - ownKey.length
  }
  return bytes
}
