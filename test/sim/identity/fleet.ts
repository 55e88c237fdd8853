import mqttPacket from 'mqtt-packet'
import type { ByteStream } from '../../../src/base/host.ts'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { TestClient } from '../../cluster/support/client.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import { OrderedChannel } from '../ordered-channel.ts'
import type { SimulationRandom } from '../random.ts'

export const commandTopic = 'all/set'

/** A bridge has a fixed id. `random` is a new id of an unlisted form at each connect, and `library` one of a listed form. */
type IdKind = 'fixed' | 'user-name' | 'bridge' | 'random' | 'library' | 'empty'

const fixedKinds: readonly IdKind[] = ['fixed', 'user-name', 'bridge']
const idKinds: readonly IdKind[] = ['fixed', 'bridge', 'random', 'library', 'empty']

/** Gives the chosen client id with this number. */
export type Spelling = (number: number, isRandom: boolean) => string

const hex = (number: number, digits: number): string => number.toString(16).padStart(digits, '0')

export const usualSpelling: Spelling = (number, isRandom) =>
  isRandom ? `ESP8266Client-${hex(0x58ad + 977 * number, 4)}` : `pump-${number}`

/** Names that look like those of tools, of generated ids or of a series. */
export const misleadingSpelling: Spelling = (number) =>
  [
    `godwit-${number + 1}`,
    `godwit-sub-${number}`,
    `dashboard-${hex(0xabc121 + number, 6)}`,
    String(356_938_035_643_809 + number),
    `a4:cf:12:9b:${hex(number >> 8, 2)}:${hex(number & 255, 2)}`,
    `godwit-pub-${hex(number, 8)}`,
  ][number % 6]!

const libraryIds = [
  (number: number) => `mqttjs_${hex(number, 8)}`,
  (number: number) => `nodered${hex(number, 16)}`,
  (number: number) => `mosq-${hex(number, 18)}`,
  (number: number) => `paho${1e12 + number}`,
]

/** Hands out client ids, and remembers the number of each chosen one. */
export class ClientIds {
  readonly #numbers = new Map<string, number>()
  readonly #spelling: Spelling
  #generated = 0

  constructor(spelling: Spelling) {
    this.#spelling = spelling
  }

  next(kind: IdKind): string {
    if (kind === 'empty') return ''
    if (kind === 'library') return libraryIds[++this.#generated % libraryIds.length]!(this.#generated)
    const id = this.#spelling(this.#numbers.size, kind === 'random')
    this.#numbers.set(id, this.#numbers.size)
    return id
  }

  /** The same text for an id in every spelling. */
  labelOf(id: string): string {
    return this.#numbers.has(id) ? `chosen ${this.#numbers.get(id)}` : id.replace(/^auto-.*/, 'assigned')
  }
}

interface Profile {
  readonly user: string | undefined
  readonly kind: IdKind
  /** A person who subscribes with the password of a device. */
  readonly isWatcher?: boolean
}

/** Each user has one device or several, and some devices have no user. */
export function drawFleet(random: SimulationRandom, isPlain: boolean): Profile[] {
  const kinds = isPlain ? (['fixed', 'bridge'] as const) : idKinds
  const own = [...kinds, 'user-name' as const].map((kind) => ({ user: `own-${kind}`, kind }))
  const some = (user: string | undefined, from: readonly IdKind[]): Profile[] =>
    Array.from({ length: 2 + random.below(2) }, () => ({ user, kind: random.pick(from) }))
  const devices = [
    ...own,
    ...some('alike', [random.pick(kinds)]),
    ...some('mixed', kinds),
    ...some(undefined, kinds),
  ].filter((_, at) => at >= own.length || random.chance(0.6))
  const watched = isPlain ? [] : devices.filter(() => random.chance(0.25))
  const watcherOf = ({ user }: Profile) => ({ user, kind: random.pick(['empty', 'library', 'random'] as const) })
  return [...devices, ...watched.map((device) => ({ ...watcherOf(device), isWatcher: true }))]
}

/** A real device or watcher, whatever the broker takes it for. */
export class RealClient {
  readonly name: string
  /** Undefined: it has another id, or none, at each connect. */
  readonly fixedId: string | undefined
  /** The payloads of its commands. */
  readonly received = new Set<string>()
  /** For the payload of each command that means it: the connections that it has left without acknowledging a copy. */
  readonly missed = new Map<string, number>()
  /** The payload of each copy that the broker has written to it, even if the connection had ended. */
  readonly written: string[] = []
  hasSubscribed = false
  /** The Unix time of its last connect. */
  connectedMs = 0
  readonly #cluster: TestCluster
  readonly #ids: ClientIds
  readonly #version: 4 | 5
  readonly #isPersistent: boolean
  readonly #halfOpen: TestClient[] = []
  #client: TestClient | undefined = undefined

