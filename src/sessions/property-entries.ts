import type { Codec } from '../store/tables/table.ts'
import type { Conditions, PropertyConditions } from './property-filters.ts'

// The encodings of `Conditions`. Stored data and nodes of 0.5.0 need these forms; in memory, conditions have typed fields.
//
//   in a row        pairs of name and value as JSON. The partition is a pair with a name that no client can send
//   to 0.5.0        one more subscription: `$match/` and [filter, pairs] as JSON in base64url. Stores of format 4 also have these

const partitionName = '\0partition'
const prefix = '$match/'
const maxEntryLength = 16_384

type FilterGrant = readonly [filter: string, grant: number]

interface SubscriptionsWithConditions {
  readonly subscriptions: readonly FilterGrant[]
  readonly conditions: ReadonlyMap<string, Conditions>
}

function toPairs({ properties, partition }: Conditions): PropertyConditions {
  return partition === undefined ? properties : [...properties, [partitionName, String(partition)]]
}

function fromPairs(pairs: PropertyConditions): Conditions {
  const partition = pairs.find(([name]) => name === partitionName)
  if (partition === undefined) return { properties: pairs }
  return { properties: pairs.filter((pair) => pair !== partition), partition: Number(partition[1]) }
}

export const conditionsCodec: Codec<Conditions> = {
  write: (writer, conditions) => writer.text(JSON.stringify(toPairs(conditions))),
  read: (reader) => fromPairs(JSON.parse(reader.text()) as PropertyConditions),
}

/** Clients cannot subscribe to such a filter, because a node of 0.5.0 would take it for the conditions of another one. */
export function isPropertyEntry(filter: string): boolean {
  return filter.startsWith(prefix)
}

export function fitsInHandover(filter: string, conditions: Conditions): boolean {
  return propertyEntry(filter, conditions).length <= maxEntryLength
}

function propertyEntry(filter: string, conditions: Conditions): string {
  return prefix + Buffer.from(JSON.stringify([filter, toPairs(conditions)])).toString('base64url')
}

/** Undefined for an ordinary filter. In earlier releases such a filter could have the prefix, too. */
export function parsePropertyEntry(entry: string): readonly [filter: string, conditions: Conditions] | undefined {
  if (!isPropertyEntry(entry)) return undefined
  try {
    const json = Buffer.from(entry.slice(prefix.length), 'base64url').toString()
    const [filter, conditions] = JSON.parse(json) as [unknown, unknown[][]]
    const texts = [filter, ...conditions.flatMap(([name, value]) => [name, value])]
    return texts.every((text) => typeof text === 'string')
      ? [filter as string, fromPairs(conditions as [string, string][])]
      : undefined
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return undefined
    throw error
  }
}

/** The subscriptions of a session, and an entry for each that has conditions. */
export function withPropertyEntries({
  subscriptions,
  conditions,
}: SubscriptionsWithConditions): readonly FilterGrant[] {
  const entries = Array.from(conditions, (one): FilterGrant => [propertyEntry(...one), 0])
  return [...subscriptions, ...entries]
}

/** The inverse of `withPropertyEntries`. */
export function splitPropertyEntries(all: readonly FilterGrant[]): SubscriptionsWithConditions {
  const subscriptions: FilterGrant[] = []
  const conditions = new Map<string, Conditions>()
  for (const one of all) {
    const entry = parsePropertyEntry(one[0])
    if (entry === undefined) subscriptions.push(one)
    else conditions.set(...entry)
  }
  return { subscriptions, conditions }
}
