import { z } from 'zod'
import { nodeName, parsedText, plainFilter, wholeNumber } from '../api/fields.ts'
import { logLevels } from '../api/log-level.ts'
import { tokenScopes } from '../api/scopes.ts'
import type { Limits } from '../services/limits.ts'
import type { ClusterSettings } from '../cluster/cluster.ts'
import type { Overflow } from '../sessions/outbox-context.ts'
import { authSchema } from './auth-schema.ts'
import { deadLettersSchema } from './dead-letters.ts'
import { clusterTexts, limitTexts, storeTexts } from './descriptions.ts'
import { parseHostPort } from './host-port.ts'
import { address, durability, listenerSchema } from './listener-schema.ts'
import { fileName, flag, object } from './schema-parts.ts'
import { permissionsSchema } from './permissions.ts'
import { memorySchema } from './memory.ts'
import { ratesSchema } from './rates.ts'
import { replicaSchema } from './replica.ts'
import { sourcesSchema } from './sources.ts'
import type { StoreConfig } from './store.ts'
import { tenantsSchema } from './tenants.ts'
import { tracingSchema } from './tracing.ts'

const kibibyte = 2 ** 10
const mebibyte = 2 ** 20
const gibibyte = 2 ** 30
const tebibyte = 2 ** 40
const million = 1_000_000

type Bounds = readonly [min: number, max: number]

// Bounds of the limits. Some come from the protocol: 268,435,460 is the size of the largest packet (MQTT 5.0, 2.1.4), a 3.1.1
// server must accept client ids of 23 bytes (3.1.3.1), and many fields have two or four bytes. The others detect mistakes such as
// wrong units.
const limitBounds: Record<keyof Limits, Bounds> = {
  packetBytes: [128, 268_435_460],
  packetBytesBeforeConnect: [128, 268_435_460],
  bytesBeforeConnectTotal: [mebibyte, tebibyte],
  connectSeconds: [1, 3600],
  hookSeconds: [1, 600],
  clientIdBytes: [23, 65_535],
  userProperties: [0, 65_535],
  userPropertyBytes: [0, 268_435_455],
  subscriptionsPerSession: [1, 10 * million],
  topicAliases: [0, 65_535],
  receiveMaximum: [1, 65_535],
  inflightMessages: [1, 65_535],
  queueMessages: [0, 1000 * million],
  queueBytes: [0, tebibyte],
  queueBytesTotal: [0, tebibyte],
  sessionBytes: [0, tebibyte],
  sessionExpirySeconds: [0, 4_294_967_295],
  keepAliveSeconds: [1, 65_535],
  unsentBytes: [1024, tebibyte],
  stallSeconds: [1, 86_400],
  retainedMessages: [0, 1000 * million],
  retainedBytes: [0, tebibyte],
  delayedMessages: [0, 1000 * million],
  delayedBytes: [0, tebibyte],
  clientQueues: [0, million],
  clientQueueBytes: [1, tebibyte],
  unusedSeconds: [0, 4_294_967_295],
  sourceDiskPercent: [1, 100],
  deadLetterBytes: [1, tebibyte],
  deduplicationSeconds: [0, 365 * 24 * 3600],
  deduplicationIds: [1, 10 * million],
  transactions: [0, million],
  transactionsPerUser: [1, million],
  transactionMessages: [1, 100_000],
  transactionBytes: [1, 2 ** 28],
  transactionBytesTotal: [0, tebibyte],
  transactionSeconds: [1, 24 * 3600],
  transactionChecks: [0, 1000],
  sharePercent: [1, 100],
  sysSeconds: [0, 86_400],
}

// A start replays the log since the last checkpoint. Checkpoints, compaction and a full disk need some free space.
const storeBounds: Record<keyof StoreConfig, Bounds> = {
  segmentBytes: [mebibyte, gibibyte],
  checkpointBytes: [mebibyte, 4 * gibibyte],
  cacheBytes: [mebibyte, 64 * gibibyte],
  reserveBytes: [mebibyte, tebibyte],
  collectBytesPerSecond: [64 * kibibyte, tebibyte],
}

// A barrier of 0 does not wait. Tombstones must be kept longer than any node is unavailable.
const clusterBounds: Record<Exclude<keyof ClusterSettings, 'absentOwner'>, Bounds> = {
  handoffMessages: [0, 1000 * million],
  handoffBytes: [0, tebibyte],
  handoffAfterMs: [100, 3_600_000],
  barrierMs: [0, 60_000],
  tombstoneSeconds: [60, 4_294_967_295],
}

export const limitNames = Object.keys(limitBounds) as (keyof Limits)[]
export const clusterNumberNames = Object.keys(clusterBounds) as (keyof typeof clusterBounds)[]
export const storeNames = Object.keys(storeBounds) as (keyof StoreConfig)[]

