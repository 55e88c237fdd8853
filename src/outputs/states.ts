import { type Channel, ChannelKind } from '../coordination/port/channel.ts'
import { encoded, json } from '../coordination/port/wire/fields.ts'
import {
  anything,
  array,
  boolean,
  number,
  objectWith,
  string,
  tuple,
  type TypeOf,
} from '../coordination/port/wire/shapes.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import { jsonCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'

/** What an output keeps besides its position: JSON values by key. A change is stored like that of a `Table`. */
export interface OutputState {
  get<T>(key: string): T | undefined
  /** @param value undefined deletes the key */
  set(key: string, value: unknown): void
  /** The values whose keys begin with a prefix, by the rest of the key. */
  under<T>(prefix: string): [key: string, value: T][]
}

/** With the fingerprint of a payload's layout: the verdict of `ReplacedFields`. */
export const layoutKey = 'layout/'

/** Of two copies of a state, the one with the greater `run`, `node` and `change` wins. */
type StateVersion = TypeOf<typeof versionShape>
const versionShape = objectWith({
  /** The id of the cluster in which the state was written; empty without one. */
  cluster: string,
  /** The identity of the buffer or stream from which the output ran. */
  stream: string,
  /** Counts the starts of the output in the cluster. */
  run: number,
  node: string,
  change: number,
})

/** A row without a value is deleted. */
type StateRow = readonly [key: string, value?: unknown]

type StateFrame = TypeOf<typeof frameShape>
const frameShape = objectWith({
  name: string,
  version: versionShape,
  /** False: the rows are the change that has led to this version. */
  isWhole: boolean,
  rows: array(tuple<StateRow>(string, anything)),
})

const stateFrame = json(frameShape)

/** The version is the row with this key. */
const versionKey = ''

/**
 * Copies the state of each output to all nodes, so that it outlives the disk and the membership of the node that runs the output.
 *
 *   the output starts, or a link comes up ─▶ the whole state
 *   a change is durable                   ─▶ its rows
 *
 * A move needs no step of its own: its frames follow these on the same link. Nothing is sent before it is durable, because a copy must
 * not name a message that a crash can still remove.
 *
 * A `ReplicatedTable` does not fit, because the rows of a state cannot be merged one by one. The rows are only valid together, and a
 * bridge deletes rows for its messages so often that the deletions cannot be kept.
 */
export class OutputStates {
  /** Another node has written a later version. The output must start again from it. */
  onReplaced = (_name: string): void => {}
  readonly #parts: Pick<BrokerServices, 'store' | 'cluster' | 'clock'>
  /** By `NAME/KEY`. */
  readonly #rows: Table<unknown>
  readonly #channel: Channel
  readonly #linked = new Set<string>()
  /** The keys that have changed in this turn, by name. */
  readonly #changed = new Map<string, Set<string>>()
  /** Frames that wait for the store. */
  #waiting = 0

