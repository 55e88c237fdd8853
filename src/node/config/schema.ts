import { z } from 'zod'
import { duration, nodeName, parsedText, plainFilter, size, wholeNumber } from '../../admin/api/fields.ts'
import { logLevels } from '../../admin/api/log-level.ts'
import type { Limits } from '../../peers/limits/limits.ts'
import type { ClusterSettings } from '../../cluster/cluster.ts'
import type { TemporaryRefusals } from '../../mqtt/refused-connect.ts'
import type { Overflow } from '../../sessions/outbox-context.ts'
import { adminListen } from './admin-listen.ts'
import { authSchema } from './auth-schema.ts'
import { deadLettersSchema } from './dead-letters.ts'
import { devicesSchema } from './devices.ts'
import { parseHostPort } from '../../base/util/host-port.ts'
import { address, durability, listenerSchema, maxConnections } from './listener-schema.ts'
import { logToSchema } from './log.ts'
import { fileName, flag, object } from './schema-parts.ts'
import { peopleKeys, scopeSchema } from './people.ts'
import { permissionsSchema } from './permissions.ts'
import { memorySchema } from './memory.ts'
import { bridgesSchema } from './bridges.ts'
import { connectorsSchema } from './connectors.ts'
import { outputsSchema } from './outputs.ts'
import { publicUrl } from './public-url.ts'
import { ratesSchema } from './rates.ts'
import { reconnectLoopsSchema } from './reconnect-loops.ts'
import { sharedSubscriptionsSchema } from './shared-subscriptions.ts'
import { replicaSchema } from './replica.ts'
import { destinationsSchema } from './destinations.ts'
import type { StoreConfig } from './store.ts'
import { tenantsSchema } from './tenants.ts'
import { tracingSchema } from './tracing.ts'
import { formatsSchema } from './formats.ts'

const kibibyte = 2 ** 10
const mebibyte = 2 ** 20
const gibibyte = 2 ** 30
const tebibyte = 2 ** 40
const million = 1_000_000