const overflows: readonly Overflow[] = ['drop-oldest', 'drop-newest', 'reject']
const absentOwners: readonly ClusterSettings['absentOwner'][] = ['wait', 'fresh']

const numbers = <Name extends string>(bounds: Record<Name, Bounds>, texts: Record<Name, string>) =>
  Object.fromEntries(
    Object.entries<Bounds>(bounds).map(([name, range]) => [name, wholeNumber(...range).describe(texts[name as Name])]),
  ) as Record<Name, z.ZodInt>

const hostPort = (min: number) =>
  parsedText('must be an address like 127.0.0.1:7001', (text) => {
    const parsed = parseHostPort(text)
    if (typeof parsed === 'string') throw new Error(parsed)
    if (parsed.port < min) throw new Error('port 0 is not possible here: other machines must know the port')
    return parsed
  })

const durabilityRule = object(
  {
    filter: plainFilter.describe('Topic filter of the messages that the entry applies to.'),
    durability: durability.describe('Durability of these messages.'),
  },
  'a map with a filter and a durability',
)

const threadsRule = 'must be auto, or a whole number from 0 to 64'

const directory = z.string('must be a directory name').min(1, 'must be a directory name')

/**
 * Schemas by field, which flags, variables and the file share. `npm run docs` writes the descriptions to
 * docs/configuration-reference.md.
 */
export const fields = {
  url: address,
  data: directory.describe('Directory for everything that must survive a restart.'),
  logLevel: z.enum(logLevels, `must be ${logLevels.join(', ')}`).describe('Least severe messages that are logged.'),
  allowPublic: flag.describe('Lets a listener accept other machines although clients need no log-in there.'),
  durability: durability.describe(
    'What an acknowledgement waits for: `fsync` until the message is synced to disk, `os` until it is written, `memory` for nothing. With a `replica` the default is `replicated`, which also waits for the database.',
  ),
  overflow: z
    .enum(overflows, `must be ${overflows.join(', ')}`)
    .describe(
      'What happens when the queue of a session is full: `drop-newest` drops the new message, `drop-oldest` drops the oldest ones, `reject` refuses the message to its publisher.',
    ),
  threads: z
    .union([z.literal('auto'), z.int(threadsRule).min(0, threadsRule).max(64, threadsRule)], threadsRule)
    .describe(
      'Threads for sockets, TLS and WebSocket. `auto`: one for each processor, at most 8, none on one processor; they start at 64 connections. Changes need a restart.',
    ),
  limits: numbers(limitBounds, limitTexts),
  store: numbers(storeBounds, storeTexts),
  cluster: {
    directory: directory.describe(
      'Directory that `godwit cluster init` has made. A machine without it needs `joinToken` for its first start.',
    ),
    node: nodeName.describe(
      'Name of this node. Required in a cluster; each node needs its own, and must keep it. Up to 63 small letters, digits and `-`.',
    ),
    listen: hostPort(0).describe('Address at which this node accepts links of other nodes. Required in a cluster.'),
    advertise: hostPort(1).describe(
      'Address at which other nodes reach this one. Default: `listen`. Required when `listen` is `0.0.0.0` or `[::]`.',
    ),
    join: z
      .array(hostPort(1), 'must be a list of addresses')
      .describe('Addresses of some nodes of the cluster. This node learns the others from them.'),
    joinToken: z
      .string('must be a token')
      .min(1, 'must be a token')
      .describe('Token from `godwit cluster token`, for the first start on a machine without `directory`.'),
    clientAddress: hostPort(1).describe(
      'Address at which clients reach this node. MQTT 5 clients that another node sends here get it as server reference.',
    ),
    absentOwner: z
      .enum(absentOwners, `must be ${absentOwners.join(', ')}`)
      .describe(
        'What a client gets whose session is on a node that cannot be reached: `wait` refuses it with reason code 0x88 until that node is back, `fresh` starts a new session and merges the old one into it later.',
      ),
    ...numbers(clusterBounds, clusterTexts),
  },
  admin: {
    listen: z
      .union([z.literal('off'), hostPort(0)], 'must be an address like 127.0.0.1:18083, or off')
      .describe(
        'Address of the admin listener, or `off`. If the default port is taken, the broker takes a free one; if a configured port is taken, it does not start.',
      ),
    tokenFile: fileName.describe(
      'File with the token that requests need; it is created if it does not exist. Default: `admin-token` in the data directory. Without a data directory there is an admin listener only if this file is set.',
    ),
  },
}
export type ClusterKey = keyof typeof fields.cluster

