import type { Bytes, Host, Log, Net, ByteStream, StreamEvents } from '../../../src/base/host.ts'
import { Links, type LinksOptions } from '../../../src/cluster/transport/links.ts'
import type { NodeId, ClusterModule } from '../../../src/cluster/transport/peers.ts'
import { FrameType } from '../../../src/cluster/transport/wire.ts'
import type { RecordReader } from '../../../src/store/records/codec.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { OrderedChannel } from '../../sim/ordered-channel.ts'
import { SimulatedClock } from '../../sim/clock.ts'

/** One end of a simulated connection. Data arrives in order, in pieces of any size, or not at all. */
export class VirtualStream implements ByteStream {
  events: StreamEvents | undefined
  other!: VirtualStream
  /** Number of bytes until the network breaks the connection. */
  budget = Infinity
  /** Written data is silently dropped. */
  mute = false
  /** The stream accepts no more data. */
  stuck = false
  written = 0
  over = false
  #ended = false
  readonly #lane: OrderedChannel

  constructor(
    readonly remote: string,
    readonly net: VirtualNet,
  ) {
    this.#lane = new OrderedChannel(net.time)
  }

  write(bytes: Bytes, written: () => void): void {
    if (this.#ended) throw new Error('written after the end')
    this.written += bytes.length
    const { time, random } = this.net
    if (this.over || this.stuck) return
    time.after(random.between(0, 1), written)
    // Copy the data, because the page is reused after the write.
    const passing = Buffer.from(bytes.subarray(0, this.budget))
    this.budget -= bytes.length
    for (let at = 0; at < passing.length;) {
      const piece = this.net.piece(passing.length - at)
      const chunk = passing.subarray(at, at + piece)
      at += piece
      if (!this.mute)
        this.#lane.send(this.net.latency(), () => {
          if (!this.other.over) this.other.events?.data(chunk)
        })
    }
    if (this.budget <= 0) this.break()
  }

  pause(): void {}

  end(): void {
    if (this.#ended) return
    this.#ended = true
    if (this.over || this.mute) return
    this.#lane.send(this.net.latency(), () => this.other.close(undefined))
    this.net.time.after(2000, () => this.close(undefined), true)
  }

  destroy(): void {
    if (this.over) return
    this.over = true
    if (!this.mute) this.#lane.send(this.net.latency(), () => this.other.close(undefined))
  }

  /** Breaks the connection. Both ends notice it at different times, and data in transit is lost. */
  break(): void {
    for (const end of [this, this.other]) {
      end.#lane.send(this.net.latency(), () => end.other.close(new Error('broken')))
      end.mute = true
    }
  }

  close(fault: Error | undefined): void {
    if (this.over) return
    this.over = true
    this.events?.closed(fault)
  }
}

/** A network of nodes that dial each other by address. */
export class VirtualNet {
  readonly nodes = new Map<string, Node>()
  readonly ends: VirtualStream[] = []
  /** Called for each new connection. */
  opened: (dialler: VirtualStream) => void = () => {}
  /** Whether `from` reaches `to`. If not, connection attempts get no answer. */
  passes: (from: NodeId, to: string) => boolean = () => true
  readonly time: SimulatedClock
  readonly random: SimulationRandom

  constructor(
    seed: number,
    readonly mostLatencyMs = 5,
  ) {
    this.random = new SimulationRandom(seed)
    this.time = new SimulatedClock(this.random.fork(1))
  }

  latency(): number {
    return this.random.between(0.05, this.mostLatencyMs)
  }

  piece(left: number): number {
    if (this.random.once(3)) return left
    return 1 + this.random.below(Math.min(left, this.random.once(2) ? 8 : 2000))
  }

  net(from: Node): Net {
    return {
      dial: (address, opened, failed) => {
        const delayMs = this.latency()
        if (!this.passes(from.name, address))
          return void this.time.after(1500, () => failed(Object.assign(new Error('timeout'), { code: 'ETIMEDOUT' })))
        this.time.after(delayMs, () => {
          const to = this.nodes.get(address)
          if (to === undefined || !to.running)
            return failed(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }))
          const near = new VirtualStream(address, this)
          const far = new VirtualStream(`${from.name}:1`, this)
          near.other = far
          far.other = near
          this.ends.push(near, far)
          this.opened(near)
          // Either side may notice it first.
          const takes = [
            () => (far.events = to.links.accept(far, from.name)),
            () => (near.events = opened(near, to.name)),
          ]
          if (this.random.once(2)) takes.reverse()
          takes[0]!()
          this.time.after(this.random.between(0, 0.04), takes[1]!)
        })
      },
    }
  }

  run(ms: number): void {
    for (const endMs = this.time.now() + ms; this.time.nextMs <= endMs;) this.time.step()
  }
}