// Bounds of the limits. Some come from the protocol: 268,435,460 is the size of the largest packet (MQTT 5.0, 2.1.4), a 3.1.1
// server must accept client ids of 23 bytes (3.1.3.1), and many fields have two or four bytes. The others detect mistakes such as
// wrong units.
const limitFields: Record<keyof Limits, z.ZodType<number>> = {
  packetBytes: size(128, 268_435_460).describe(
    'Largest packet that a client may send. MQTT 5 clients are told this limit. The default is a sixteenth of `memory.limitBytes` or of the heap where that is less.',
  ),
  packetBytesBeforeConnect: size(128, 268_435_460).describe(
    'Largest packet that a client may send before its CONNECT has been accepted.',
  ),
  payloadBytes: size(1, 268_435_455).describe(
    'Largest payload of a message or will. A larger message is refused; its client stays connected, except with MQTT 3.x and QoS 1 or 2.',
  ),
  bytesBeforeConnectTotal: size(mebibyte, tebibyte).describe(
    'Most memory that all connections together may take up before CONNECT. TLS handshakes that do not fit wait. The default is a sixth of what `memory.limitBytes` has beyond 64 MiB, and at most 256 MiB. Log-ins that wait for their password check may use as much again.',
  ),
  connectSeconds: duration(1, 3600).describe(
    'Time for the PROXY header, TLS, WebSocket and CONNECT together, without the wait for a password check.',
  ),
  hookSeconds: duration(1, 600).describe(
    'Time for the answer of a hook of a host program. Without an answer in time, the request is denied.',
  ),
  clientIdBytes: size(23, 65_535).describe('Longest client id that is accepted.'),
  userProperties: wholeNumber(0, 65_535).describe('Most user properties in one packet.'),
  userPropertyBytes: size(0, 268_435_455).describe('Largest total size of the user properties in one packet.'),
  subscriptionsPerSession: wholeNumber(1, 10 * million).describe(
    'Most subscriptions of one session. Further ones are refused with reason code 0x97.',
  ),
  topicAliases: wholeNumber(0, 65_535).describe('Most topic aliases of one connection, in each direction.'),
  receiveMaximum: wholeNumber(1, 65_535).describe(
    'Receive maximum that MQTT 5 clients are told. Clients that send more QoS 1 and 2 messages at once are served, too, up to the 65535 packet ids that exist; beyond that they are disconnected with reason code 0x93.',
  ),
  inflightMessages: wholeNumber(1, 65_535).describe(
    'Most unacknowledged QoS 1 and 2 messages that the broker sends to one client. A client may ask for fewer, and a slow one gets fewer. While it is not set, a client that acknowledges quickly gets up to 8192.',
  ),
  queueMessages: wholeNumber(0, 1000 * million).describe(
    'Most messages that wait in the queue of one session. By default only the shares of memory and disk space limit them.',
  ),
  queueBytes: size(0, tebibyte).describe(
    'Largest size of the queue of one session: payloads, topics, properties and 120 bytes for each message. By default 512 MiB may be in memory, and messages on disk are not counted.',
  ),
  queueBytesTotal: size(0, tebibyte).describe(
    'Largest size of the queues of all clients together, in memory and on disk. By default they may use a quarter of `memory.limitBytes`, or less if sessions and retained messages need the memory. A message on disk then counts 32 bytes.',
  ),
  queueDiskPercent: wholeNumber(1, 100).describe(
    'How much the queues of all clients together may take of the disk space that other data leaves. Default: 90, unless `limits.queueBytesTotal` is set.',
  ),
  sessionBytes: size(0, tebibyte).describe(
    'Most memory for all sessions with their subscriptions and wills, consumers and stored offsets. It is estimated. The default follows `memory.limitBytes`, and is at most half of the heap.',
  ),
  sessionExpirySeconds: duration(0, 4_294_967_295).describe(
    'Longest time that a session is kept without a connection. MQTT 5 clients may ask for less; persistent sessions of MQTT 3.x clients are kept for exactly this time. The default means no limit.',
  ),
  abandonedSeconds: duration(0, 4_294_967_295).describe(
    'Offline time after which a session may be removed to make room at a total limit. Time in which the broker was down does not count. 0: never.',
  ),
  keepAliveSeconds: duration(1, 65_535).describe(
    'Longest keep alive of MQTT 5 clients. A client that asks for none gets this one.',
  ),
  probeSeconds: duration(1, 32_767).describe(
    'Idle time after which TCP probes a connection. Set it below the time after which a load balancer forgets an idle connection. Probes never end a connection before its keep alive does. Changes need a restart.',
  ),
  unsentBytes: size(1024, tebibyte).describe(
    'Most data that waits for the socket of one client. Above it, QoS 0 messages are dropped. Others stay in the queue from 1 MiB on. All clients together may use a quarter of `memory.limitBytes` beyond their first MiB.',
  ),
  stallSeconds: duration(1, 86_400).describe('Time after which a client is disconnected if its socket takes no data.'),
  retainedMessages: wholeNumber(0, 1000 * million).describe(
    'Most retained messages in the broker, without its own `$SYS` topics.',
  ),
  retainedBytes: size(0, tebibyte).describe(
    'Largest size of all retained messages together. The default follows `memory.limitBytes`, and is at most a third of the heap.',
  ),
  delayedMessages: wholeNumber(0, 1000 * million).describe(
    'Most messages that wait for their time after a publish to `$delayed/SECONDS/TOPIC` or to a delayed exchange. With little memory the default is lower, for example about 1.4 million in a container of 512 MiB.',
  ),
  delayedBytes: size(0, tebibyte).describe(
    'Largest size of all delayed messages together, with the memory that the broker needs for each. The default is an eighth of `memory.limitBytes`. For messages on disk it is half of the disk space that other data leaves, if that is more.',
  ),
  clientQueues: wholeNumber(0, million).describe(
    'Most queues, streams and Kafka partitions that clients may create on a node. 0 forbids that. The default is lower with less than 2.5 GiB of `memory.limitBytes` or 2 GiB of heap.',
  ),
  clientQueueBytes: size(1, tebibyte).describe('`maxBytes` of a queue or stream that a client creates by subscribing.'),
  unusedSeconds: duration(0, 4_294_967_295).describe(
    'Time after which a queue, stream or consumer group that a client has created is deleted if nobody reads it. 0: never. Kafka topics are never deleted.',
  ),
  sourceDiskPercent: wholeNumber(1, 100).describe(
    'How much all queues and streams together may take of the disk space that other data leaves.',
  ),
  deadLetterBytes: size(1, tebibyte).describe(
    'Largest size of all dead letters together. Then the oldest are removed. The default is a quarter of `memory.limitBytes` where that is known.',
  ),
  deduplicationSeconds: duration(0, 365 * 24 * 3600).describe(
    'How long the `producer-id` and `message-id` of a message are remembered. 0 turns deduplication off.',
  ),
  deduplicationIds: wholeNumber(1, 10 * million).describe(
    'Most message ids that a node remembers. With more, the oldest of users with many ids are forgotten early. By default they take at most a quarter of `memory.limitBytes` and a third of the heap.',
  ),
  transactions: wholeNumber(0, million).describe('Most open transactions on a node. 0 forbids transactions.'),
  transactionsPerUser: wholeNumber(1, million).describe(
    'Most open transactions of one user on a node. Clients without a verified user name count as one user.',
  ),
  transactionMessages: wholeNumber(1, 100_000).describe('Most messages in one transaction.'),
  transactionBytes: size(1, 2 ** 28).describe('Most bytes of topics, properties and payloads in one transaction.'),
  transactionBytesTotal: size(0, tebibyte).describe(
    'Largest size of the messages of all open transactions on a node. The default is an eighth of `memory.limitBytes` where that is known.',
  ),
  transactionSeconds: duration(1, 24 * 3600).describe(
    'Time after which the producer of an open transaction is asked for a decision, and between such checks.',
  ),
  transactionChecks: wholeNumber(0, 1000).describe('Unanswered checks after which a transaction is aborted.'),
  sharePercent: wholeNumber(1, 100).describe(
    'How much one tenant or user may take of what the others leave of a total limit. 100 lets one of them take all. One session always leaves a tenth to the others of its user.',
  ),
  sysSeconds: duration(0, 86_400).describe('Interval at which the `$SYS` topics are published. 0 turns them off.'),
}

