import { compare } from '../../base/util/compare.ts'
import { hashOf } from '../../base/util/hash.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { ReplicatedTable } from '../../coordination/tables/table.ts'
import { textCodec } from '../../store/tables/codecs.ts'
import type { DeviceDescription } from '../devices/device.ts'
import { nameOf } from '../devices/keys.ts'
import { hasReported } from '../devices/reported-types.ts'
import {
  changeIdOf,
  isValidRow,
  mergeRows,
  type Pause,
  pauseKey,
  type Rollout,
  type Selection,
  type Setting,
  settingsIn,
  settingsKey,
  settingsRow,
  timeOfChange,
  trialKey,
  trialNameOf,
} from './rows.ts'

/** A compiled selection. */
export interface Selector {
  readonly matches: (device: DeviceDescription) => boolean
  /** Those in its conditions. */
  readonly attributes: readonly string[]
}

/** What is left of one `desired set`. */
export interface Change {
  readonly id: string
  readonly to: Selection
  readonly values: ReadonlyMap<string, string>
  /** Only while it runs in stages. */
  readonly rollout?: Rollout | undefined
}

/** The changes that decide the values of one device, by attribute. */
export interface Wanted {
  readonly now: ReadonlyMap<string, Change>
  /** Newer changes whose stages have not reached the device. */
  readonly later: ReadonlyMap<string, Change>
}

type ValueParts = Pick<BrokerServices, 'store' | 'clock' | 'host' | 'accounts'>
type Rule = Change & Selector

/** What a row takes besides its text. */
export const rowBytes = 100
const versionSlots = 1024

/** The table of desired values, and which of them apply to a device. */
export class DesiredValues {
  readonly rows: ReplicatedTable<string>
  /** An estimate. */
  bytes = 0
  /** Counts the changes of rows that decide what is sent. */
  version = 0
  isPaused = false
  /** The REST API defines the conditions of a selection, so the node supplies this. */
  selectorOf: (to: Selection) => Selector = () => ({ matches: () => false, attributes: [] })
  readonly #parts: ValueParts
  /** By the key of their row. */
  readonly #ofSelections = new Map<string, readonly Setting[]>()
  readonly #rollouts = new Map<string, Rollout>()
  /** By rollout: a hash of the devices that it has admitted. */
  readonly #admitted = new Map<string, number>()
  #rules: readonly Rule[] | undefined = undefined
  #ownValues = 0
  #digest = 0
  #latestMs = 0
  #sharedVersion = 0
  /** The version of the last change for a single device, by a hash of its ID. */
  readonly #ownVersions = new Map<number, number>()

