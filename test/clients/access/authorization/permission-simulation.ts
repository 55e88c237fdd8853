import { defaultListenerRules } from '../../../../src/mqtt/listener-rules.ts'
import mqttPacket, { type Packet } from 'mqtt-packet'
import type { Identity } from '../../../../src/clients/access/identity.ts'
import { type Action, actions, compileRules, type Rule } from '../../../../src/clients/access/rules/rules.ts'
import { parseFilter } from '../../../../src/base/message/topic.ts'
import { FleetBroker } from '../../../../src/fleet/fleet-broker.ts'
import { defaultLimits } from '../../../../src/clients/limits/limits.ts'
import { alone } from '../../../../src/cluster/alone.ts'
import type { ByteStream } from '../../../../src/base/host.ts'
import type { Connection } from '../../../../src/mqtt/connection.ts'
import type { Session } from '../../../../src/sessions/session.ts'
import { MemoryStore } from '../../../../src/store/memory-store.ts'
import { oracleAllows, type OracleClient, oracleRevokes, oracleSubscribes } from '../oracle.ts'
import { ManualClock } from '../../../system/fuzz/manual-clock.ts'
import { naiveMatches } from '../../../routing/naive.ts'
import { SeededRandom } from '../../../support/random.ts'
import { filterOf, idOf } from './subscription-ids.ts'

// Runs a broker with random rules, clients, messages and reloads, without sockets. Compares what each client receives, and what is queued
// for it, with a model that uses test/clients/access/oracle.ts.

/** The kinds of comparisons, which are counted. */
export const kinds = ['publish', 'subscribe', 'will', 'live', 'retained', 'queued', 'in flight', 'shared'] as const
export type Kind = (typeof kinds)[number]
export type Cases = Record<Kind, number>

/** A difference. The message has the seed that reproduces it. */
export class MismatchError extends Error {}

/** Runs simulations until `cases` results have been compared. @throws MismatchError at the first difference */
export async function simulatePermissions(seed: number, cases: number): Promise<Cases> {
  const counts = Object.fromEntries(kinds.map((kind) => [kind, 0])) as Cases
  for (let at = seed; total(counts) < cases; at++) await new PermissionSimulation(at, counts).play()
  return counts
}

export function total(counts: Cases): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0)
}

const words = ['a', 'b', 'c', 'ann', '', '$SYS', '%c', '__proto__', 'ü']
const users = ['ann', 'bob', '+', '#', 'a/b', '$SYS', 'a', 'constructor']
const ids = ['pump', 'b', '+', '#', 'a/b', '%u', '$SYS', 'c']
const sharePrefix = /^\$share\/[^/]*\//
const groupNames = ['ops', 'ann']

interface Will {
  readonly key: string
  readonly topic: string
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
  readonly delaySeconds: number
}

/** A message that a session has not acknowledged. */
interface PendingMessage {
  readonly key: string
  readonly topic: string
  readonly qos: number
  sent: boolean
}

class PermissionSimulation {
  readonly #seed: number
  readonly #random: SeededRandom
  readonly #counts: Cases
  readonly #clock = new ManualClock()
  readonly #broker: FleetBroker
  readonly #clients: SimulatedClient[]
  readonly #topics: readonly string[]
  readonly #retained = new Map<string, { key: string; qos: number }>()
  #rules: readonly Rule[] | undefined
  #serial = 0

  constructor(seed: number, counts: Cases) {
    const random = (this.#random = new SeededRandom(seed))
    this.#seed = seed
    this.#counts = counts
    this.#rules = this.#anyRules()
    const free = [...ids]
    const freeUsers = [...users]
    this.#clients = Array.from({ length: 5 }, () => {
      const clientId = free.splice(random.below(free.length), 1)[0]!
      // A file of users can have only one entry for each user.
      const user = random.once(4) ? undefined : freeUsers.splice(random.below(freeUsers.length), 1)[0]
      const groups = user === undefined ? [] : groupNames.filter(() => random.once(3))
      const tokenRules = user !== undefined && random.once(6) ? [this.#rule(), this.#rule()] : undefined
      return new SimulatedClient({ user, groups, clientId, ...(tokenRules && { tokenRules }) }, this.#clock)
    })
    this.#topics = Array.from(
      { length: 8 },
      () => this.#filter(false).replace(/[+#]/g, () => random.pick(words)) || 'a',
    )
    const identities = new Map(this.#clients.map((client) => [client.who.clientId, client.identity]))
    this.#broker = new FleetBroker({
      host: { clock: this.#clock, random, log: { debug() {}, info() {}, warn() {}, error: this.#failed } },
      limits: { ...defaultLimits, sysSeconds: 0 },
      store: new MemoryStore(),
      cluster: alone,
      access: {
        logIns: {
          chain: { authenticate: ({ clientId }) => Promise.resolve({ identity: identities.get(clientId)! }) },
          scram: undefined,
          separate: false,
        },
        audit: undefined,
      },
      policySet: this.#policySet(),
      hooks: {},
      observer: {},
      version: 'matrix',
      heapBytes: () => 0,
    })
  }

