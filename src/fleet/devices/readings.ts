import type { MqttClient } from '../../clients/connections/mqtt-client.ts'

export type ReportedValues = readonly (readonly [name: string, value: string])[]

/** A connection, or the recent reports of a device behind a gateway. */
export interface ReadingSource {
  /** Values that are not in the row or in its pending change yet. */
  readonly values: ReadonlyMap<string, string> | undefined
  /** Its latest values of the watched attributes. */
  lastReadings: ReportedValues | undefined
}

export interface ReadingListener {
  /** The message of a client has a new value. Both methods must only queue work. */
  ofClient(client: MqttClient): void
  /** @param routine is given if the broker has only forgotten the earlier values. A changed value will also change the row. */
  ofTopic(key: string, routine: ReportedValues | undefined): void
}

const maxSharedLists = 1000

/** Tells the readings that change a watched attribute from those that repeat it. Sources with equal values share one list. */
export class Readings {
  watched: ReadonlySet<string> = new Set()
  listener: ReadingListener | undefined = undefined
  readonly #lists = new Map<string, ReportedValues>()

  /** @returns whether the source has a new value. If not, nothing is allocated. */
  note(source: ReadingSource, values: ReportedValues): boolean {
    if (this.watched.size === 0) return false
    for (const reading of values) {
      if (valueIn(source.lastReadings, reading[0]) === reading[1] || !this.watched.has(reading[0])) continue
      source.lastReadings = this.#joined(source.lastReadings, values)
      return true
    }
    return false
  }

  #joined(known: ReportedValues | undefined, values: ReportedValues): ReportedValues {
    const list = values.filter(([name]) => this.watched.has(name))
    for (const reading of known ?? []) if (valueIn(list, reading[0]) === undefined) list.push(reading)
    let text = ''
    for (const [name, value] of list) text += `${name}\u0001${value}\u0001`
    if (this.#lists.size === maxSharedLists) this.#lists.clear()
    return this.#lists.getOrInsert(text, list)
  }
}

export function valueIn(values: ReportedValues | undefined, name: string): string | undefined {
  if (values !== undefined) for (const reading of values) if (reading[0] === name) return reading[1]
  return undefined
}
