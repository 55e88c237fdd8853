import type { z } from 'zod'
import type { LogLevel } from '../api/log-level.ts'
import { flagName } from '../api/units.ts'
import { definedOnly } from '../platform/defined-only.ts'
import type { Limits } from '../limits/limits.ts'
import type { Overflow } from '../sessions/outbox-context.ts'
import type { Durability } from '../store/port.ts'
import { issueText } from './file.ts'
import type { ListenAddress } from './listener.ts'
import type { Problem } from './problem.ts'
import {
  type ClusterKey,
  clusterNumberNames,
  fields,
  type FileAdmin,
  type FileCluster,
  limitNames,
  storeNames,
} from './schema.ts'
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
export interface Overrides {
  readonly listeners: readonly { readonly address: ListenAddress; readonly source: string }[] | undefined
  readonly data: string | undefined
  readonly logLevel: LogLevel | undefined
  readonly allowPublic: boolean | undefined
  readonly durability: Durability | undefined
  readonly overflow: Overflow | undefined
  readonly threads: number | 'auto' | undefined
  readonly limits: Partial<Limits>
  readonly store: Partial<StoreConfig>
  readonly cluster: FileCluster
  readonly admin: FileAdmin
}

export type Environment = Readonly<Record<string, string | undefined>>

/** `limits.packetBytes` is `GODWIT_LIMITS_PACKET_BYTES`. */
export function variableOf(map: 'limits' | 'store' | 'cluster' | 'admin', name: string): string {
  return `GODWIT_${map}_${name.replace(/[A-Z]/g, (letter) => `_${letter}`)}`.toUpperCase()
}

export const variables: ReadonlySet<string> = new Set([
  ...['GODWIT_LISTEN', 'GODWIT_DATA', 'GODWIT_CONFIG', 'GODWIT_LOG_LEVEL', 'GODWIT_ALLOW_PUBLIC'],
  ...['GODWIT_DURABILITY', 'GODWIT_OVERFLOW', 'GODWIT_REPLICA', 'GODWIT_THREADS'],
  ...limitNames.map((name) => variableOf('limits', name)),
  ...storeNames.map((name) => variableOf('store', name)),
  ...Object.keys(fields.cluster).map((name) => variableOf('cluster', name)),
  ...Object.keys(fields.admin).map((name) => variableOf('admin', name)),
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
  return serviceLink.test(name) || ['GODWIT_USERS_FILE', 'GODWIT_CONTEXT', 'GODWIT_SOCKET_ENGINE'].includes(name)
}

/** Name of a flag or option in messages. */
export type NameOf = (key: keyof Flags) => string

/** `--log-level` */
export const flagOf: NameOf = (key) => `--${flagName(key)}`

/** Parses the flags of `start`. Adds mistakes to `problems`. */
export function readFlags(flags: Flags, nameOf: NameOf, problems: Problem[]): Overrides {
  return {
    listeners: flags.listen && addresses(nameOf('listen'), flags.listen, problems),
    data: check(nameOf('data'), fields.data, flags.data, problems),
    logLevel: check(nameOf('logLevel'), fields.logLevel, flags.logLevel, problems),
    allowPublic: flags.allowPublic,
    durability: check(nameOf('durability'), fields.durability, flags.durability, problems),
    overflow: undefined,
    threads: undefined,
    limits: {},
    store: {},
    cluster: cluster((key) => {
      const flag = flagKeys[`cluster.${key}`]
      return flag ? [flagOf(flag), flags[flag]] : [key, undefined]
    }, problems),
    admin: definedOnly({ listen: check('--admin', fields.admin.listen, flags.admin, problems) }),
  }
}

/**
 * Parses all `GODWIT_` variables. Adds mistakes, also unknown variables, to `problems`. Empty variables are ignored, because
 * compose files use them for unset ones.
 */
export function readEnvironment(env: Environment, problems: Problem[]): Overrides {
  for (const [name, value] of Object.entries(env)) {
    if (!name.startsWith('GODWIT_') || variables.has(name) || !value || isForOthers(name)) continue
    problems.push({ source: name, message: `unknown variable${didYouMean(name, variables)}` })
  }
  const text = (name: string): string | undefined => env[name] || undefined
  const numbers = (map: 'limits' | 'store'): Record<string, number> => {
    const set = Object.entries(fields[map]).flatMap(([name, field]) => {
      const variable = variableOf(map, name)
      const value = check(variable, field, asNumber(env[variable]), problems)
      return value === undefined ? [] : [[name, value] as const]
    })
    return Object.fromEntries(set)
  }
  const listen = env['GODWIT_LISTEN']
  const split = listen ? listen.split(',').map((url) => url.trim()) : undefined
  return {
    listeners: split && addresses('GODWIT_LISTEN', split, problems),
    data: check('GODWIT_DATA', fields.data, text('GODWIT_DATA'), problems),
    logLevel: check('GODWIT_LOG_LEVEL', fields.logLevel, text('GODWIT_LOG_LEVEL'), problems),
    allowPublic: check('GODWIT_ALLOW_PUBLIC', fields.allowPublic, asBoolean(env['GODWIT_ALLOW_PUBLIC']), problems),
    durability: check('GODWIT_DURABILITY', fields.durability, text('GODWIT_DURABILITY'), problems),
    overflow: check('GODWIT_OVERFLOW', fields.overflow, text('GODWIT_OVERFLOW'), problems),
    threads: check('GODWIT_THREADS', fields.threads, asNumber(env['GODWIT_THREADS']), problems),
    limits: numbers('limits'),
    store: numbers('store'),
    cluster: cluster((key) => {
      const variable = variableOf('cluster', key)
      const given = text(variable)
      if (key === 'join') return [variable, given?.split(',').map((address) => address.trim())]
      return [variable, (clusterNumberNames as string[]).includes(key) ? asNumber(given) : given]
    }, problems),
    admin: definedOnly({
      listen: check('GODWIT_ADMIN_LISTEN', fields.admin.listen, text('GODWIT_ADMIN_LISTEN'), problems),
      publicUrl: check('GODWIT_ADMIN_PUBLIC_URL', fields.admin.publicUrl, text('GODWIT_ADMIN_PUBLIC_URL'), problems),
      tokenFile: check('GODWIT_ADMIN_TOKEN_FILE', fields.admin.tokenFile, text('GODWIT_ADMIN_TOKEN_FILE'), problems),
    }),
  }
}

/** Checks the keys of `cluster`, and each address of a list separately. */
function cluster(given: (key: ClusterKey) => [source: string, value: unknown], problems: Problem[]): FileCluster {
  const entries = (Object.keys(fields.cluster) as ClusterKey[]).map((key) => {
    const [source, value] = given(key)
    if (!Array.isArray(value)) return [key, check<unknown>(source, fields.cluster[key], value, problems)] as const
    const { element } = fields.cluster.join
    return [key, value.flatMap((text: unknown) => check(source, element, text, problems) ?? [])] as const
  })
  return definedOnly(Object.fromEntries(entries))
}

function addresses(source: string, texts: readonly string[], problems: Problem[]): Overrides['listeners'] {
  return texts.flatMap((text) => {
    const address = check(source, fields.url, text, problems)
    return address ? [{ address, source }] : []
  })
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
function asNumber(text: string | undefined): number | string | undefined {
  return text ? (/^[0-9]+$/.test(text) ? Number(text) : text) : undefined
}

function asBoolean(text: string | undefined): boolean | string | undefined {
  if (text === 'true' || text === '1') return true
  if (text === 'false' || text === '0') return false
  return text || undefined
}
