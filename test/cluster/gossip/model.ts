import type { Gossip } from '../../../src/cluster/gossip/gossip.ts'
import type { SimulationRandom } from '../../sim/random.ts'
import { Mesh, type MeshNode } from './mesh.ts'

/** The keys of one node as a Map, and the hashes of all versions of its table, by incarnation and version. */
interface ExpectedTable {
  keys: Map<string, number>
  /** The version in which each key got its value. */
  changed: Map<string, number>
  readonly hashes: Map<string, string>
}

/**
 * Runs a few nodes with random changes, lost frames, broken links, partitions, restarts and evictions. Each replica must always equal some
 * version of its owner's table, and listeners must have been told exactly its content. Finally, all replicas must equal the current tables.
 */
export function runModel(seed: number): Outcome {
  const model = new Model(seed)
  model.live()
  model.rest()
  model.judge()
  const { trace, nodes } = model.mesh
  return { trace, counts: nodes.map(({ gossip }) => gossip.counts) }
}

export interface Outcome {
  /** Hash of all transferred data, which is the same for each run of a seed. */
  readonly trace: number
  /** Counters of each node since its last start. */
  readonly counts: readonly Gossip['counts'][]
}

class Model {
  readonly mesh: Mesh
  readonly #random: SimulationRandom
  readonly #expectedTables = new Map<MeshNode, ExpectedTable>()
  readonly #keys: number

