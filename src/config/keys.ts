import { flagKeys, flagOf, variables, variableOf } from './overrides.ts'
import { configSchema, type JsonSchema, schemaOfKey } from './schema.ts'

/** A key of the configuration file. */
export interface ConfigKey {
  /** `listeners[].url`, `tenants.NAME.rates`: `[]` stands for each entry of a list, NAME for any name. */
  readonly key: string
  readonly schema: JsonSchema
  readonly required: boolean
  /** The flag of `godwit start` that sets it: `--log-level`. */
  readonly flag: string | undefined
  /** The variable that sets it: `GODWIT_LOG_LEVEL`. */
  readonly variable: string | undefined
}

/** Each key of a schema, and all keys inside it. */
export function* keysOf(schema: JsonSchema = configSchema(), path = ''): Generator<ConfigKey, void, void> {
  const map = schema.items ?? schema
  const prefix = path && `${path}${schema.items ? '[]' : ''}.`
  for (const [name, inner] of Object.entries(map.properties ?? {})) {
    const key = prefix + name
    const required = map.required?.includes(name) ?? false
    const flag = inner.type === 'object' ? undefined : flagKeys[key]
    yield { key, schema: inner, required, flag: flag && flagOf(flag), variable: variableFor(key) }
    yield* keysOf(inner, key)
  }
  if (typeof map.additionalProperties === 'object') yield* keysOf(map.additionalProperties, `${prefix}NAME`)
}

function variableFor(key: string): string | undefined {
  if (key.startsWith('replica')) return key === 'replica.url' ? 'GODWIT_REPLICA' : undefined
  const variable = variableOf(key)
  return variables.has(variable) ? variable : undefined
}

/** @param key as in a file, such as `listeners.0.url` @returns its description, or that of the nearest key around it */
export function descriptionOf(key: string): string | undefined {
  const path = key.split('.')
  return path.map((_, at) => schemaOfKey(path.slice(0, at + 1)).description).findLast(Boolean)
}