// Zod infers `number | undefined`, but present keys always have a number.
const limits = object(fields.limits, 'a map of limits').partial() as z.ZodType<Partial<Limits>>
const store = object(fields.store, 'a map of store settings').partial() as z.ZodType<Partial<StoreConfig>>
const cluster = object(fields.cluster, 'a map of cluster settings').partial()
const audit = object(
  {
    file: fileName.describe(
      'Audit log: one line of JSON for each log-in, refusal and administrative change. It is created with mode 0600.',
    ),
  },
  'a map with a file',
)
const adminToken = object(
  {
    file: fileName.describe('File with the token; it is created if it does not exist.'),
    scope: z
      .enum(tokenScopes, `must be ${tokenScopes.join(', ')}`)
      .describe(
        '`metrics`: only `/metrics`. `read`: also lists and figures, without payloads. `operate`: also payloads, and ' +
          'changes to sessions, queues and retained messages. `admin`: everything.',
      ),
  },
  'a map with a file and a scope',
)
const admin = object(
  {
    ...fields.admin,
    tokens: z
      .array(adminToken, 'must be a list')
      .describe('Further tokens, which allow less than the one in `tokenFile`.'),
  },
  'a map with listen, tokenFile or tokens',
).partial()

/** Schema of the file. Unknown keys are refused, so that misspelt ones are not ignored. */
export const fileSchema = object(
  {
    listeners: z
      .array(listenerSchema, 'must be a list')
      .min(1, 'must list a listener, or be left out')
      .optional()
      .describe('Addresses at which clients connect. A flag or variable replaces the whole list.'),
    data: fields.data.optional(),
    logLevel: fields.logLevel.optional(),
    allowPublic: fields.allowPublic.optional(),
    durability: fields.durability.optional(),
    durabilityByTopic: z
      .array(durabilityRule, 'must be a list')
      .optional()
      .describe('Durability by topic. The first entry whose filter matches wins, also over the listener.'),
    overflow: fields.overflow.optional(),
    threads: fields.threads.optional(),
    limits: limits.optional().describe('Limits of the broker. Each refusal by a limit is counted.'),
    store: store.optional().describe('How the store on disk works. Changes need a restart.'),
    replica: replicaSchema.optional().meta({
      type: ['string', 'object'],
      description: 'Keeps a copy of the store in PostgreSQL: its URL, or a map. Changes need a restart.',
    }),
    cluster: cluster.optional().describe('Any of these keys makes the node part of a cluster. Changes need a restart.'),
    admin: admin.optional().describe('The HTTP API for administration. Changes need a restart.'),
    auth: authSchema.optional().describe('How clients log in. Without this section no client needs to.'),
    audit: audit.optional().describe('Record of log-ins, refusals and administrative changes.'),
    permissions: permissionsSchema
      .optional()
      .describe(
        'Rules for what clients may do. Without rules everything is allowed; with rules, only what one of them allows.',
      ),
    rates: ratesSchema.optional().describe('How fast clients may connect and send.'),
    queues: sourcesSchema('queue')
      .optional()
      .describe('Queues by name. A queue keeps each message until one of its consumers has acknowledged it.'),
    streams: sourcesSchema('stream')
      .optional()
      .describe('Streams by name. A stream keeps messages, so that they can be read later and more than once.'),
    deadLetters: deadLettersSchema
      .optional()
      .describe('Keeps QoS 1 and 2 messages that did not reach a client. Without this section they are only counted.'),
    tracing: tracingSchema
      .optional()
      .describe('Sends traces of messages to an OpenTelemetry collector. Changes need a restart.'),
    memory: memorySchema.optional().describe('Memory of the process.'),
    tenants: tenantsSchema
      .optional()
      .describe('Limits of each tenant by its name. The entry `*` applies to every tenant without an entry.'),
  },
  'a map with keys such as listeners and data',
)
export type FileConfig = z.output<typeof fileSchema>
export type FileCluster = z.output<typeof cluster>
export type FileAdmin = z.output<typeof admin>

export interface JsonSchema {
  readonly type?: string | readonly string[]
  readonly description?: string
  readonly default?: unknown
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly additionalProperties?: JsonSchema | boolean
  readonly required?: readonly string[]
  readonly items?: JsonSchema
}

let jsonSchema: JsonSchema | undefined

/** JSON Schema of the configuration file. Editors know draft 7 best. */
export function configSchema(): JsonSchema {
  return (jsonSchema ??= z.toJSONSchema(fileSchema, {
    io: 'input',
    unrepresentable: 'any',
    target: 'draft-7',
  }) as JsonSchema)
}

/** The keys of the map at `path`, for suggestions. */
export function keysAt(path: readonly PropertyKey[]): readonly string[] {
  return Object.keys(path.reduce(schemaAt, configSchema()).properties ?? {})
}

function schemaAt({ properties, items, additionalProperties }: JsonSchema, key: PropertyKey): JsonSchema {
  return typeof additionalProperties === 'object' ? additionalProperties : (items ?? properties?.[String(key)] ?? {})
}
