import { z } from 'zod'
import { flagName } from '../../admin/api/units.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { issueText } from './file.ts'
import { firstUserVariables } from './first-user.ts'
import type { Problem } from './problem.ts'
import { fields, type FileAdmin, type FileCluster } from './schema.ts'
import { isSecretName } from './secrets.ts'
import type { StoreConfig } from './store.ts'
import { didYouMean } from './suggest.ts'

/** Flags of the command line, unparsed. */
export interface Flags {
  readonly listen?: readonly string[] | undefined
  readonly data?: string | undefined
  readonly config?: string | undefined
  readonly logLevel?: string | undefined
  readonly allowPublic?: boolean | undefined
  readonly durability?: string | undefined
  readonly cluster?: string | undefined
  readonly node?: string | undefined
  readonly clusterListen?: string | undefined
  readonly clusterAdvertise?: string | undefined
  readonly join?: readonly string[] | undefined
  readonly joinToken?: string | undefined
  readonly admin?: string | undefined
  /** Only for `createBroker`: other users can read a command line, and the URL may contain a password. */
  readonly replica?: string | undefined
}

/** Checked values of the command line or the environment. Undefined: the file decides. */
export type Overrides = Readonly<ReturnType<typeof readOverrides>>

export type Environment = Readonly<Record<string, string | undefined>>

/** `limits.packetBytes` has GODWIT_LIMITS_PACKET_BYTES. */
export function variableOf(...path: string[]): string {
  const key = path.join('.').replace(/^listeners$/, 'listen')
  return `GODWIT_${key.replaceAll('.', '_').replace(/[A-Z]/g, '_$&').toUpperCase()}`
}

export const variables: ReadonlySet<string> = new Set([
  'GODWIT_LISTEN',
  'GODWIT_DATA',
  'GODWIT_CONFIG',
  'GODWIT_LOG_LEVEL',
  'GODWIT_ALLOW_PUBLIC',
  'GODWIT_PERMISSIONS',
  'GODWIT_DURABILITY',
  'GODWIT_OVERFLOW',
  'GODWIT_REPLICA',
  'GODWIT_TEMPORARY_REFUSALS',
  'GODWIT_THREADS',
  ...(['limits', 'store', 'cluster', 'admin'] as const).flatMap((map) =>
    Object.keys(fields[map]).map((name) => variableOf(map, name)),
  ),
])

/** Also those that set no key of the file. */
const knownVariables: ReadonlySet<string> = new Set([
  ...variables,
  ...Object.values(firstUserVariables),
  'GODWIT_DEFAULT_DATA',
  'GODWIT_RUNTIME_DIRECTORY',
])

/** The flag that sets a key of the file. */
export const flagKeys: Readonly<Record<string, keyof Flags>> = {
  listeners: 'listen',
  data: 'data',
  logLevel: 'logLevel',
  allowPublic: 'allowPublic',
  durability: 'durability',
  'admin.listen': 'admin',
  'cluster.directory': 'cluster',
  'cluster.node': 'node',
  'cluster.listen': 'clusterListen',
  'cluster.advertise': 'clusterAdvertise',
  'cluster.join': 'join',
  'cluster.joinToken': 'joinToken',
}

// Kubernetes and Docker set variables for each service: one named godwit creates GODWIT_SERVICE_HOST, GODWIT_PORT and
// GODWIT_PORT_1883_TCP in every container. No setting has such a name.
const serviceLink = /_SERVICE_(HOST|PORT)(_[A-Z0-9_]+)?$|_PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?$/

/** A variable of Kubernetes, Docker, or other commands. */
function isForOthers(name: string): boolean {
  return serviceLink.test(name) || /^GODWIT_(USERS_FILE|CONTEXT|SOCKET_ENGINE|TUNING)$/.test(name)
}

/** Name of a flag or option in messages. */
export type NameOf = (key: keyof Flags) => string

/** `--log-level` */
export const flagOf: NameOf = (key) => `--${flagName(key)}`

/** Parses the flags of `start`. Adds mistakes to `problems`. */
export function readFlags(flags: Flags, nameOf: NameOf, problems: Problem[]): Overrides {
  return readOverrides(problems, (key) => {
    const flag = flagKeys[key]
    return flag ? [(key.includes('.') ? flagOf : nameOf)(flag), flags[flag] ?? undefined] : [key, undefined]
  })
}

/**
 * Parses all `GODWIT_` variables. Adds mistakes, also unknown variables, to `problems`. Empty variables are ignored, because
 * compose files use them for unset ones.
 */
export function readEnvironment(env: Environment, problems: Problem[]): Overrides {
  for (const [name, value] of Object.entries(env)) {
    if (!name.startsWith('GODWIT_') || knownVariables.has(name) || !value || isForOthers(name)) continue
    problems.push({ source: name, message: `unknown variable${didYouMean(name, knownVariables)}` })
  }
  return readOverrides(problems, (key, field) => {
    const variable = variableOf(key)
    const text = env[variable]
    return [variable, text ? valueOf(text, field) : undefined]
  })
}

/** @param given the flag or variable for a key of the file, and its value */
function readOverrides(problems: Problem[], given: (key: string, field: z.ZodType) => [string, unknown]) {
  const read = <T>(key: string, field: z.ZodType<T>): T | undefined => {
    const [source, value] = given(key, field)
    if (!(field instanceof z.ZodArray && Array.isArray(value))) return check(source, field, value, problems)
    return value.flatMap((item) => check(source, field.element as z.ZodType, item, problems) ?? []) as T
  }
  const section = <T>(map: 'limits' | 'store' | 'cluster' | 'admin'): T => {
    const entries = Object.entries<z.ZodType>(fields[map])
    return definedOnly(Object.fromEntries(entries.map(([name, field]) => [name, read(`${map}.${name}`, field)]))) as T
  }
  const urls = z.array(fields.url)
  return {
    listeners: read('listeners', urls)?.map((address) => ({ address, source: given('listeners', urls)[0] })),
    data: read('data', fields.data),
    logLevel: read('logLevel', fields.logLevel),
    allowPublic: read('allowPublic', fields.allowPublic),
    permissions: read('permissions', fields.permissions),
    durability: read('durability', fields.durability),
    overflow: read('overflow', fields.overflow),
    temporaryRefusals: read('temporaryRefusals', fields.temporaryRefusals),
    threads: read('threads', fields.threads),
    limits: section<Partial<Limits>>('limits'),
    store: section<Partial<StoreConfig>>('store'),
    cluster: section<FileCluster>('cluster'),
    admin: section<FileAdmin>('admin'),
  }
}

function check<T>(source: string, field: z.ZodType<T>, value: unknown, problems: Problem[]): T | undefined {
  if (value === undefined) return undefined
  const result = field.safeParse(value)
  if (result.success) return result.data
  problems.push(
    ...result.error.issues.map((issue) => ({ source, message: issueText(issue, value, isSecretName(source)) })),
  )
  return undefined
}

// Other texts are kept, so that the message of the failed check shows them.
function valueOf(text: string, field: z.ZodType): unknown {
  if (field.type === 'array') return text.split(',').map((item) => item.trim())
  if (field.type === 'boolean' && /^(true|false|1|0)$/.test(text)) return text === 'true' || text === '1'
  return (field.type === 'number' || field === fields.threads) && /^[0-9]+$/.test(text) ? Number(text) : text
}