// A start replays the log since the last checkpoint. Checkpoints, compaction and a full disk need some free space.
const storeFields: Record<keyof StoreConfig, z.ZodType<number>> = {
  segmentBytes: size(mebibyte, gibibyte).describe(
    'Size of one log file. Default: a sixteenth of the volume, from 1 MiB to 64 MiB; 8 MiB in a cluster with a replica.',
  ),
  checkpointBytes: size(mebibyte, 4 * gibibyte).describe(
    'Log that is written between two updates of the index. A start reads at most this much of the log again. At most a twelfth of the heap limit of Node.js is used. In a cluster with a replica, the default is 8 MiB.',
  ),
  cacheBytes: size(mebibyte, 64 * gibibyte).describe(
    'Memory for queued messages that were read from disk. The default is 1/32 of `memory.limitBytes` where that is less.',
  ),
  reserveBytes: size(mebibyte, tebibyte).describe(
    'Free disk space below which the store counts as full. Default: an eighth of the volume, from 1 MiB to 32 MiB.',
  ),
  collectBytesPerSecond: size(64 * kibibyte, tebibyte, 'bytes per second').describe(
    'Rate at which the store copies messages that are still needed out of old log files, to free their space.',
  ),
}

// A barrier of 0 does not wait. Tombstones must be kept longer than any node is unavailable.
const clusterFields: Record<Exclude<keyof ClusterSettings, 'absentOwner'>, z.ZodType<number>> = {
  freshAfterSeconds: duration(0, 86_400).describe(
    'With `absentOwner: fresh`: how long a node must be unreachable before its clients get new sessions. Until then they wait, so a short restart keeps their sessions. A reload applies changes.',
  ),
  handoffMessages: wholeNumber(0, 1000 * million).describe(
    'Most messages that wait for one node that cannot be reached. Further ones are refused.',
  ),
  handoffBytes: size(0, tebibyte).describe(
    'Largest size of the messages that wait for one node that cannot be reached.',
  ),
  handoffAfterMs: duration(100, 3_600_000, 'milliseconds').describe(
    'Time without a link to a node after which messages for it are written to the local disk.',
  ),
  barrierMs: duration(0, 60_000, 'milliseconds').describe(
    'Longest time that SUBACK waits until the other nodes know the subscription. The wait for a node also ends when it is suspected to have failed.',
  ),
  tombstoneSeconds: duration(60, 4_294_967_295).describe(
    'Time for which the removal of a retained message is remembered, so that a node that was away does not bring it back.',
  ),
}