  constructor(
    readonly profile: Profile,
    number: number,
    { cluster, ids, random }: { cluster: TestCluster; ids: ClientIds; random: SimulationRandom },
  ) {
    const { user, kind, isWatcher } = profile
    this.name = `${isWatcher ? 'watcher' : 'device'} ${number} (id ${kind}, user ${user ?? 'none'})`
    this.#cluster = cluster
    this.#ids = ids
    if (fixedKinds.includes(kind)) this.fixedId = kind === 'user-name' ? user : ids.next(kind)
    this.#version = kind === 'bridge' ? 4 : random.pick([4, 5] as const)
    this.#isPersistent = this.fixedId !== undefined && random.chance(0.5)
  }

  get isNameless(): boolean {
    return this.profile.kind === 'empty' || this.profile.kind === 'library'
  }

  get isAwake(): boolean {
    return this.#client !== undefined
  }

  /** The third copy of a command comes after a pause, and later commands on its topic wait for it. */
  get awaitsRepeat(): boolean {
    return [...this.missed].some(([text, copies]) => copies >= 2 && !this.received.has(text))
  }

  /** Returns at SUBACK. An earlier connection becomes half-open. */
  connect(node: string): void {
    this.losePower()
    const cluster = this.#cluster
    const { user, kind, isWatcher } = this.profile
    const { broker, process } = cluster.machine(node)
    const lane = new OrderedChannel(cluster.time)
    const rules = { ...defaultListenerRules, allowAnonymous: true }
    const client = new TestClient(
      this.fixedId ?? this.#ids.next(kind),
      { accept: (stream) => broker.accept(this.#watched(stream), undefined, rules) },
      { later: (run) => lane.send(0, () => process.enter(run)) },
      {
        version: this.#version,
        bridge: kind === 'bridge',
        remote: '192.0.2.1:1000',
        ...(user !== undefined && { username: user }),
        ...(this.#isPersistent && { clean: false, expirySeconds: 100_000 }),
      },
    )
    this.#client = client
    client.onPacket = (packet) => {
      if (packet.cmd !== 'publish' || packet.topic !== commandTopic) return
      const text = String(packet.payload)
      if (client === this.#client) this.received.add(text)
      else this.#miss(text)
    }
    cluster.until(() => client.state === 'connected')
    this.connectedMs = process.wall()
    cluster.subscribe(client, isWatcher ? '#' : commandTopic, 1)
    this.hasSubscribed = true
  }

  report(): void {
    if (!this.profile.isWatcher) this.#client?.publish('state', 'up', 0)
  }

  sleep(): void {
    if (this.isAwake) for (const text of this.missed.keys()) this.#miss(text)
    this.#client?.disconnect()
    this.#client = undefined
  }

  /** The broker does not notice it. */
  losePower(): void {
    if (this.#client === undefined) return
    this.#client.acks = false
    this.#halfOpen.push(this.#client)
    this.#client = undefined
  }

  /** Ends the half-open connections, as the keep-alive does. */
  timeOut(): void {
    for (const client of this.#halfOpen.splice(0)) client.drop()
  }

  #watched(stream: ByteStream): ByteStream {
    const parser = mqttPacket.parser({ protocolVersion: this.#version })
    parser.on('packet', (packet) => {
      if (packet.cmd === 'publish' && packet.topic === commandTopic) this.written.push(String(packet.payload))
    })
    return {
      ...stream,
      write(bytes, written) {
        parser.parse(Buffer.from(bytes))
        return stream.write(bytes, written)
      },
    }
  }

  /** A device with changing ids may never get an earlier command, so that must not excuse the delay of a later one. */
  #miss(text: string): void {
    const copies = this.missed.get(text)
    if (copies !== undefined && this.fixedId !== undefined) this.missed.set(text, copies + 1)
  }
}