  async play(): Promise<void> {
    for (const client of this.#clients) await this.#connect(client)
    for (let times = 0; times < 12; times++) this.#subscribe(this.#anyone())
    for (let round = 0; round < 4; round++) {
      for (let times = 0; times < 50; times++) {
        await this.#step()
        this.#balance()
      }
      this.#rules = this.#anyRules()
      this.#broker.replacePermissions(this.#policySet())
    }
    this.#broker.stop()
  }

  async #step(): Promise<void> {
    const random = this.#random
    const client = this.#anyone()
    if (!client.online) return random.once(3) ? this.#connect(client) : this.#pass()
    const action = random.below(20)
    if (action === 0) this.#drop(client)
    else if (action === 1) this.#subscribe(client)
    else if (action === 2) this.#unsubscribe(client)
    else this.#publish(client)
  }

  // ── actions of the clients, and their expected effects ────────────────────────────────────────────────────────────

  #publish(client: SimulatedClient): void {
    const random = this.#random
    const topic = random.pick(this.#topics)
    const qos = random.below(3) as 0 | 1 | 2
    const retain = random.once(4)
    const key = `m${++this.#serial}`
    const may =
      !reserved(topic) && this.#allows(client, 'publish', topic) && (!retain || this.#allows(client, 'retain', topic))
    const { refused } = this.#broker.ledger
    const answer = client.publishes(() => this.#settle(), { topic, qos, retain, payload: key })
    this.#same(
      'publish',
      `${client.name} publishes ${topic}${retain ? ' retained' : ''} q${qos}`,
      this.#broker.ledger.refused === refused,
      may,
    )
    if (qos > 0) this.#same('publish', `what ${client.name} is told of ${topic}`, answer !== 0x87, may)
    if (may) this.#published(topic, qos, retain, key)
    this.#compare('live')
  }

