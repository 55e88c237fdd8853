import { type AttributeValue, type Device, noValues, type Standing } from './device.ts'

export interface SilentCounts {
  silent: number
  /** The silent devices that are locked out, and so have the state `refused`. */
  refused: number
}

/** Most devices with one value are silent. */
export interface ValueOutage extends AttributeValue, Readonly<SilentCounts> {
  readonly tenant: string | undefined
  /** The established devices with this value. */
  readonly of: number
}

interface ValueTally<Group> extends AttributeValue, SilentCounts {
  readonly tenant: string | undefined
  of: number
  /** How many of the silent devices count towards an outage of each group. */
  inGroups: Map<Group, SilentCounts> | undefined
}

/** Further values raise no alarm. */
const maxValues = 100_000
/** If more values fail together, they have a common cause, which the alarm of their group shows. */
const maxSeparateOutages = 5

/** The values for which a device counts: it must be established, and must have connected or reported. */
export function countedValuesOf(device: Device): readonly AttributeValue[] {
  return device.isEstablished && device.state !== 'never-seen' ? device.alarmValues : noValues
}

export function isSameValue(one: AttributeValue, other: AttributeValue): boolean {
  return one.attribute === other.attribute && one.value === other.value
}

/**
 * Counts the devices of one scan by their values. Unlike the outage of a group, that of a value does not end with time, because its
 * end tells an operator that the site is back.
 */
export class ValueCensus<Group> {
  readonly #tallies = new Map<string, ValueTally<Group>>()

  /** @param groups those in which the devices count */
  add({ tenant, values, period, state }: Standing, count: number, groups: readonly Group[]): void {
    const added = { silent: count, refused: state === 'refused' ? count : 0 }
    for (const { attribute, value } of values) {
      const key = JSON.stringify([tenant, attribute, value])
      if (this.#tallies.size === maxValues && !this.#tallies.has(key)) continue
      const empty = { attribute, value, tenant, silent: 0, refused: 0, of: 0, inGroups: undefined }
      const tally = this.#tallies.getOrInsert(key, empty)
      tally.of += count
      if (period !== 'reporting') addTo(tally, added)
      if (period !== 0) continue
      const inGroups = (tally.inGroups ??= new Map<Group, SilentCounts>())
      for (const group of groups) addTo(inGroups.getOrInsertComputed(group, noneSilent), added)
    }
  }

  /** @returns the outages, the largest first, and how many recently silent devices of each group they explain */
  result(): { outages: ValueOutage[]; explained: ReadonlyMap<Group, SilentCounts> } {
    const failed = this.#tallies
      .values()
      .filter(({ silent, of }) => silent > of / 2)
      .toArray()
      .sort((one, other) => other.silent - one.silent)
    const explained = new Map<Group, SilentCounts>()
    // A device has one value of each attribute, so only the counts of one attribute add up.
    for (const tallies of Map.groupBy(failed, ({ attribute }) => attribute).values()) {
      const recent = tallies.filter(({ inGroups }) => inGroups !== undefined)
      if (recent.length > maxSeparateOutages) continue
      const sums = new Map<Group, SilentCounts>()
      for (const [group, counts] of recent.flatMap(({ inGroups }) => [...inGroups!]))
        addTo(sums.getOrInsertComputed(group, noneSilent), counts)
      for (const [group, sum] of sums) if (sum.silent > (explained.get(group)?.silent ?? 0)) explained.set(group, sum)
    }
    return { outages: failed, explained }
  }
}

export function noneSilent(): SilentCounts {
  return { silent: 0, refused: 0 }
}

function addTo(sum: SilentCounts, { silent, refused }: SilentCounts): void {
  sum.silent += silent
  sum.refused += refused
}
