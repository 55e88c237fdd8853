import type { Device, DeviceList } from '../../devices/device.ts'
import { inSlices, serial, type SliceClock, type Steps } from '../../util/steps.ts'

/** What one request does in a scan. */
export interface DeviceReader {
  /** The reader needs only the devices with this id. */
  readonly id?: string
  visit(device: Device): void
  /** Called after each step of the scan. @returns longer work that is due */
  between?(): Steps<unknown> | undefined
}

/** Keeps a step of the scan short. */
const maxReaders = 32
/** A person waits for the scan, and each turn of the event loop between its slices adds to its time. */
const sliceMs = 3

/**
 * Visits all devices in time slices. One scan runs at a time, and the requests that arrive meanwhile share the next one.
 * So many dashboards delay clients no more than one does, and each request sees all earlier changes.
 */
export class DeviceScans {
  readonly #list: Pick<DeviceList, 'refresh' | 'visit'>
  readonly #clock: SliceClock
  readonly #inTurn = serial()
  #next: { readonly readers: DeviceReader[]; readonly ended: Promise<void> } | undefined

  constructor(list: Pick<DeviceList, 'refresh' | 'visit'>, clock: SliceClock) {
    this.#list = list
    this.#clock = clock
  }

  /** Resolves when the reader has visited each device. */
  read(reader: DeviceReader): Promise<void> {
    if (this.#next === undefined || this.#next.readers.length === maxReaders) {
      const readers: DeviceReader[] = []
      this.#next = { readers, ended: this.#inTurn(() => inSlices(this.#scan(readers), this.#clock, sliceMs)) }
    }
    this.#next.readers.push(reader)
    return this.#next.ended
  }

  *#scan(readers: readonly DeviceReader[]): Steps<void> {
    if (this.#next?.readers === readers) this.#next = undefined
    yield* this.#list.refresh()
    const { id } = readers[0]!
    const visit = (device: Device): void => {
      for (const reader of readers) reader.visit(device)
    }
    const steps = this.#list.visit(visit, readers.every((reader) => reader.id === id) ? id : undefined)
    while (!steps.next().done) {
      for (const reader of readers) yield* reader.between?.() ?? []
      yield
    }
  }
}