const overflows: readonly Overflow[] = ['drop-oldest', 'drop-newest', 'reject']
const temporaryRefusals: readonly TemporaryRefusals[] = ['auto', 'code', 'close']
const absentOwners: readonly ClusterSettings['absentOwner'][] = ['wait', 'fresh']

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

const directory = z
  .string('must be a directory name')
  .min(1, 'must be a directory name')
  .refine(
    (path) => !/^(~\w+\/|\$\{?[A-Z_]+\b|%\w+%)/.test(path),
    'variables and ~NAME are not replaced: write ~/ or the full path',
  )

/**
 * Schemas by field, which flags, variables and the file share. `npm run docs` writes the descriptions to
 * docs/reference/configuration.md.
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
      'What happens when the queue of a session is full: `drop-newest` drops the new message, `drop-oldest` drops the oldest ones, `reject` refuses the message to its publisher, on any node. With `reject`, abandoned sessions are never removed.',
    ),
  temporaryRefusals: z
    .enum(temporaryRefusals, `must be ${temporaryRefusals.join(', ')}`)
    .describe(
      'How to reject an MQTT client that can connect later. `code` sends CONNACK with a reason code, after which mqtt.js stops reconnecting. `close` closes the connection without CONNACK. `auto` closes for MQTT 3, and for MQTT 5 if a restart can be the cause.',
    ),
  threads: z
    .union([z.literal('auto'), z.int(threadsRule).min(0, threadsRule).max(64, threadsRule)], threadsRule)
    .describe(
      'Threads for sockets, TLS and WebSocket. `auto`: one for each processor, at most 8, and one for each 128 MiB of `memory.limitBytes` beyond the first 128 MiB; none on one processor. They start at 64 connections. Changes need a restart.',
    ),
  limits: limitFields,
  store: storeFields,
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
        'What happens to a client whose session is on an unreachable node. `wait`: it cannot connect until that node is back. `fresh`: it gets a new session after `freshAfterSeconds`, and the old one is merged into it later. A reload applies changes.',
      ),
    ...clusterFields,
  },
  admin: {
    listen: adminListen,
    tokenFile: fileName.describe(
      'File with the token that requests need; it is created if it does not exist. Default: `admin-token` in the data directory. Without a data directory there is an admin listener only if this file is set.',
    ),
    publicUrl: publicUrl.describe(
      'Address at which browsers reach the admin listener through a reverse proxy, such as `https://example.com/godwit/`.',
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
    scope: scopeSchema.describe(
      '`metrics`: only `/metrics`. `read`: also lists and figures, without payloads. `inspect`: also payloads. ' +
        '`command`: also sends and cancels commands for devices. `operate`: also changes to sessions, queues and ' +
        'retained messages. `admin`: everything.',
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
    ...peopleKeys,
  },
  'a map with listen, publicUrl, tokenFile, tokens, groups or proxy',
).partial()

/** Schema of the file. Unknown keys are refused, so that misspelt ones are not ignored. */
export const fileSchema = object(
  {
    listeners: z
      .array(listenerSchema, 'must be a list')
      .min(1, 'must list a listener, or be left out')
      .optional()
      .describe(
        'Addresses at which clients connect. A flag or variable replaces the addresses, and keeps their log-ins and other settings.',
      ),
    data: fields.data.optional(),
    mosquittoDb: fileName
      .optional()
      .describe('A `mosquitto.db`, which the first start with an empty data directory imports. It is never changed.'),
    logLevel: fields.logLevel.optional(),
    logTo: logToSchema
      .optional()
      .describe(
        'Destinations of the log: `stderr` (default), `stdout`, `syslog` and `{ file: FILE }`; `[]` for none. Changes need a restart.',
      ),
    user: z
      .string('must be the name of a user')
      .min(1, 'must be the name of a user')
      .optional()
      .describe('User of the system as which `godwit start` continues if root has started it. Changes need a restart.'),
    maxConnections: maxConnections
      .optional()
      .describe('Most connected clients of all listeners together. Default: what the limit of open files allows.'),
    allowPublic: fields.allowPublic.optional(),
    durability: fields.durability.optional(),
    durabilityByTopic: z
      .array(durabilityRule, 'must be a list')
      .optional()
      .describe('Durability by topic. The first entry whose filter matches wins, also over the listener.'),
    overflow: fields.overflow.optional(),
    temporaryRefusals: fields.temporaryRefusals.optional(),
    threads: fields.threads.optional(),
    limits: limits.optional().describe('Limits of the broker. Each refusal by a limit is counted.'),
    store: store.optional().describe('How the store on disk works. Changes need a restart.'),
    replica: replicaSchema.optional().meta({
      type: ['string', 'object'],
      description: 'Keeps a copy of the store in PostgreSQL: its URL, or a map. Changes need a restart.',
    }),
    cluster: cluster.optional().describe('Any of these keys makes the node part of a cluster. Changes need a restart.'),
    admin: admin
      .optional()
      .describe(
        'The HTTP API for administration. A reload applies `tokens`, `groups` and `proxy`; the others need a restart.',
      ),
    auth: authSchema.optional().describe('How clients log in. Without this section no client needs to.'),
    hooks: fileName
      .optional()
      .describe(
        'A JavaScript module that exports [hooks](library.md#hooks), which can deny log-ins, messages and subscriptions. Changes need a restart.',
      ),
    audit: audit.optional().describe('Record of log-ins, refusals and administrative changes.'),
    permissions: permissionsSchema
      .optional()
      .describe(
        'Rules for what clients may do. Without rules everything is allowed; with rules, only what one of them allows.',
      ),
    rates: ratesSchema.optional().describe('How fast clients may connect and send.'),
    queues: destinationsSchema('queue')
      .optional()
      .describe('Queues by name. A queue keeps each message until one of its consumers has acknowledged it.'),
    streams: destinationsSchema('stream')
      .optional()
      .describe('Streams by name. A stream keeps messages, so that they can be read later and more than once.'),
    formats: formatsSchema
      .optional()
      .describe('Binary formats of payloads, for outputs and the topic explorer. The first matching filter applies.'),
    outputs: outputsSchema
      .optional()
      .describe('Outputs by name. An output sends messages to a database, a webhook or another topic.'),
    bridges: bridgesSchema
      .optional()
      .describe('Bridges by name. A bridge exchanges messages with another MQTT broker.'),
    connectors: connectorsSchema
      .optional()
      .describe('Addresses and secrets by name, for outputs that are created at run time.'),
    deadLetters: deadLettersSchema
      .optional()
      .describe('Keeps QoS 1 and 2 messages that did not reach a client. Without this section they are only counted.'),
    presence: z
      .boolean('must be true or false')
      .optional()
      .describe('Publishes to `$events/connected/CLIENT` and `$events/disconnected/CLIENT`. Default: false.'),
    devices: devicesSchema
      .optional()
      .describe(
        'What the list of devices counts as a device, and as silent. The list also works without this section.',
      ),
    reconnectLoops: reconnectLoopsSchema
      .optional()
      .describe('When a client counts as reconnecting in a loop, and whether it is banned then.'),
    sharedSubscriptions: sharedSubscriptionsSchema
      .optional()
      .describe('Which member of a shared subscription receives a message. Use the same settings on all nodes.'),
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
  readonly anyOf?: readonly JsonSchema[]
  readonly maximum?: number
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
  return Object.keys(schemaOfKey(path).properties ?? {})
}

export function schemaOfKey(path: readonly PropertyKey[]): JsonSchema {
  return path.reduce(schemaAt, configSchema())
}

function schemaAt({ properties, items, additionalProperties }: JsonSchema, key: PropertyKey): JsonSchema {
  return typeof additionalProperties === 'object' ? additionalProperties : (items ?? properties?.[String(key)] ?? {})
}
