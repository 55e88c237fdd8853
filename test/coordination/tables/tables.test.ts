import { expect } from 'vitest'
import { type Channel, type ChannelListener, noChannel } from '../../../src/coordination/port/channel.ts'
import { ReplicatedTables } from '../../../src/coordination/tables/tables.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { numberCodec } from '../../../src/store/tables/codecs.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'

const names = ['a', 'b', 'c', 'd']
const localKey = 'local'

/** Each link keeps the order of its frames, and loses those in transit when it ends. */
class Network {
  readonly nodes = new Map(names.map((name) => [name, this.#start(name, new MemoryStore())]))
  /** By `FROM TO`. */
  readonly inTransit = new Map<string, Buffer[]>()

  link(one: string, other: string): void {
    this.unlink(one, other)
    this.inTransit.set(`${one} ${other}`, []).set(`${other} ${one}`, [])
    this.nodes.get(one)!.listener.beforeLinked!(other)
    this.nodes.get(other)!.listener.beforeLinked!(one)
  }

  unlink(one: string, other: string): void {
    if (this.inTransit.delete(`${one} ${other}`)) this.nodes.get(one)!.listener.unlinked!(other)
    if (this.inTransit.delete(`${other} ${one}`)) this.nodes.get(other)!.listener.unlinked!(one)
  }

  restart(name: string): void {
    for (const other of names) this.unlink(name, other)
    this.nodes.set(name, this.#start(name, this.nodes.get(name)!.store))
  }

  /** Delivers one frame. False: none is in transit. */
  deliver(random: SimulationRandom): boolean {
    const waiting = [...this.inTransit].filter(([, frames]) => frames.length > 0)
    if (waiting.length === 0) return false
    const [link, frames] = random.pick(waiting)
    const [from, to] = link.split(' ') as [string, string]
    const frame = frames.shift()!
    this.nodes.get(to)!.listener.frame!(from, new RecordReader().over(frame, 0, frame.length))
    return true
  }

  #start(name: string, store: MemoryStore) {
    let listener!: ChannelListener
    const send: Channel['send'] = (to, write) => {
      const writer = new RecordWriter()
      write(writer)
      return this.inTransit.get(`${name} ${to}`)?.push(writer.view()) !== undefined
    }
    const channel = (_kind: number, given: ChannelListener): Channel => {
      listener = given
      return { ...noChannel, self: name, send }
    }
    const tables = new ReplicatedTables(store, { channel }, { wall: () => 0 })
    // The union of two sets of bits can differ from both.
    const bits = tables.open<number>({
      name: 'stream-ranges',
      isStored: true,
      codec: numberCodec,
      merge: (known, other) => known | other,
      isLocal: (key) => key === localKey,
    })
    // Node d has an older release, without this table.
    const highest =
      name === 'd'
        ? undefined
        : tables.open<number>({ name: 'highest', isStored: false, codec: numberCodec, merge: (a, b) => Math.max(a, b) })
    return { store, listener, bits, highest }
  }
}

searchSeeds('tables converge after frames in any order, lost frames, restarts and new links', [30, 3000], (seed) => {
  const random = new SimulationRandom(seed)
  const network = new Network()
  const node = (name: string) => network.nodes.get(name)!
  const settle = (): void => {
    for (let frames = 0; network.deliver(random); frames++) expect(frames).toBeLessThan(10_000)
  }
  const expected = new Map<string, number>()
  const change = (name: string, key: string): void => {
    const bit = 1 << random.below(30)
    node(name).bits.merge(key, bit)
    expected.set(key, (expected.get(key) ?? 0) | bit)
  }
  const expectAllChanges = (): void => {
    for (const name of names) expect(new Map(node(name).bits.shared()), name).toEqual(expected)
  }
  node('a').bits.merge(localKey, 1)
  for (let step = 0; step < 200; step++) {
    const name = random.pick(names)
    const other = random.pick(names.filter((one) => one !== name))
    // The long keys fill more than one frame.
    const key = String(random.below(12)).repeat(random.pick([1, 6000]))
    random.weighted<() => void>([
      [6, () => change(name, key)],
      [3, () => node(name).highest?.merge(key, step)],
      [20, () => network.deliver(random)],
      [3, () => network.link(name, other)],
      [2, () => network.unlink(name, other)],
      [1, () => network.restart(name)],
    ])()
  }
  for (const [at, name] of names.entries()) for (const other of names.slice(0, at)) network.link(name, other)
  node('a').highest!.merge('last', 1)
  settle()
  expectAllChanges()
  for (const name of ['b', 'c']) expect(new Map(node(name).highest)).toEqual(new Map(node('a').highest))
  expect([node('c').highest!.get('last'), ...names.map((name) => node(name).bits.get(localKey) ?? 0)]).toEqual([
    1, 1, 0, 0, 0,
  ])

  // Without a new link, a change reaches c through a third node.
  network.unlink('a', 'c')
  change('a', 'late')
  settle()
  expectAllChanges()
})
