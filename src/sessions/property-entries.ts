import type { SentFilter } from '../base/message/topic-mapping.ts'
import type { Codec } from '../store/tables/table.ts'
import type { Conditions, PropertyConditions } from './property-filters.ts'

// The encodings of `Conditions`. Stored data needs these forms; in memory, conditions have typed fields.
//
//   in a row        pairs of name and value as JSON. The partition and the sources are pairs with names that no client can send
//   in format 4     one more subscription: `$match/` and [filter, pairs] as JSON in base64url

const partitionName = '\0partition'
const sourcesName = '\0sources'
const prefix = '$match/'
const maxEntryLength = 16_384

/** Moves the sources into the properties, for an encoding that has no field for them. */
export function withSourcesAsPair({ sources, ...rest }: Conditions): Conditions {
  return sources ? { ...rest, properties: [...rest.properties, [sourcesName, JSON.stringify(sources)]] } : rest
}

/** The inverse of `withSourcesAsPair`. */
export function withSourcesAsField(conditions: Conditions): Conditions {
  const pair = conditions.properties.find(([name]) => name === sourcesName)
  if (pair === undefined) return conditions
  const properties = conditions.properties.filter((other) => other !== pair)
  return { ...conditions, properties, sources: JSON.parse(pair[1]) as SentFilter[] }
}

function toPairs(conditions: Conditions): PropertyConditions {
  const { properties, partition } = withSourcesAsPair(conditions)
  return partition === undefined ? properties : [...properties, [partitionName, String(partition)]]
}

function fromPairs(pairs: PropertyConditions): Conditions {
  const partition = pairs.find(([name]) => name === partitionName)
  if (partition === undefined) return { properties: pairs }
  return { properties: pairs.filter((pair) => pair !== partition), partition: Number(partition[1]) }
}

export const conditionsCodec: Codec<Conditions> = {
  write: (writer, conditions) => writer.text(JSON.stringify(toPairs(conditions))),
  read: (reader) => withSourcesAsField(fromPairs(JSON.parse(reader.text()) as PropertyConditions)),
}

/** Clients cannot subscribe to such a filter, because a start would take it for the conditions of another one. */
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