  constructor(seed: number) {
    const mesh = new Mesh(seed, {}, [0.1, 1])
    const random = (this.#random = mesh.random.fork(1000))
    this.#keys = random.pick([3, 20, 100])
    // A small limit, so that most frames exceed a time slice. A table that is sent in one piece must still fit.
    const tight = random.chance(0.2)
    this.mesh = new Mesh(
      seed,
      {
        frameBytes: random.pick([16, 60, 1000]),
        windowFrames: random.pick([1, 2, 20]),
        ownChanges: random.pick([4, 16, 1000]),
        otherChanges: random.pick([4, 16]),
        shardAtKeys: tight ? 10 : random.pick([10, 1000]),
        sliceMs: random.pick([0, 0, 2]),
        pendingBytes: tight ? 300 : 100_000,
      },
      random.pick([
        [0.1, 1],
        [5, 60],
      ]),
    ).start(2 + random.below(4))
    for (const node of this.mesh.nodes) {
      this.#expectedTables.set(node, { keys: new Map(), changed: new Map(), hashes: new Map() })
      node.newer = random.chance(0.3)
    }
  }

  live(): void {
    const random = this.#random
    for (let actions = random.pick([20, 60]); actions > 0; actions--) {
      const node = random.pick(this.mesh.nodes)
      random.weighted<() => void>([
        [8, () => this.#change(node, 1 + random.below(4))],
        [3, () => this.#change(node, 10 + random.below(60))],
        [2, () => this.#clear(node)],
        [3, () => this.#relink()],
        [2, () => void (this.mesh.loss = random.pick([0, 0, 0.1, 0.5]))],
        [2, () => this.#restart(node)],
        [1, () => this.#forget(node)],
        [3, () => this.#wait(node)],
      ])()
      this.mesh.run(random.pick([0, 0.5, 5, 100, 2000]))
      this.#check()
    }
  }

  rest(): void {
    this.mesh.loss = 0
    for (const node of this.mesh.nodes) if (!node.running) this.#revive(node)
    this.mesh.link(() => true)
    if (this.mesh.until(() => this.mesh.equal, 60_000, 100) === Infinity)
      throw new Error(`tables differ after quiet: ${this.mesh.differences().join('; ')}`)
    this.mesh.run(5000)
  }

  judge(): void {
    this.#check()
    const { nodes } = this.mesh
    for (const node of nodes) {
      const { gossip, heard, name } = node
      for (const owner of nodes) {
        const { keys } = this.#expectedTables.get(owner)!
        same(`own table of ${owner.name}`, owner.gossip.own.entries(), keys)
        const replica = gossip.replica(owner.name)
        same(`${name} of ${owner.name}`, replica?.entries() ?? [], keys)
        if (owner !== node) same(`heard by ${name} of ${owner.name}`, heard.get(owner.name) ?? [], keys)
        for (const [key, value] of keys)
          if (replica?.get(key) !== value) throw new Error(`${name} does not find ${key}`)
      }
      if (gossip.counts.mismatches > 0) throw new Error(`${name}: a snapshot was not what its hash says`)
      if (!gossip.confirmed(nodes.map(({ name }) => name))) throw new Error(`${name} is not confirmed after quiet`)
      this.#verify(node)
    }
  }

  #verify({ gossip, name, links }: MeshNode): void {
    let said: string | undefined
    gossip.verify((verdicts) => {
      const bad = verdicts.filter(({ answered, older, newer, different }) => {
        return !answered || older.length + newer.length + different.length > 0
      })
      said = verdicts.length === links.size && bad.length === 0 ? '' : JSON.stringify(verdicts)
    })
    this.mesh.run(500)
    if (said !== '') throw new Error(`verified by ${name}: ${said ?? 'no answer'}`)
  }

  #change(node: MeshNode, times: number): void {
    if (!node.running) return
    for (; times > 0; times--) {
      const key = `f${this.#random.below(this.#keys)}`
      this.#set(node, key, this.#random.chance(0.4) ? 0 : this.#random.pick([1, 2, 2 ** 32, Number.MAX_SAFE_INTEGER]))
    }
  }

  #clear(node: MeshNode): void {
    if (node.running) for (const key of [...this.#expectedTables.get(node)!.keys.keys()]) this.#set(node, key, 0)
  }

  #set(node: MeshNode, key: string, value: number): void {
    const { keys, changed } = this.#expectedTables.get(node)!
    const before = node.gossip.own.version
    node.gossip.own.set(key, value)
    if (node.gossip.own.version > before) changed.set(key, before + 1)
    if (value === 0) keys.delete(key)
    else keys.set(key, value)
    this.#remember(node)
  }

  #remember(node: MeshNode): void {
    const { incarnation, version, hash } = node.gossip.own
    this.#expectedTables.get(node)!.hashes.set(`${incarnation}/${version}`, hash)
  }

  #relink(): void {
    const random = this.#random
    const side = new Map(this.mesh.nodes.map((node) => [node, random.below(2)]))
    const [middle] = this.mesh.nodes
    const rule = random.pick<(a: MeshNode, b: MeshNode) => boolean>([
      () => true,
      () => true,
      () => false,
      () => random.chance(0.5),
      (a, b) => side.get(a) === side.get(b),
      (a, b) => a === middle || side.get(a) === side.get(b),
      (a, b) => Math.abs(a.index - b.index) === 1,
    ])
    this.mesh.link(rule)
  }

  #restart(node: MeshNode): void {
    const others = this.mesh.nodes.filter((other) => node.links.has(other.name))
    if (node.running) node.stop()
    if (this.#random.chance(0.3)) return
    this.#revive(node)
    for (const other of others) if (other.running) node.connect(other)
  }

  /** Restarts a node with some of its previous keys, before it has a link. */
  #revive(node: MeshNode): void {
    const expected = this.#expectedTables.get(node)!
    const before = expected.keys
    expected.keys = new Map()
    expected.changed = new Map()
    node.start()
    const kept = this.#random.pick([0, 0.5, 1])
    for (const [key, value] of before) if (this.#random.chance(kept)) this.#set(node, key, value)
  }

  /** Evicts a node, which then joins again. */
  #forget(node: MeshNode): void {
    if (node.running) node.stop()
    for (const other of this.mesh.nodes) if (other.running && other !== node) other.gossip.forget(node.name)
  }

  /** When a node is told that all others have a change, they must have it, even while they receive a snapshot. */
  #wait(node: MeshNode): void {
    const others = this.mesh.nodes.filter((other) => other.running && other !== node && this.#random.chance(0.5))
    if (!node.running) return
    const { gossip, name, incarnation } = node
    const { version } = gossip.own
    const names = others.map((other) => other.name)
    gossip.whenConfirmed(names, this.#random.pick([0, 10, 250]), (confirmed) => {
      if (!confirmed) return
      const { keys, changed } = this.#expectedTables.get(node)!
      for (const other of others)
        for (const [key, since] of changed) {
          if (since > version || !node.links.has(other.name) || node.incarnation !== incarnation) continue
          const value = other.gossip.replica(name)?.get(key) ?? 0
          if (value !== (keys.get(key) ?? 0)) throw new Error(`confirmed: ${other.name} has not ${key} of ${name}`)
        }
    })
  }

  /** Checks that each replica equals its owner's table at that version. */
  #check(): void {
    for (const node of this.mesh.nodes)
      if (node.running) for (const owner of this.mesh.nodes) this.#checkOne(node, owner)
  }

  #checkOne(node: MeshNode, owner: MeshNode): void {
    const replica = node.gossip.replica(owner.name)
    if (replica === undefined || replica.version === 0) return
    const { incarnation, version, hash } = replica
    const expected = this.#expectedTables.get(owner)!.hashes.get(`${incarnation}/${version}`)
    if (expected !== hash)
      throw new Error(`${node.name} of ${owner.name} at ${incarnation}/${version}: ${hash}, the owner had ${expected}`)
  }
}

function same(what: string, found: Iterable<readonly [string, number]>, expected: Map<string, number>): void {
  const text = (entries: Iterable<readonly [string, number]>) => JSON.stringify([...entries].sort())
  if (text(found) !== text(expected)) throw new Error(`${what}: ${text(found)}, and not ${text(expected)}`)
}