  constructor(parts: ValueParts) {
    this.#parts = parts
    this.rows = new ReplicatedTable(parts.store, {
      name: 'desired',
      isStored: true,
      codec: textCodec,
      merge: mergeRows,
    })
    for (const [key, row] of this.rows) this.#changed(key, undefined, row)
    this.rows.onChange(({ key, before, row }) => this.#changed(key, before, row))
  }

  get isEmpty(): boolean {
    return this.#ownValues === 0 && this.rules.length === 0
  }

  /** Equal on two nodes if they would send the same values. */
  get digest(): number {
    let digest = this.#digest
    for (const id of this.#rollouts.keys()) digest ^= this.#admitted.get(id) ?? 0
    return digest
  }

  /** The changes for selections, the latest first. */
  get rules(): readonly Rule[] {
    this.#rules ??= [...this.#ofSelections.values()]
      .flatMap(changesIn)
      .concat([...this.#rollouts].map(([id, rollout]) => this.#changeOf(id, rollout)))
      .filter(({ values }) => values.size > 0)
      .map((change) => ({ ...change, ...this.selectorOf(change.to) }))
      .sort(latestFirst)
    return this.#rules
  }

  /** Whether the attributes of a device can decide which value it gets. */
  get dependsOnAttributes(): boolean {
    return this.rules.some(({ attributes }) => attributes.length > 0)
  }

  /** The rollouts that have not ended, even if later changes have replaced all their values. */
  get rollouts(): ReadonlyMap<string, Rollout> {
    return this.#rollouts
  }

  /** All changes, in no order. Undefined stands for a row without any, so that the caller can pause. */
  *changes(): Iterable<Change | undefined> {
    yield* this.rules
    for (const [key, row] of this.rows) {
      if (key[0] === 'o') yield* changesIn(settingsIn(row))
      yield
    }
  }

  /** The changes that name a device with this ID. */
  ownChanges(id: string): Change[] {
    return this.#ownValues === 0 ? [] : changesIn(settingsIn(this.rows.get(`o${id}`)))
  }

  /** The `version` of the last change that may concern a device. */
  versionOf({ id, user }: DeviceDescription): number {
    const versionFor = (name: string): number => this.#ownVersions.get(slotOf(name)) ?? 0
    return Math.max(this.#sharedVersion, versionFor(id), versionFor(user ?? id))
  }

  wantedBy(device: DeviceDescription, key: string): Wanted {
    const [now, later] = [new Map<string, Change>(), new Map<string, Change>()]
    for (const change of this.#changesFor(device))
      for (const name of change.values.keys()) if (!now.has(name)) now.set(name, change)
    for (const rule of this.rules) {
      if (!rule.matches(device)) continue
      const isHeld = rule.rollout !== undefined && this.rows.get(trialKey(rule.id, key)) === undefined
      for (const [name, value] of rule.values) {
        if (now.has(name)) continue
        // A device that already has the value needs no turn, and must not get the earlier one.
        if (!isHeld || hasReported(device, name, value)) now.set(name, rule)
        else if (!later.has(name)) later.set(name, rule)
      }
    }
    return { now, later }
  }

  /** Greater than every ID that this node knows, even if another node's clock is ahead. */
  nextId(): string {
    const { clock, host } = this.#parts
    return changeIdOf(Math.max(clock.wall(), this.#latestMs + 1), host.random)
  }

  /** @param values null removes one */
  write(change: string, to: Selection, values: Iterable<readonly [name: string, value: string | null]>): void {
    const settings = Array.from(values, ([name, value]) => ({ to, name, value, change }))
    if (settings.length > 0) this.rows.merge(settingsKey(to), settingsRow(settings))
  }

  writeRollout(id: string, rollout: Rollout): void {
    this.rows.merge(`r${id}`, JSON.stringify(rollout))
  }

  setPaused(isPaused: boolean): void {
    const { revision = 0 } = JSON.parse(this.rows.get(pauseKey) ?? '{}') as Partial<Pause>
    const pause: Pause = { revision: Math.max(Math.floor(this.#parts.clock.wall()), revision + 1), isPaused }
    this.rows.merge(pauseKey, JSON.stringify(pause))
  }

  /** Whether the trials of a rollout are no longer needed. They can arrive before the rollout. */
  hasEnded(id: string): boolean {
    return !this.#rollouts.has(id) && this.rows.get(`r${id}`) !== undefined
  }

  /** Whether the row of another node is merged. */
  accepts(key: string, row: string): boolean {
    return isValidRow(key, row) && !(key[0] === 't' && this.hasEnded(trialNameOf(key).change))
  }

  /** The changes for one device, the latest first. */
  #changesFor(device: DeviceDescription): Change[] {
    if (this.#ownValues === 0) return []
    const { id, user } = device
    const fits = (given: string | undefined, own = ''): boolean => given === undefined || given === own
    const ofUser = user === undefined || user === id || device.isBehindGateway ? [] : this.ownChanges(user)
    return [...this.ownChanges(id), ...ofUser.filter(({ to }) => to.isAnyClient)]
      .filter(({ to }) => !(to.account && this.#parts.accounts.hasEnded(to.user, to.account)))
      .filter(({ to }) => fits(to.user, user) && fits(to.tenant, device.tenant))
      .filter(({ to }) => to.limit === undefined || this.selectorOf(to.limit).matches(device))
      .sort(latestFirst)
  }

  #changeOf(id: string, rollout: Rollout): Change {
    const replaced = this.#ofSelections.get(settingsKey(rollout.to))?.filter(({ change }) => change >= id)
    const values = Object.entries(rollout.values).filter(([name]) => !replaced?.some((one) => one.name === name))
    return { id, to: rollout.to, values: new Map(values), rollout }
  }

  #changed(key: string, before: string | undefined, row: string | undefined): void {
    const bytesOf = (text: string | undefined): number => (text === undefined ? 0 : rowBytes + key.length + text.length)
    this.bytes += bytesOf(row) - bytesOf(before)
    if (key[0] === 't') return this.#trialChanged(key, before, row)
    for (const text of [before, row]) if (text !== undefined) this.#digest ^= hashOf(key + text)
    this.version++
    const settings = key[0] === 'o' || key[0] === 's' ? settingsIn(row) : []
    for (const { change } of settings) this.#latestMs = Math.max(this.#latestMs, timeOfChange(change))
    if (key[0] === 'o') {
      this.#ownValues += changesIn(settings).length - changesIn(settingsIn(before)).length
      this.#ownVersions.set(slotOf(key.slice(1)), this.version)
      return
    }
    this.#sharedVersion = this.version
    this.#rules = undefined
    if (key[0] === 's') this.#ofSelections.set(key, settings)
    else if (key === pauseKey) this.isPaused = (JSON.parse(row!) as Pause).isPaused
    else if (key[0] === 'r') this.#rolloutChanged(key.slice(1), JSON.parse(row!) as Rollout)
  }

  #rolloutChanged(id: string, rollout: Rollout): void {
    this.#latestMs = Math.max(this.#latestMs, timeOfChange(id))
    if (!rollout.hasEnded) return void this.#rollouts.set(id, rollout)
    this.#rollouts.delete(id)
    this.#admitted.delete(id)
  }

  #trialChanged(key: string, before: string | undefined, row: string | undefined): void {
    if (before !== undefined || row === undefined) return
    const { change, device } = trialNameOf(key)
    this.#admitted.set(change, (this.#admitted.get(change) ?? 0) ^ hashOf(key))
    this.#ownVersions.set(slotOf(nameOf(device).id), ++this.version)
  }
}

function slotOf(id: string): number {
  return hashOf(id) % versionSlots
}

function latestFirst(one: Change, other: Change): number {
  return compare(other.id, one.id)
}

function changesIn(settings: readonly Setting[]): Change[] {
  const changes = new Map<string, Change & { readonly values: Map<string, string> }>()
  for (const { to, name, value, change: id } of settings)
    if (value !== null) changes.getOrInsert(id, { id, to, values: new Map() }).values.set(name, value)
  return [...changes.values()]
}