/** Records the events of a node, in order. */
export class RecordingModule implements ClusterModule {
  readonly family: number = 0x30
  readonly lines: string[] = []
  /** Number of the next frame to each peer, and the numbers with which its links have begun. */
  readonly next = new Map<NodeId, number>()
  readonly first = new Map<NodeId, Set<number>>()
  /** Numbers of the received frames, for each link. */
  readonly runs: { readonly from: NodeId; readonly numbers: number[] }[] = []

  linked(node: NodeId): void {
    this.lines.push(`+${node}`)
    this.first.set(node, (this.first.get(node) ?? new Set()).add(this.next.get(node) ?? 0))
    this.runs.push({ from: node, numbers: [] })
  }

  unlinked(node: NodeId): void {
    this.lines.push(`-${node}`)
  }

  uncongested(node: NodeId): void {
    this.lines.push(`~${node}`)
  }

  frame(from: NodeId, _type: number, reader: RecordReader): void {
    const number = reader.varint()
    const filling = reader.bytes(reader.left)
    if (!filling.every((byte) => byte === (number & 0xff))) throw new Error(`frame ${number} is not what was sent`)
    this.runs.findLast((run) => run.from === from)!.numbers.push(number)
  }
}

export interface LogLine {
  readonly level: string
  readonly message: string
  readonly why?: string
  readonly node?: string
}

/** A node that only has links. */
export class Node {
  running = true
  readonly recorder = new RecordingModule()
  readonly log: LogLine[] = []
  readonly refused: NodeId[] = []
  readonly links: Links
  readonly incarnation: number
  constructor(
    readonly net: VirtualNet,
    readonly name: NodeId,
    readonly address: string,
    options: Partial<LinksOptions> = {},
  ) {
    const write = (level: string) => (fields: object, message: string) =>
      void this.log.push({ level, message, ...fields })
    const log: Log = { debug: write('debug'), info: write('info'), warn: write('warn'), error: write('error') }
    const host: Host = { clock: net.time, random: net.random.fork(2 + net.nodes.size), log }
    net.nodes.set(address, this)
    this.incarnation = options.incarnation ?? 1
    this.links = new Links({
      self: name,
      incarnation: 1,
      address,
      clusterId: 'cluster',
      wire: { oldest: 1, newest: 2 },
      host,
      net: net.net(this),
      modules: [this.recorder],
      failures: { refused: (node) => void this.refused.push(node), turnedAway() {} },
      ...options,
    })
  }

  /** Sends a numbered frame of about this size if there is a link. */
  send(to: NodeId, bytes: number, type: FrameType = FrameType.publish): boolean {
    const writer = this.links.begin(to, type)
    if (writer === undefined) return false
    const number = this.recorder.next.get(to) ?? 0
    this.recorder.next.set(to, number + 1)
    writer.varint(number)
    const filling = Buffer.alloc(bytes, number & 0xff)
    writer.bytes(filling, 0, bytes)
    this.links.end()
    return true
  }

  /** Whether all frames of `other` arrived in order and once, without gaps since the start of each link. */
  receivedAll(other: Node): boolean {
    const runs = this.recorder.runs.filter(({ from, numbers }) => from === other.name && numbers.length > 0)
    const begins = other.recorder.first.get(this.name)
    let last = -1
    return runs.every(({ numbers }) => {
      const first = numbers[0]!
      const whole = numbers.every((number, at) => number === first + at)
      const fits = first > last && begins?.has(first) === true
      last = numbers[numbers.length - 1]!
      return whole && fits
    })
  }

  get peers(): NodeId[] {
    return [...this.links.linked()].sort()
  }

  /** Logged warnings, without the expected ones. */
  get unexpectedWarnings(): string[] {
    return this.log
      .filter(({ level }) => level === 'warn' || level === 'error')
      .map(({ why, message }) => why ?? message)
  }

  /** Kills the process: its streams end, and it no longer listens. */
  kill(): void {
    this.running = false
    this.links.stop()
  }
}