  /** Determines the recipients of an accepted message. */
  #published(topic: string, qos: number, retain: boolean, key: string): void {
    if (retain) this.#retained.set(topic, { key, qos })
    const groups = new Map<string, SimulatedClient[]>()
    for (const client of this.#clients) {
      let most = -1
      for (const [filter, granted] of client.filters) {
        const [, group, rest] = /^\$share\/(.*?)\/(.*)$/.exec(filter) ?? []
        if (!naiveMatches(rest ?? filter, topic)) continue
        if (group === undefined) most = Math.max(most, granted)
        else groups.set(filter, [...(groups.get(filter) ?? []), client])
      }
      if (most < 0) continue
      this.#counts.live++
      if (this.#receives(client, topic)) client.isDue(key, topic, Math.min(qos, most))
    }
    const waits: (readonly SimulatedClient[])[] = []
    for (const [filter, members] of groups) {
      this.#counts.shared++
      const allowed = members.filter((client) => this.#receives(client, topic))
      const online = allowed.filter((client) => client.online)
      const shared = `${key} by ${filter}`
      if (online.length === 0) {
        if (allowed.length > 0 && qos > 0) waits.push(allowed)
        continue
      }
      const one = online.filter((client) => client.got.includes(shared))
      if (one.length !== 1) this.#leak(`${shared} on ${topic}: one of ${names(online)}, not ${names(one)}`)
      one[0]!.isDue(shared, topic, qos)
    }
    const room = new Map(this.#clients.map((client) => [client, this.#pending(client) - client.owed.length]))
    const recipients = assignSharedMessages(waits, room)
    if (!recipients) this.#leak(`${key} on ${topic} waits for one of ${waits.map(names).join(', and one of ')}`)
    for (const client of recipients) client.isDue(`${key} by ?`, topic, qos)
  }

  #subscribe(client: SimulatedClient): void {
    if (!client.online) return
    const random = this.#random
    const filter = this.#filter(false)
    const shared = random.once(4)
    // Later traffic waits until a retained QoS 2 message is completed, which a lazy client never does.
    const wouldStall =
      client.lazy && [...this.#retained].some(([topic, kept]) => kept.qos === 2 && naiveMatches(filter, topic))
    const qos = (shared ? 2 : random.below(wouldStall ? 2 : 3)) as 0 | 1 | 2
    const full = shared ? `$share/${random.pick(['g', 'h'])}/${filter}` : filter
    const code = client.subscribes(() => this.#settle(), full, qos)
    const may = oracleSubscribes(this.#rules, client.who, filter, shared)
    this.#same('subscribe', `${client.name} subscribes to ${full}`, code === qos, may)
    if (code === qos) {
      client.filters.set(full, qos)
      client.suspended.delete(full)
      if (!shared)
        for (const [topic, kept] of this.#retained) {
          if (!naiveMatches(filter, topic)) continue
          this.#counts.retained++
          if (this.#receives(client, topic)) client.isDue(kept.key, topic, Math.min(kept.qos, qos))
        }
    } else if (oracleRevokes(this.#rules, client.who, filter, shared)) client.filters.delete(full)
    else client.suspended.add(full)
    this.#compare('retained')
  }

  #unsubscribe(client: SimulatedClient): void {
    const [filter] = client.filters.keys()
    if (filter === undefined) return
    client.filters.delete(filter)
    client.unsubscribes(() => this.#settle(), filter)
    this.#compare('live')
  }

  #drop(client: SimulatedClient): void {
    const { refused } = this.#broker.ledger
    client.drop()
    this.#settle()
    const { will } = client
    if (will && will.delaySeconds > 0) return
    if (will) this.#fired(client, will, this.#broker.ledger.refused === refused)
    this.#compare('will')
  }

  /** Advances the clock, so that delayed wills are published. */
  #pass(): void {
    const waits = this.#clients.find(({ online, will }) => !online && will !== undefined)
    if (waits === undefined) return
    const { refused } = this.#broker.ledger
    for (const _ of this.#clock.pass(10_000)) this.#settle()
    for (const client of this.#clients) this.#expectMoved(client)
    this.#fired(waits, waits.will!, this.#broker.ledger.refused === refused)
    this.#compare('will')
  }

  /** A shared message that waits for an offline member may move to a connected one that is allowed to receive it. */
  #expectMoved(to: SimulatedClient): void {
    for (const got of to.got) {
      const [key, filter] = got.split(' by ')
      if (filter === undefined || !to.filters.has(filter)) continue
      const isCopy = (owed: PendingMessage): boolean => owed.key === got || owed.key === `${key} by ?`
      const holders = this.#clients.filter((one) => !one.online && one.owed.some(isCopy))
      // The will may have taken the message's place in the queue. `#compare` checks all lengths afterwards.
      const from = holders.find((one) => this.#pending(one) < one.owed.length) ?? holders[0]
      const [moved] = from?.owed.splice(from.owed.findIndex(isCopy), 1) ?? []
      if (moved && this.#receives(to, moved.topic)) to.isDue(got, moved.topic, moved.qos)
    }
  }

  #fired(client: SimulatedClient, will: Will, fired: boolean): void {
    client.will = undefined
    const may = this.#mayLeave(client, will)
    this.#same('will', `the will of ${client.name} on ${will.topic} fires`, fired, may)
    if (may) this.#published(will.topic, will.qos, will.retain, will.key)
  }

  async #connect(client: SimulatedClient): Promise<void> {
    const random = this.#random
    const delayed = this.#clients.some(({ online, will }) => !online && will !== undefined)
    const will: Will | undefined = random.once(2)
      ? {
          key: `w${++this.#serial}`,
          topic: random.pick(this.#topics),
          qos: random.below(3) as 0 | 1 | 2,
          retain: random.once(3),
          delaySeconds:
            !delayed && random.once(2) && !this.#clients.some(({ will }) => (will?.delaySeconds ?? 0) > 0) ? 5 : 0,
        }
      : undefined
    client.lazy = random.once(3)
    client.open(this.#broker, will)
    this.#settle()
    await Promise.resolve()
    await Promise.resolve()
    this.#settle()
    const may = will === undefined || this.#mayLeave(client, will)
    this.#same('will', `${client.name} leaves a will on ${will?.topic}`, client.connack === 0, may)
    if (!may) return client.refused()
    client.will = will
    client.online = true
    client.suspended.clear()
    const ended = this.#endedAtResume(client)
    let released = 0
    for (const { key, topic, qos, sent } of client.owed.splice(0)) {
      this.#counts[sent ? 'in flight' : 'queued']++
      const matches = (filter: string): boolean => naiveMatches(filter.replace(sharePrefix, ''), topic)
      const isOfEnded = ended.some(matches) && !client.filters.keys().some(matches)
      const may = this.#receives(client, topic) && !isOfEnded
      if (may) client.isDue(key, topic, qos)
      // Messages that may no longer be sent, and acknowledged ones, are released.
      if (qos === 2 && (may ? !client.lazy : sent)) released++
    }
    if (client.released !== released)
      this.#leak(`${client.released} ids of ${client.name} are released, not ${released}`)
    this.#compare('queued')
  }

  // ── expected results ─────────────────────────────────────────────────────────────────────────────────────────────

  #allows({ who }: SimulatedClient, action: Action, topic: string): boolean {
    return oracleAllows(this.#rules, who, action, topic)
  }

  #receives(client: SimulatedClient, topic: string): boolean {
    const matching = [...client.filters.keys()].filter((full) => naiveMatches(full.replace(sharePrefix, ''), topic))
    const isStopped = (full: string): boolean => {
      const { filter, group } = parseFilter(full)
      return client.suspended.has(full) && !oracleSubscribes(this.#rules, client.who, filter, group !== undefined)
    }
    if (client.online && matching.length > 0 && matching.every(isStopped)) return false
    return this.#allows(client, 'receive', topic)
  }

  /** A denied subscription must stop if the rules for receiving deny none of its topics. Only a deny rule ends it. */
  #endedAtResume(client: SimulatedClient): string[] {
    const { subscriptions, rights } = this.#broker.sessions.get(client.who.clientId)!
    const ended = [...client.filters.keys()].filter((full) => {
      const { filter, group } = parseFilter(full)
      const isDenied = !oracleSubscribes(this.#rules, client.who, filter, group !== undefined)
      const mustStop = isDenied && rights!.receivesAll(filter)
      const mustEnd = mustStop && oracleRevokes(this.#rules, client.who, filter, group !== undefined)
      if (mustStop) client.suspended.add(full)
      this.#same('subscribe', `${client.name} loses ${full}`, !subscriptions.has(full), mustEnd)
      return mustEnd
    })
    for (const filter of ended) client.filters.delete(filter)
    return ended
  }

  #mayLeave(client: SimulatedClient, { topic, retain }: Will): boolean {
    const wanted: readonly Action[] = retain ? ['publish', 'will', 'retain'] : ['publish', 'will']
    return !reserved(topic) && wanted.every((action) => this.#allows(client, action, topic))
  }

  /** Compares the received and the queued messages with the expected ones. */
  #compare(kind: Kind): void {
    for (const client of this.#clients) {
      const due = client.due.splice(0).sort()
      const known = (key: string): string => (due.includes(key) ? key : key.replace(/ by .*/, ' by ?'))
      const got = client.got.splice(0).map(known).sort()
      if (got.join() !== due.join())
        this.#leak(`${kind}: ${client.name} got ${got.join() || 'nothing'}, not ${due.join() || 'nothing'}`)
      const pending = this.#pending(client)
      if (pending !== client.owed.length)
        this.#leak(`${kind}: ${pending} wait for ${client.name}, not ${client.owed.length}`)
    }
  }

  #pending(client: SimulatedClient): number {
    return this.#broker.sessions.get(client.who.clientId)?.pending ?? 0
  }

  #same(kind: Kind, what: string, ours: boolean, theirs: boolean): void {
    this.#counts[kind]++
    if (ours !== theirs) this.#leak(`${what}: ${ours}`)
  }

  #leak(what: string): never {
    throw new MismatchError(`seed ${this.#seed}: ${what}, by ${JSON.stringify(this.#rules)}`)
  }

  #balance(): void {
    const { published, unmatched, matched, refused, copies, delivered, lostTotal } = this.#broker.ledger
    if (published !== unmatched + matched + refused || copies !== delivered + lostTotal + this.#broker.pending)
      this.#leak('the ledger does not balance')
  }

  #settle(): void {
    for (let moved = true; moved;) {
      moved = this.#clock.endTurn()
      for (const client of this.#clients) if (client.acknowledge()) moved = true
    }
  }

  readonly #failed = (fields: object, message: string): void =>
    this.#leak(`a fault of ours: ${message} ${String((fields as { err?: unknown }).err)}`)

  // ── random values ────────────────────────────────────────────────────────────────────────────────────────────────

  #policySet() {
    const known = new Map(this.#clients.map(({ identity }) => [identity.user, identity]))
    return {
      policies: this.#rules ? [compileRules(this.#rules)] : [],
      named: (user: string) => (known.get(user)?.source === 'jwt' ? undefined : known.get(user)),
    }
  }

  #anyone(): SimulatedClient {
    return this.#random.pick(this.#clients)
  }

  #anyRules(): readonly Rule[] | undefined {
    const random = this.#random
    if (random.once(8)) return undefined
    const rules = Array.from({ length: random.below(7) }, () => this.#rule())
    if (!random.once(4)) rules.push({ effect: 'allow', who: { everybody: true }, actions, topics: ['#'] })
    return rules
  }

  #rule(): Rule {
    const random = this.#random
    return {
      effect: random.once(2) ? 'deny' : 'allow',
      who: random.pick<() => Rule['who']>([
        () => ({ everybody: true }),
        () => ({ anonymous: true }),
        () => ({ users: [random.pick(users), 'ann'] }),
        () => ({ groups: [random.pick(groupNames)] }),
        () => ({ clientIds: [random.pick(ids)], users: ['bob'] }),
      ])(),
      actions: actions.filter(() => random.below(3) > 0),
      topics: Array.from({ length: 1 + random.below(2) }, () => this.#filter(true)),
    }
  }

  /** Short filters with few different words, so that they often match. */
  #filter(holes: boolean): string {
    const random = this.#random
    const levels: string[] = []
    for (let at = random.below(3); at > 0; at--)
      levels.push(random.once(3) ? '+' : random.pick(holes ? ['%u', ...words] : words))
    if (levels.length === 0 || random.once(3)) levels.push('#')
    return levels.join('/') || '#'
  }
}

/** A client with a persistent session, and the model of its state. */
class SimulatedClient implements ByteStream {
  readonly remote = '192.0.2.1:1'
  readonly filters = new Map<string, number>()
  /** The filters that were denied on this connection. */
  readonly suspended = new Set<string>()
  /** Messages received since the last comparison, and those expected. */
  readonly got: string[] = []
  readonly due: string[] = []
  readonly owed: PendingMessage[] = []
  will: Will | undefined = undefined
  online = false
  /** Whether the client sends no acknowledgements. */
  lazy = false
  connack = -1
  /** PUBRELs received on this connection. */
  released = 0
  #connection: Connection<Session> | undefined = undefined
  #parser = mqttPacket.parser({ protocolVersion: 5 })
  #answers: Packet[] = []
  #replies: Packet[] = []

  readonly #clock: ManualClock

  constructor(
    readonly who: OracleClient,
    clock: ManualClock,
  ) {
    this.#clock = clock
  }

  get name(): string {
    return JSON.stringify(this.who.clientId)
  }

  get identity(): Identity {
    const { user = '', groups, tokenRules } = this.who
    if (tokenRules === undefined) return { user, groups, source: 'users' }
    return { user, groups, source: 'jwt', permissions: tokenRules as readonly Rule[] }
  }

  isDue(key: string, topic: string, qos: number): void {
    if (this.online) this.due.push(key)
    if (qos > 0 && (this.lazy || !this.online)) this.owed.push({ key, topic, qos, sent: this.online })
  }

  open(broker: FleetBroker, will: Will | undefined): void {
    this.connack = -1
    this.released = 0
    this.#parser = mqttPacket.parser({ protocolVersion: 5 })
    this.#parser.on('packet', (packet) => this.#packet(packet))
    this.#connection = broker.accept(this, 'memory', { ...defaultListenerRules, allowAnonymous: true })
    const { user, clientId } = this.who
    this.#send({
      cmd: 'connect',
      protocolId: 'MQTT',
      protocolVersion: 5,
      clean: false,
      clientId,
      keepalive: 0,
      // With a receive maximum, the whole queue arrives at once.
      properties: { sessionExpiryInterval: 3600, receiveMaximum: 65_534 },
      ...(user !== undefined && { username: user }),
      ...(will && {
        will: {
          topic: will.topic,
          payload: Buffer.from(will.key),
          qos: will.qos,
          retain: will.retain,
          properties: { willDelayInterval: will.delaySeconds },
        },
      }),
    })
  }

  refused(): void {
    const connection = this.#connection
    this.#connection = undefined
    connection?.closed()
  }

  drop(): void {
    this.online = false
    this.#replies = []
    const connection = this.#connection!
    this.#connection = undefined
    connection.closed(new Error('gone'))
  }

  /** @returns the reason code of the acknowledgement */
  publishes(settle: () => void, message: { topic: string; qos: 0 | 1 | 2; retain: boolean; payload: string }): number {
    this.#answers = []
    this.#send({ cmd: 'publish', messageId: 1, dup: false, ...message })
    settle()
    const [answer] = this.#answers as { reasonCode?: number }[]
    return answer?.reasonCode ?? 0
  }

  subscribes(settle: () => void, topic: string, qos: 0 | 1 | 2): number {
    this.#answers = []
    const subscriptions = [{ topic, qos, nl: false, rap: true, rh: 0 as const }]
    // Messages of a shared subscription are identified by its subscription id.
    const id = topic.startsWith('$share/') ? { properties: { subscriptionIdentifier: idOf(topic) } } : {}
    this.#send({ cmd: 'subscribe', messageId: 2, subscriptions, ...id })
    settle()
    return (this.#answers[0] as unknown as { granted: number[] }).granted[0]!
  }

  unsubscribes(settle: () => void, filter: string): void {
    this.#send({ cmd: 'unsubscribe', messageId: 3, unsubscriptions: [filter] })
    settle()
  }

  /** Acknowledges the received packets. @returns whether there were any */
  acknowledge(): boolean {
    if (this.#replies.length === 0) return false
    for (const reply of this.#replies.splice(0)) this.#send(reply)
    return true
  }

  write(bytes: Uint8Array, written: () => void): void {
    this.#parser.parse(Buffer.from(bytes))
    this.#clock.endOfTurn(written)
  }

  pause(): void {}
  end(): void {}
  destroy(): void {}

  #send(packet: Packet): void {
    this.#connection?.data(mqttPacket.generate(packet, { protocolVersion: 5 }))
  }

  #packet(packet: Packet): void {
    const messageId = packet.messageId ?? 0
    switch (packet.cmd) {
      case 'connack':
        return void (this.connack = packet.reasonCode!)
      case 'publish': {
        const { subscriptionIdentifier: id } = packet.properties ?? {}
        const by = id === undefined ? '' : ` by ${filterOf(Number(id))}`
        this.got.push(`${packet.payload.toString()}${by}`)
        if (packet.qos > 0 && !this.lazy) this.#replies.push({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId })
        return
      }
      case 'pubrel':
        this.released++
        return void this.#replies.push({ cmd: 'pubcomp', messageId })
      case 'pubrec':
        this.#answers.push(packet)
        if ((packet.reasonCode ?? 0) < 0x80) this.#replies.push({ cmd: 'pubrel', messageId })
        return
      case 'puback':
      case 'suback':
        return void this.#answers.push(packet)
      default:
    }
  }
}

/**
 * Distributes shared messages: one member of each list, and none more often than its room allows. The model does not know through which
 * group a member received a message.
 */
function assignSharedMessages(
  lists: readonly (readonly SimulatedClient[])[],
  room: Map<SimulatedClient, number>,
): SimulatedClient[] | undefined {
  const [first, ...rest] = lists
  if (!first) return []
  for (const client of first) {
    const left = room.get(client)!
    if (left === 0) continue
    const others = assignSharedMessages(rest, new Map(room).set(client, left - 1))
    if (others) return [client, ...others]
  }
  return undefined
}

function names(clients: readonly SimulatedClient[]): string {
  return clients.map(({ name }) => name).join(', ') || 'nobody'
}

function reserved(topic: string): boolean {
  return topic === '$SYS' || topic.startsWith('$SYS/')
}
