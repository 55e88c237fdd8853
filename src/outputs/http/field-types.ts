import type { FieldKind } from './line-protocol.ts'

/** Beyond this, all are forgotten, and InfluxDB tells them again. */
const maxEntries = 100_000

const kinds: Readonly<Record<string, FieldKind>> = {
  ...{ float: 'number', integer: 'number', unsigned: 'number', uinteger: 'number' },
  ...{ string: 'text', boolean: 'flag' },
}

const conflictPatterns = [
  // Versions 1 and 2.
  /input field "(?<field>.*?)" on measurement "(?<measurement>.*?)" is type (?<given>\w+), already exists as type (?<stored>\w+)/g,
  // Version 3 does not name the measurement.
  /invalid column type for column '(?<field>.*?)', expected iox::column_type::field::(?<stored>\w+), got iox::column_type::field::(?<given>\w+)/g,
]

/**
 * The first value of a field fixes its type, and InfluxDB drops each point that has another. Such a value goes to a field with its kind
 * as a suffix, such as `temp_text`.
 */
export class FieldTypes {
  /** By measurement and field. The empty measurement stands for all. */
  readonly #refused = new Map<string, Map<string, Set<FieldKind>>>()
  #size = 0

  isRefused(measurement: string, field: string, kind: FieldKind): boolean {
    return this.#has(measurement, field, kind) || this.#has('', field, kind)
  }

  /** InfluxDB fixes the types anew in each shard. There, a text must not come before the numbers. */
  storedNumber(measurement: string, field: string): void {
    if (this.#refuse('text', measurement, field)) this.#refuse('flag', measurement, field)
  }

  /** @param answer of InfluxDB to a write @returns whether it names a conflict that was not known */
  learn(answer: string): boolean {
    let isNew = false
    for (const text of textsOf(answer))
      for (const pattern of conflictPatterns)
        for (const { groups } of text.matchAll(pattern)) {
          const { field, measurement = '', given, stored } = groups!
          const kind = kinds[given!]
          // Integers against floats are a mistake in the settings, which a second field would hide.
          if (typeof kind === 'string' && kind !== kinds[stored!] && this.#refuse(kind, measurement, field!))
            isNew = true
        }
    return isNew
  }

  #has(measurement: string, field: string, kind: FieldKind): boolean {
    return this.#refused.get(measurement)?.get(field)?.has(kind) === true
  }

  #refuse(kind: FieldKind, measurement: string, field: string): boolean {
    if (this.#has(measurement, field, kind)) return false
    if (++this.#size % maxEntries === 0) this.#refused.clear()
    const fields = this.#refused.get(measurement) ?? new Map<string, Set<FieldKind>>()
    this.#refused.set(measurement, fields.set(field, (fields.get(field) ?? new Set<FieldKind>()).add(kind)))
    return true
  }
}

/** The messages in an answer. Others may quote a point, whose texts a client has chosen. */
function textsOf(answer: string): string[] {
  const texts: string[] = []
  try {
    JSON.parse(answer, (key, value: unknown) => {
      if (
        typeof value === 'string' &&
        /^(error|message|error_message)$/.test(key) &&
        !value.includes('unable to parse')
      )
        texts.push(value)
      return value
    })
  } catch {
    // It is from a proxy, or cut off.
  }
  return texts
}
