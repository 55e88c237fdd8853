import { automatic } from '../../sessions/queue-limits.ts'
import { joined } from '../../clients/access/rules/rule-tree.ts'
import type { ConfigChange, Setting } from '../../admin/api/configuration.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import type { Config, ConfigSources } from './config.ts'
import { parseFile } from './file.ts'
import { hostPortText } from '../../base/util/host-port.ts'
import { keysOf, type ConfigKey, plainValues } from './keys.ts'
import { flagKeys } from './overrides.ts'
import { valueAt } from './readings.ts'
import { splitPassword } from './replica.ts'
import { hidden, isPlainHeader, isSecretName, isSecretPath, mayBeSecret, shownUrl } from './secrets.ts'

type GivenSources = Pick<ConfigSources, 'flags' | 'env'>

/**
 * All settings that a configuration uses, in the order of the reference: those of flags, variables and the file, and the defaults
 * of the others.
 * @param given the flags and variables that it was loaded with
 */
export function settingsOf(config: Config, given: GivenSources): readonly Setting[] {
  return settingsWithSecrets(config, given, true).map(withoutSecret)
}

/** The keys that differ between two configurations and need a restart. The other sections may be long, and are not read. */
export function restartKeysOf(before: Config, after: Config, given: GivenSources): readonly string[] {
  const settings = ({ file, ...config }: Config): readonly Setting[] => {
    const written = Object.fromEntries(Object.entries(file?.written ?? {}).filter(([key]) => needsRestart(key)))
    return settingsWithSecrets({ ...config, file: file && { ...file, written } }, given, false)
  }
  const keys = changesOf(settings(before), settings(after)).map(({ key }) => key)
  if (before.hooks?.digest !== after.hooks?.digest && !keys.includes('hooks')) keys.push('hooks')
  return keys.filter(needsRestart)
}

/**
 * As `settingsOf`, for `changesOf`, which must also notice a change of a secret.
 * @param withLines names the line of each setting in the file, which takes as long as loading it
 */
export function settingsWithSecrets(config: Config, given: GivenSources, withLines: boolean): readonly Setting[] {
  const { file } = config
  const parsed = file && withLines ? (file.converted ?? parseFile(file.name, file.text, [])) : undefined
  const sourceOf = (path: readonly string[]): string => {
    if (!parsed) return file!.name
    // `where` finds an entry of a list by its number.
    const { source, line } = parsed.where(path.map((name) => (/^\d+$/.test(name) ? Number(name) : name)))
    return line === undefined ? source : `${source}:${line}`
  }
  const bySection = new Map<string, Setting[]>()
  for (const setting of leavesOf(plainValues(file?.written ?? {}), [], sourceOf)) {
    const section = sectionOf(setting.key)
    bySection.set(section, joined(bySection.get(section), setting))
  }
  const inUse = valuesInUse(config)
  return [...keysOf()].flatMap((key): readonly Setting[] => {
    if (key.key.includes('[]') || key.key.includes('NAME')) return []
    const written = bySection.get(sectionOf(key.key)) ?? []
    const override = overrideOf(key, given)
    // Rules in the file take precedence over GODWIT_PERMISSIONS.
    if (override && !(key.key === 'permissions' && config.permissions?.length)) return [override]
    const inFile = written.filter((setting) => isWithin(setting.key, key.key))
    if (inFile.length > 0) return key.schema.properties ? [] : inFile
    const value = defaultOf(key, inUse, written)
    return value === undefined ? [] : [{ key: key.key, value, source: 'default' }]
  })
}

/** What differs between two configurations, by key. Secrets are hidden. */
export function changesOf(before: readonly Setting[], after: readonly Setting[]): readonly ConfigChange[] {
  const was = new Map(before.map((setting) => [setting.key, setting.value]))
  const is = new Map(after.map((setting) => [setting.key, setting.value]))
  return [...new Set([...was.keys(), ...is.keys()])].flatMap((key) => {
    const [old, now] = [was.get(key), is.get(key)]
    if (JSON.stringify(old) === JSON.stringify(now)) return []
    return { key, ...definedOnly({ before: shownValue(key, old), after: shownValue(key, now) }) }
  })
}

const reloadedListenerKey =
  /^listeners\.\d+\.(tls|proxy|proxyCertificates|origins|joinPackets|auth|allowAnonymous|trustUserNames|userNameAsClientId|requireClientId|acceptDeniedWills|rejectControlCharacters|autoCreateTopics|maxConnections)\b/

/** Whether a change of this setting takes effect only at the next start. */
export function needsRestart(key: string): boolean {
  if (/^listeners\./.test(key)) return !reloadedListenerKey.test(key) || key.endsWith('.tls.psk.hint')
  if (key === 'cluster.absentOwner' || key === 'cluster.freshAfterSeconds') return false
  if (/^admin\.(tokens|groups|proxy)(\.|$)/.test(key)) return false
  return /^(listeners|data|mosquittoDb|store|replica|cluster|admin|audit|hooks|tracing|durability|logTo|user|threads|limits\.probeSeconds)(\.|$)/.test(
    key,
  )
}

