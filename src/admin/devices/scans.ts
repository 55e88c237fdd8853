import type { Device, ListGap, Standing } from '../../fleet/devices/device.ts'
import type { Devices } from '../../fleet/devices/devices.ts'
import type { WantedTimes } from '../../fleet/devices/row-calls.ts'
import { inSlices, serial, type SliceClock, type Steps } from '../../base/util/steps.ts'
import type { DeviceLimit } from '../api/device-limit.ts'
import type { DeviceFilter } from '../api/devices.ts'
import { plural } from '../../base/util/quantities.ts'
import type { PageSelection } from '../page-selection.ts'
import { limitTest } from './selection.ts'

/** What one request does in a scan. */
export interface DeviceReader {
  /** The reader needs only the devices that have one of these names as their id or user. */
  readonly names?: readonly string[] | undefined
  visit(device: Device): void
  visitGap?(gap: ListGap): void
  /** Called after each step of the scan. @returns longer work that is due */
  between?(): Steps<unknown> | undefined
}

/** A request for a page in the order of IDs, whose filter needs only the `Standing` of a device. */
export interface PageReader extends Pick<DeviceReader, 'visit' | 'visitGap'> {
  /** `visit` offers devices to it, but does not count them. */
  readonly selection: PageSelection<Device>
  readonly isSelected: (device: Device | Standing) => boolean
  /** As in `Devices.count`. */
  readonly checksAll: boolean
}

type ScannedList = Pick<
  Devices,
  'refresh' | 'visit' | 'count' | 'fetchConnections' | 'fetchTimes' | 'heldWithinMs' | 'isFull'
>

/** Keeps a step of the scan short. */
const maxReaders = 32
/** A person waits for the scan, and each turn of the event loop between its slices adds to its time. */
const sliceMs = 3

/**
 * Visits all devices in time slices. One scan runs at a time, and the requests that arrive meanwhile share the next one.
 * So many dashboards delay clients no more than one does, and each request sees all earlier changes.
 */
export class DeviceScans {
  readonly #list: ScannedList
  readonly #clock: SliceClock
  readonly #inTurn = serial()
  /** A page need not wait for the scans. */
  readonly #pagesInTurn = serial()
  #next: { readonly readers: DeviceReader[]; readonly ended: Promise<void> } | undefined

  constructor(list: ScannedList, clock: SliceClock) {
    this.#list = list
    this.#clock = clock
  }

  /** The same scans, for readers to which only the devices within a limit exist. */
  within(limit: DeviceLimit | undefined): DeviceScans {
    return limit ? new LimitedScans(this.#list, this.#clock, this, limit) : this
  }

  /** Fetches the recent connections of the other nodes. @returns why the list may lack devices all the same */
  async complete(): Promise<string[]> {
    const silent = await new Promise<readonly string[]>((resolve) => this.#list.fetchConnections(resolve))
    return [
      ...(silent.length > 0 ? [`${plural(silent.length, 'node')} did not respond, such as ${silent[0]}`] : []),
      ...(this.#list.isFull ? ['the device registry is full, so raise memory.limitBytes'] : []),
    ]
  }

  /** Whether the nodes of a cluster hold back times, so that a reader must fetch those that it shows. */
  get holdsTimes(): boolean {
    return this.#list.heldWithinMs > 0
  }

  /** @returns whether a node has not answered */
  async fetchTimes(wanted: WantedTimes): Promise<boolean> {
    if (!this.holdsTimes) return false
    return new Promise((resolve) => this.#list.fetchTimes(wanted, (silent) => resolve(silent.length > 0)))
  }

  /** Whether times that are held back can decide if a device meets the filter. */
  needsTimes({ silentSeconds = Infinity, reportedSeconds = Infinity }: DeviceFilter): boolean {
    // An older row is complete, and a later one is within a longer time anyway.
    return Math.min(silentSeconds, reportedSeconds) * 1000 < this.#list.heldWithinMs
  }

  /** Resolves when the reader has visited each device. */
  read(reader: DeviceReader): Promise<void> {
    // A lookup is short, and need not wait for the scans.
    if (reader.names !== undefined) return inSlices(this.#scan([reader], reader.names), this.#clock, sliceMs)
    if (this.#next === undefined || this.#next.readers.length === maxReaders) {
      const readers: DeviceReader[] = []
      this.#next = { readers, ended: this.#inTurn(() => inSlices(this.#scan(readers), this.#clock, sliceMs)) }
    }
    this.#next.readers.push(reader)
    return this.#next.ended
  }

  /** Reads little more than the devices of one page. @returns false: the page needs `read`, with a new selection */
  readPage(reader: PageReader): Promise<boolean> {
    return this.#pagesInTurn(() => inSlices(this.#page(reader), this.#clock, sliceMs))
  }

  *#page(reader: PageReader): Steps<boolean> {
    const { selection, isSelected, checksAll } = reader
    const count = (device: Device | Standing, devices = 1): void => {
      if (isSelected(device)) selection.total += devices
    }
    const offer = (device: Device): void => void (isSelected(device) && reader.visit(device))
    const ofNameless = {
      device(device: Device): void {
        count(device)
        offer(device)
      },
      gap: (gap: ListGap) => reader.visitGap?.(gap),
    }
    const steps = this.#list.count({ device: (device) => count(device), counted: count }, ofNameless, checksAll)
    const list = yield* selection.during(steps)
    if (list === undefined) return false
    return yield* selection.readInOrder({ ...list, offer: (keys) => list.visit(keys, { device: offer }) })
  }

  *#scan(readers: readonly DeviceReader[], names?: readonly string[]): Steps<void> {
    if (this.#next?.readers === readers) this.#next = undefined
    yield* this.#list.refresh(names)
    const visit = (device: Device): void => {
      for (const reader of readers) reader.visit(device)
    }
    const visitGap = (gap: ListGap): void => {
      for (const reader of readers) reader.visitGap?.(gap)
    }
    const steps = this.#list.visit(visit, names, visitGap)
    while (!steps.next().done) {
      for (const reader of readers) yield* reader.between?.() ?? []
      yield
    }
  }
}

class LimitedScans extends DeviceScans {
  readonly #all: DeviceScans
  readonly #isWithin: (device: Device) => boolean

  constructor(list: ScannedList, clock: SliceClock, all: DeviceScans, limit: DeviceLimit) {
    super(list, clock)
    this.#all = all
    this.#isWithin = limitTest(limit)
  }

  /** The counts of the registry cannot tell which devices are within a limit. */
  override readPage(): Promise<boolean> {
    return Promise.resolve(false)
  }

  override read(reader: DeviceReader): Promise<void> {
    return this.#all.read({
      names: reader.names,
      between: () => reader.between?.(),
      visit: (device) => void (this.#isWithin(device) && reader.visit(device)),
      visitGap: (gap) => {
        // Another device of the same user may be beyond the limit.
        const namedDevice = gap.namedDevice === gap.user ? gap.user : undefined
        if (this.#isWithin(gap.device)) reader.visitGap?.({ ...gap, namedDevice })
      },
    })
  }
}