  constructor(parts: Pick<BrokerServices, 'store' | 'cluster' | 'clock'>) {
    this.#parts = parts
    this.#rows = parts.store.table('output-states', jsonCodec<unknown>())
    this.#channel = parts.cluster.channel(ChannelKind.outputStates, {
      frame: (_from, reader) => this.#receive(stateFrame.read(reader)),
      linked: (node) => {
        this.#flush()
        this.#linked.add(node)
        for (const name of this.names()) this.#sendWhole(name, [node])
      },
      unlinked: (node) => void this.#linked.delete(node),
    })
  }

  /** The outputs of which this node has a copy. */
  names(): string[] {
    return [...this.#rows.keys()].filter((key) => key.indexOf('/') === key.length - 1).map((key) => key.slice(0, -1))
  }

  /** From the copy of this node, wherever the output runs. */
  get<T>(name: string, key: string): T | undefined {
    return this.#rows.get(`${name}/${key}`) as T | undefined
  }

  /** Deletes the copies of this node that have no rows but those whose keys begin like these. */
  forget(isGone: (name: string) => boolean, keys: readonly string[]): void {
    const isNeeded = ([key]: [string, unknown]): boolean =>
      key !== versionKey && !keys.some((one) => key.startsWith(one))
    for (const name of this.names()) {
      if (!isGone(name) || this.#under(`${name}/`).some(isNeeded)) continue
      this.#changed.delete(name)
      this.#parts.store.atomically(() => this.#clear(name))
    }
  }

  /** Deletes a row from the copy of this node. Only for an output that no node has. */
  forgetKey(name: string, key: string): void {
    if (this.get(name, key) !== undefined) this.#write(name, key, undefined)
  }

  /** The output starts on this node, which writes its state from now on. @param stream as in `Position` */
  begin(name: string, stream: string): OutputState {
    const { id: cluster, alone } = this.#parts.cluster
    this.#flush()
    let known = this.#versionOf(name)
    // A data directory from another cluster has a copy of an output that goes on running there.
    if (known !== undefined && known.cluster !== cluster && known.stream !== stream) known = void this.#clear(name)
    const run = (known?.run ?? 0) + (alone ? 0 : 1)
    this.#write(name, versionKey, { cluster, stream, run, node: this.#channel.self, change: 0 })
    if (!alone) this.#sendWhole(name, [...this.#linked], this.#parts.store.sync())
    return {
      get: <T>(key: string) => this.get<T>(name, key),
      set: (key, value) => this.#change(name, key, value),
      under: <T>(prefix: string) => this.#under(`${name}/${prefix}`) as [string, T][],
    }
  }

  #change(name: string, key: string, value: unknown): void {
    if (value === undefined && !this.#rows.has(`${name}/${key}`)) return
    if (!this.#parts.cluster.alone) (this.#changed.get(name) ?? this.#beginChange(name)).add(key)
    this.#write(name, key, value)
  }

  /** The version is recorded first, so that no crash leaves new rows with an old version. */
  #beginChange(name: string): Set<string> {
    const version = this.#versionOf(name)!
    const keys = new Set<string>()
    this.#write(name, versionKey, { ...version, change: version.change + 1 })
    if (this.#changed.set(name, keys).size === 1) this.#parts.clock.endOfTurn(() => this.#flush())
    return keys
  }

  #flush(): void {
    const changed = [...this.#changed]
    this.#changed.clear()
    for (const [name, keys] of changed) {
      const rows = [...keys].map((key): StateRow => {
        const value = this.#rows.get(`${name}/${key}`)
        return value === undefined ? [key] : [key, value]
      })
      const frame = { name, version: this.#versionOf(name)!, isWhole: false, rows }
      this.#send(frame, [...this.#linked], this.#parts.store.sync())
    }
  }

  #sendWhole(name: string, nodes: readonly string[], lsn = this.#waiting > 0 ? this.#parts.store.sync() : 0): void {
    const version = this.#versionOf(name)!
    if (version.cluster === this.#parts.cluster.id)
      this.#send({ name, version, isWhole: true, rows: this.#under(`${name}/`) }, nodes, lsn)
  }

  #send(frame: StateFrame, nodes: readonly string[], lsn: number): void {
    const write = encoded(stateFrame, frame)
    this.#waiting++
    this.#parts.store.whenDurable(lsn, () => {
      this.#waiting--
      for (const node of nodes) this.#channel.send(node, write)
    })
  }

  #receive({ name, version, isWhole, rows }: StateFrame): void {
    const known = this.#versionOf(name)
    const isForeign = known === undefined || (known.cluster !== version.cluster && known.cluster !== '')
    if (isWhole ? !isForeign && !isLater(version, known) : isForeign || !isNext(version, known)) return
    this.onReplaced(name)
    this.#changed.delete(name)
    this.#parts.store.atomically(() => {
      if (isWhole) this.#clear(name)
      for (const [key, value] of rows) this.#write(name, key, value)
      this.#write(name, versionKey, version)
    })
  }

  #versionOf(name: string): StateVersion | undefined {
    return this.#rows.get(`${name}/${versionKey}`) as StateVersion | undefined
  }

  #under(prefix: string): [string, unknown][] {
    return [...this.#rows]
      .filter(([key]) => key.startsWith(prefix))
      .map(([key, row]) => [key.slice(prefix.length), row])
  }

  #clear(name: string): void {
    for (const [key] of this.#under(`${name}/`)) this.#write(name, key, undefined)
  }

  #write(name: string, key: string, value: unknown): void {
    if (value === undefined) this.#rows.delete(`${name}/${key}`)
    else this.#rows.set(`${name}/${key}`, value)
  }
}

function isLater(one: StateVersion, other: StateVersion): boolean {
  if (one.run !== other.run) return one.run > other.run
  return one.node === other.node ? one.change > other.change : one.node > other.node
}

function isNext(one: StateVersion, other: StateVersion): boolean {
  return one.run === other.run && one.node === other.node && one.change === other.change + 1
}