/** Values of a configuration by the keys of the file, for defaults. */
export function valuesInUse(config: Config): object {
  return {
    ...config,
    listeners: config.listeners.map(({ url }) => url),
    limits: Object.fromEntries(Object.entries(config.limits).filter(([, value]) => value !== automatic)),
    durabilityByTopic: undefined,
    replica: config.replica && { ...config.replica, url: undefined, password: undefined },
    admin: config.admin && { listen: hostPortText(config.admin) },
    cluster: config.cluster?.settings,
    rates: { connections: config.connectionRates },
    // The others have no value without the file.
    auth: undefined,
    audit: undefined,
    hooks: undefined,
    permissions: undefined,
    tenants: undefined,
    file: undefined,
  }
}

/** Each value of the file. A list of texts is one value. */
function* leavesOf(
  value: unknown,
  path: readonly string[],
  sourceOf: (path: readonly string[]) => string,
): Generator<Setting, void, void> {
  const isMap = typeof value === 'object' && value !== null
  const isPlainList = Array.isArray(value) && value.every((one) => typeof one !== 'object')
  const key = path.join('.')
  // An entry without settings, such as a tenant, still has an effect.
  const isEmptyEntry = isMap && path.length > 1 && Object.keys(value).length === 0
  if (!isMap || isPlainList || isEmptyEntry)
    return yield { key: key === 'replica' ? 'replica.url' : key, value, source: sourceOf(path) }
  for (const [name, inner] of Object.entries(value)) yield* leavesOf(inner, [...path, name], sourceOf)
}

/** The first part of a key. */
function sectionOf(key: string): string {
  return key.split('.', 1)[0]!
}

function isWithin(key: string, parent: string): boolean {
  return key === parent || key.startsWith(`${parent}.`)
}

function overrideOf({ key, schema, flag, variable }: ConfigKey, given: GivenSources) {
  const name = flagKeys[key]
  const byFlag = name && given.flags[name]
  if (byFlag !== undefined) return { key, value: byFlag, source: flag! }
  const text = variable && given.env[variable]
  if (!text) return undefined
  return { key, value: plainValues(variableValue(text, schema.type), key.split('.')), source: variable }
}

function variableValue(text: string, type: ConfigKey['schema']['type']): unknown {
  if (type === 'integer') return Number(text)
  if (type === 'boolean') return text === 'true' || text === '1'
  return type === 'array' ? text.split(',').map((part) => part.trim()) : text
}

/** Defaults in a section that the configuration does not use are left out. */
function defaultOf({ key, schema }: ConfigKey, inUse: object, written: readonly Setting[]): unknown {
  const value = valueAt(inUse, key.split('.'))
  // Maps have an entry for each of their keys.
  if (value === Infinity || typeof value === 'object') return undefined
  if (value !== undefined) return value
  const section = key.slice(0, Math.max(0, key.lastIndexOf('.')))
  const isUsed = section !== '' && written.some((setting) => isWithin(setting.key, section))
  return isUsed && typeof schema.default !== 'object' ? schema.default : undefined
}

export function withoutSecret(setting: Setting): Setting {
  return { ...setting, value: shownValue(setting.key, setting.value) }
}

function shownValue(key: string, value: unknown): unknown {
  const header = /^(?:(?:outputs|connectors)\..+?|auth\.http)\.headers\.(.*)$/s.exec(key)?.[1]
  if (header !== undefined && value !== undefined) return isPlainHeader(header) ? value : hidden
  // A constant in the body may be an API key.
  if (key.startsWith('auth.http.body.') && value !== undefined)
    return typeof value === 'string' && /^\$\{\w+\}$/.test(value) ? value : hidden
  if (Array.isArray(value) && key.endsWith('.url')) return value.map((one) => shownValue(key, one))
  if (typeof value !== 'string') return value
  if (key === 'replica.url') {
    const split = splitPassword(value)
    return typeof split === 'string' ? hidden : split.url
  }
  if (/^(outputs|connectors)\..+\.to$|\.(url|endpoint)$/.test(key) || /^\s*\w+:\/\//.test(value))
    return shownUrl(value).replace(
      /^(\s*(?:http|ws|influxdb)[^/]*\/\/[^/?#]*\/)([^?#]*)/i,
      (all, server: string, path: string) =>
        isSecretPath(path) || (path !== '' && /^\s*http/i.test(server)) ? server + hidden : all,
    )
  // Some platforms take a token as the user name.
  if (key.endsWith('.username') && mayBeSecret(value)) return hidden
  // The other keys name files. The file of an admin token is created, even if the token was given in place of its name.
  return isSecretName(key) && (/(token|password)$/i.test(key) || mayBeSecret(value)) ? hidden : value
}
