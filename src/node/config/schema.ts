import { z } from 'zod'
import { duration, nodeName, parsedText, plainFilter, size, wholeNumber } from '../../admin/api/fields.ts'
import { logLevels } from '../../admin/api/log-level.ts'
import type { Limits } from '../../clients/limits/limits.ts'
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
import { fileName, flag, object, oneOf, orThrow } from './schema-parts.ts'
import { peopleKeys, scopeSchema } from './people.ts'
import { permissionsMode, permissionsSection } from './permissions.ts'
import { memorySchema } from './memory.ts'
import { bridgesSchema } from './bridges.ts'
import { connectorsSchema } from './connectors.ts'
import { outputsSchema } from './outputs.ts'
import { publicUrl } from './public-url.ts'
import { ratesSchema } from './rates.ts'
import { reconnectLoopsSchema } from './reconnect-loops.ts'
import { autoSubscribeSchema, rewriteSchema } from './rewrite.ts'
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
    'Maximum size of a packet from a client. The limit is announced to MQTT 5 clients. The default is ' +
      'reduced to a sixteenth of `memory.limitBytes` or of the heap if that is less.',
  ),
  packetBytesBeforeConnect: size(128, 268_435_460).describe(
    'Maximum size of a packet from a client whose CONNECT has not yet been accepted.',
  ),
  payloadBytes: size(1, 268_435_455).describe(
    'Maximum payload size of a message or last will. A larger message is rejected. The client stays ' +
      'connected, unless it uses MQTT 3.x with QoS 1 or 2.',
  ),
  bytesBeforeConnectTotal: size(mebibyte, tebibyte).describe(
    'Maximum total memory for connections before CONNECT. TLS handshakes that do not fit must wait. The ' +
      'default is a sixth of the part of `memory.limitBytes` above 64 MiB, and at most 256 MiB. Clients ' +
      'waiting for password verification may use the same amount again.',
  ),
  connectSeconds: duration(1, 3600).describe(
    'Combined timeout for the PROXY header, the TLS and WebSocket handshakes, and CONNECT. Time spent ' +
      'waiting for password verification does not count.',
  ),
  hookSeconds: duration(1, 600).describe(
    'Timeout for a hook in the host application. When it expires, the request is denied.',
  ),
  clientIdBytes: size(23, 65_535).describe('Maximum length of a client ID.'),
  userProperties: wholeNumber(0, 65_535).describe('Maximum number of user properties in one packet.'),
  userPropertyBytes: size(0, 268_435_455).describe('Maximum total size of the user properties in one packet.'),
  subscriptionsPerSession: wholeNumber(1, 10 * million).describe(
    'Maximum number of subscriptions per session. Further subscriptions are rejected with reason code 0x97.',
  ),
  topicAliases: wholeNumber(0, 65_535).describe('Maximum number of topic aliases per connection, in each direction.'),
  receiveMaximum: wholeNumber(1, 65_535).describe(
    'Receive Maximum announced to MQTT 5 clients. Clients with more QoS 1 and 2 messages in flight are ' +
      'still served, up to the 65535 possible packet IDs. Beyond that, they are disconnected with reason ' +
      'code 0x93.',
  ),
  inflightMessages: wholeNumber(1, 65_535).describe(
    'In-flight window: the maximum number of unacknowledged QoS 1 and 2 messages sent to one client. A ' +
      'client may request a smaller window, and the window shrinks for a slow client. If unset, it grows ' +
      'up to 8192 for a client that acknowledges quickly.',
  ),
  queueMessages: wholeNumber(0, 1000 * million).describe(
    'Maximum number of messages in one session queue. By default, only the fair-share quotas for memory ' +
      'and disk space apply.',
  ),
  queueBytes: size(0, tebibyte).describe(
    'Maximum size of one session queue, counting payloads, topics, properties and 120 bytes per message. ' +
      'By default, 512 MiB may be in memory, and messages on disk are not counted.',
  ),
  queueBytesTotal: size(0, tebibyte).describe(
    'Maximum total size of all session queues, in memory and on disk. By default they may use a quarter ' +
      'of `memory.limitBytes`, or less if sessions and retained messages need the memory. A message on ' +
      'disk then counts as 32 bytes.',
  ),
  queueDiskPercent: wholeNumber(1, 100).describe(
    'Percentage of the disk space not used by other data that all session queues together may use. ' +
      'Default: 90, unless `limits.queueBytesTotal` is set.',
  ),
  sessionBytes: size(0, tebibyte).describe(
    'Maximum estimated memory for all sessions, including their subscriptions and last wills, and for ' +
      'consumers and stored offsets. The default depends on `memory.limitBytes`, and is at most half of ' +
      'the heap.',
  ),
  sessionExpirySeconds: duration(0, 4_294_967_295).describe(
    'Maximum time that a session is kept after its client disconnects. MQTT 5 clients may request less; ' +
      'persistent MQTT 3.x sessions are kept for exactly this time. The default means no limit.',
  ),
  abandonedSeconds: duration(0, 4_294_967_295).describe(
    'How long a session must be offline before it may be removed to free space when a total limit is ' +
      'reached. Broker downtime does not count. 0 means never.',
  ),
  keepAliveSeconds: duration(1, 65_535).describe(
    'Maximum keep-alive interval for MQTT 5 clients. It is also assigned to clients that request no keep-alive.',
  ),
  probeSeconds: duration(1, 32_767).describe(
    "Idle time before TCP keepalive probes are sent. Set it below your load balancer's idle timeout. " +
      'Probes never close a connection before its MQTT keep-alive expires. Changes require a restart.',
  ),
  unsentBytes: size(1024, tebibyte).describe(
    "Maximum amount of data waiting to be written to one client's socket. Above it, QoS 0 messages are " +
      'dropped. Other messages stay in the queue once 1 MiB is waiting. Beyond their first MiB, all ' +
      'clients together may use a quarter of `memory.limitBytes`.',
  ),
  stallSeconds: duration(1, 86_400).describe(
    "How long a client's socket may accept no data before the client is disconnected.",
  ),
  retainedMessages: wholeNumber(0, 1000 * million).describe(
    'Maximum number of retained messages in the broker, excluding its own `$SYS` topics.',
  ),
  retainedBytes: size(0, tebibyte).describe(
    'Maximum total size of retained messages. The default depends on `memory.limitBytes`, and is at most ' +
      'a third of the heap.',
  ),
  delayedMessages: wholeNumber(0, 1000 * million).describe(
    'Maximum number of pending delayed messages, published to `$delayed/SECONDS/TOPIC` or to a delayed ' +
      'exchange. With little memory the default is lower, for example about 1.4 million in a container of ' +
      '512 MiB.',
  ),
  delayedBytes: size(0, tebibyte).describe(
    'Maximum total size of delayed messages, including the memory overhead of each. The default is an ' +
      'eighth of `memory.limitBytes`. For messages on disk it is half of the disk space not used by other ' +
      'data, if that is more.',
  ),
  clientQueues: wholeNumber(0, million).describe(
    'Maximum number of queues, streams and Kafka partitions that clients may create on a node. 0 ' +
      'prevents clients from creating any. The default is lower with less than 2.5 GiB of ' +
      '`memory.limitBytes` or 2 GiB of heap.',
  ),
  clientQueueBytes: size(1, tebibyte).describe(
    "`maxBytes` of a queue or stream that a client creates by subscribing. Default: 64 MiB for a stream, and its creator's disk quota for a queue.",
  ),
  unusedSeconds: duration(0, 4_294_967_295).describe(
    'How long a client-created queue, stream or consumer group may go unread before it is deleted. 0 ' +
      'means never. Kafka topics and queues with messages are never deleted.',
  ),
  sourceDiskPercent: wholeNumber(1, 100).describe(
    'Percentage of the disk space not used by other data that all queues and streams together may use.',
  ),
  deadLetterBytes: size(1, tebibyte).describe(
    'Maximum total size of dead letters. Beyond it, the oldest are removed. The default is a quarter of ' +
      '`memory.limitBytes` if that is known.',
  ),
  deduplicationSeconds: duration(0, 365 * 24 * 3600).describe(
    'How long the `producer-id` and `message-id` of a message are remembered. 0 turns deduplication off.',
  ),
  deduplicationIds: wholeNumber(1, 10 * million).describe(
    'Maximum number of message IDs that a node remembers. Beyond it, the oldest IDs of users with many ' +
      'IDs are discarded early. By default they use at most a quarter of `memory.limitBytes` and a third ' +
      'of the heap.',
  ),
  transactions: wholeNumber(0, million).describe(
    'Maximum number of open transactions on a node. 0 disables transactions.',
  ),
  transactionsPerUser: wholeNumber(1, million).describe(
    'Maximum number of open transactions per user on a node. Clients without a verified user name count as one user.',
  ),
  transactionMessages: wholeNumber(1, 100_000).describe('Maximum number of messages in one transaction.'),
  transactionBytes: size(1, 2 ** 28).describe(
    'Maximum total size of the topics, properties and payloads in one transaction.',
  ),
  transactionBytesTotal: size(0, tebibyte).describe(
    'Maximum total size of the messages in all open transactions on a node. The default is an eighth of ' +
      '`memory.limitBytes` if that is known.',
  ),
  transactionSeconds: duration(1, 24 * 3600).describe(
    'How long a transaction may stay open before its producer is asked for a decision, and the interval ' +
      'between such checks.',
  ),
  transactionChecks: wholeNumber(0, 1000).describe('Number of unanswered checks after which a transaction is aborted.'),
  sharePercent: wholeNumber(1, 100).describe(
    'Fair-share quota: the percentage that one tenant or user may use of what the others leave free ' +
      'under a total limit. 100 lets one of them use all of it. A session always leaves a tenth for its ' +
      "user's other sessions.",
  ),
  sysSeconds: duration(0, 86_400).describe('Interval at which the `$SYS` topics are published. 0 turns them off.'),
}

// A start replays the log since the last checkpoint. Checkpoints, compaction and a full disk need some free space.
const storeFields: Record<keyof StoreConfig, z.ZodType<number>> = {
  segmentBytes: size(mebibyte, gibibyte).describe(
    'Size of one log file. Default: a sixteenth of the volume, from 1 MiB to 64 MiB; 8 MiB in a cluster with a replica.',
  ),
  checkpointBytes: size(mebibyte, 4 * gibibyte).describe(
    'Amount of log data written between index checkpoints, and therefore the most that is replayed at ' +
      'startup. Capped at a twelfth of the Node.js heap limit. In a cluster with a replica, the default is ' +
      '8 MiB.',
  ),
  cacheBytes: size(mebibyte, 64 * gibibyte).describe(
    'Cache size for queued messages read from disk. The default is reduced to 1/32 of ' +
      '`memory.limitBytes` if that is less.',
  ),
  reserveBytes: size(mebibyte, tebibyte).describe(
    'Free disk space below which storage is considered full. Default: an eighth of the volume, from 1 MiB to 32 MiB.',
  ),
  collectBytesPerSecond: size(64 * kibibyte, tebibyte, 'bytes per second').describe(
    'Compaction rate: how fast messages that are still needed are copied out of old log files to free their space.',
  ),
}

// A barrier of 0 does not wait. Tombstones must be kept longer than any node is unavailable.
const clusterFields: Record<Exclude<keyof ClusterSettings, 'absentOwner'>, z.ZodType<number>> = {
  freshAfterSeconds: duration(0, 86_400).describe(
    'With `absentOwner: fresh`: how long a node must be unreachable before its clients get new sessions. Until then they wait, so a short restart keeps their sessions. A reload applies changes.',
  ),
  handoffMessages: wholeNumber(0, 1000 * million).describe(
    'Maximum number of messages queued for one unreachable node. Further messages are rejected.',
  ),
  handoffBytes: size(0, tebibyte).describe('Maximum total size of the messages queued for one unreachable node.'),
  handoffAfterMs: duration(100, 3_600_000, 'milliseconds').describe(
    'How long the link to a node may be down before messages for that node are written to the local disk.',
  ),
  barrierMs: duration(0, 60_000, 'milliseconds').describe(
    'Maximum time that SUBACK waits for a subscription to reach the other nodes. The broker also stops ' +
      'waiting for a node that it suspects has failed.',
  ),
  tombstoneSeconds: duration(60, 4_294_967_295).describe(
    'How long the deletion of a retained message is remembered, so that a node that was offline does not restore it.',
  ),
}

const overflows: readonly Overflow[] = ['drop-oldest', 'drop-newest', 'reject']
const temporaryRefusals: readonly TemporaryRefusals[] = ['auto', 'code', 'close']
const absentOwners: readonly ClusterSettings['absentOwner'][] = ['wait', 'fresh']

const hostPort = (min: number) =>
  parsedText('must be an address like 127.0.0.1:7001', (text) => {
    const parsed = orThrow(parseHostPort(text))
    if (parsed.port < min) throw new Error('port 0 is not allowed here: other machines must know the port')
    return parsed
  })

const durabilityRule = object(
  {
    filter: plainFilter.describe('Topic filter for the messages that the entry applies to.'),
    durability: durability.describe('Durability class of these messages.'),
  },
  'a map with a filter and a durability',
)

const threadsRule = 'must be auto, or a whole number from 0 to 64'

const directory = z
  .string('must be a directory name')
  .min(1, 'must be a directory name')
  .refine(
    (path) => !/^(~\w+\/|\$\{?[A-Z_]+\b|%\w+%)/.test(path),
    'variables and ~NAME are not expanded: write ~/ or the full path',
  )

/**
 * Schemas by field, which flags, variables and the file share. `npm run docs` writes the descriptions to
 * docs/reference/configuration.md.
 */
export const fields = {
  url: address,
  data: directory.describe(
    'Data directory, which holds everything that must survive a restart. With a configuration file, the default lies beside that file.',
  ),
  logLevel: oneOf(logLevels).describe('Minimum severity of the messages that are logged.'),
  allowPublic: flag.describe(
    'Allows a listener to accept connections from other hosts without requiring authentication.',
  ),
  permissions: permissionsMode,
  durability: durability.describe(
    'What the broker waits for before it acknowledges a message: `fsync` waits until the message is ' +
      'synced to disk, `os` waits until it is written, and `memory` does not wait. With a `replica`, the ' +
      'default is `replicated`, which also waits for the database.',
  ),
  overflow: oneOf(overflows).describe(
    'What happens when a session queue is full: `drop-newest` drops the new message, `drop-oldest` drops ' +
      "the oldest ones, `reject` rejects the publisher's message, on any node. With `reject`, abandoned " +
      'sessions are never removed.',
  ),
  temporaryRefusals: oneOf(temporaryRefusals).describe(
    'How to reject an MQTT client that can connect later. `code` sends CONNACK with a reason code, after which mqtt.js stops reconnecting. `close` closes the connection without CONNACK. `auto` closes for MQTT 3, and for MQTT 5 if a restart can be the cause.',
  ),
  threads: z
    .union([z.literal('auto'), z.int(threadsRule).min(0, threadsRule).max(64, threadsRule)], threadsRule)
    .describe(
      'Number of threads for socket, TLS and WebSocket I/O. `auto` uses one per CPU, but at most 8, and at ' +
        'most one per 128 MiB of `memory.limitBytes` beyond the first 128 MiB. It uses none on a single CPU. ' +
        'The threads start at 64 connections. Changes require a restart.',
    ),
  limits: limitFields,
  store: storeFields,
  cluster: {
    directory: directory.describe(
      'Directory created by `godwit cluster init`. A machine without it needs `joinToken` for its first start.',
    ),
    node: nodeName.describe(
      'Name of this node, required in a cluster. It must be unique and must not change. Up to 63 lowercase ' +
        'letters, digits and `-`.',
    ),
    listen: hostPort(0).describe(
      'Address at which this node accepts connections from other nodes. Required in a cluster.',
    ),
    advertise: hostPort(1).describe(
      'Address at which other nodes reach this one. Default: `listen`. Required when `listen` is `0.0.0.0` or `[::]`.',
    ),
    join: z
      .array(hostPort(1), 'must be a list of addresses')
      .describe('Addresses of one or more cluster nodes. This node discovers the others through them.'),
    joinToken: z
      .string('must be a token')
      .min(1, 'must be a token')
      .describe(
        'Token from `godwit cluster token`, for a machine without `directory`: at its first start, or after it has missed a key rotation.',
      ),
    clientAddress: hostPort(1).describe(
      'Address at which clients reach this node. Other nodes send it as the Server Reference when they ' +
        'redirect MQTT 5 clients here.',
    ),
    absentOwner: oneOf(absentOwners).describe(
      'What happens to a client whose session is on an unreachable node. `wait`: it cannot connect until that node is back. `fresh`: it gets a new session after `freshAfterSeconds`, and the old one is merged into it later. A reload applies changes.',
    ),
    ...clusterFields,
  },
  admin: {
    listen: adminListen,
    allowPublic: flag.describe(
      'Allows `listen` to be an address that every machine can reach, although API tokens cross the network unencrypted.',
    ),
    tokenFile: fileName.describe(
      'File that contains the API token. It is created if it does not exist. Default: `admin-token` in the ' +
        'data directory. Without a data directory, the REST API is enabled only if this is set.',
    ),
    publicUrl: publicUrl.describe(
      'URL at which browsers reach the dashboard and the REST API through a reverse proxy, such as `https://example.com/godwit/`.',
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
      'Audit log file, with one JSON line for each authentication, rejection and administrative change. It ' +
        'is created with mode 0600.',
    ),
  },
  'a map with a file',
)
const adminToken = object(
  {
    file: fileName.describe('File that contains the API token. It is created if it does not exist.'),
    scope: scopeSchema.describe(
      '`metrics`: only `/metrics`. `read`: also lists and statistics, without payloads. `inspect`: also ' +
        'payloads. `command`: also sends and cancels commands for devices. `operate`: also changes to ' +
        'sessions, queues and retained messages. `admin`: everything.',
    ),
  },
  'a map with a file and a scope',
)
const admin = object(
  {
    ...fields.admin,
    tokens: z
      .array(adminToken, 'must be a list')
      .describe('Additional API tokens with narrower scopes than the one in `tokenFile`.'),
    ...peopleKeys,
  },
  'a map with listen, publicUrl, tokenFile, tokens, groups or proxy',
).partial()

/** Schema of the file. Unknown keys are refused, so that misspelt ones are not ignored. */
export const fileSchema = object(
  {
    listeners: z
      .array(listenerSchema, 'must be a list')
      .min(1, 'must list a listener, or be omitted')
      .optional()
      .describe(
        'Addresses on which the broker accepts clients. A flag or environment variable replaces the ' +
          'addresses, but keeps their authentication and other settings.',
      ),
    data: fields.data.optional(),
    mosquittoDb: fileName
      .optional()
      .describe(
        'A `mosquitto.db` file to import on the first start with an empty data directory. The file is never modified.',
      ),
    logLevel: fields.logLevel.optional(),
    logTo: logToSchema
      .optional()
      .describe(
        'Log destinations: `stderr` (default), `stdout`, `syslog` and `{ file: FILE }`; `[]` for none. ' +
          'Changes require a restart.',
      ),
    user: z
      .string('must be a user name')
      .min(1, 'must be a user name')
      .optional()
      .describe('System user that `godwit start` switches to when it is started as root. Changes require a restart.'),
    maxConnections: maxConnections
      .optional()
      .describe(
        'Maximum number of connected clients across all listeners. Default: as many as the open file limit allows.',
      ),
    allowPublic: fields.allowPublic.optional(),
    durability: fields.durability.optional(),
    durabilityByTopic: z
      .array(durabilityRule, 'must be a list')
      .optional()
      .describe(
        "Durability class by topic. The first entry whose filter matches applies, and overrides the listener's setting.",
      ),
    overflow: fields.overflow.optional(),
    queueQos0Messages: flag.optional().meta({
      description:
        'Queues QoS 0 deliveries for offline clients with a persistent session, instead of dropping them. They count ' +
        'against the queue limits, and are sent with QoS 0.',
      default: false,
    }),
    temporaryRefusals: fields.temporaryRefusals.optional(),
    threads: fields.threads.optional(),
    limits: limits.optional().describe('Broker limits. Every rejection caused by a limit is counted.'),
    store: store.optional().describe('On-disk storage settings. Changes require a restart.'),
    replica: replicaSchema.optional().meta({
      type: ['string', 'object'],
      description:
        "Replicates the broker's data to PostgreSQL for high availability: a database URL, or a map. Changes " +
        'require a restart.',
    }),
    cluster: cluster
      .optional()
      .describe('Setting any of these keys makes the node part of a cluster. Changes require a restart.'),
    admin: admin
      .optional()
      .describe(
        'REST API settings. A reload applies `tokens`, `groups` and `proxy`; the other keys require a restart.',
      ),
    auth: authSchema
      .optional()
      .describe('Client authentication. Without this section, clients do not have to authenticate.'),
    hooks: fileName
      .optional()
      .describe(
        'A JavaScript module that exports [hooks](library.md#hooks), which can reject connections, messages ' +
          'and subscriptions. Changes require a restart.',
      ),
    audit: audit.optional().describe('Audit log of authentications, rejections and administrative changes.'),
    emqxAuthorization: flag.optional().meta({
      description:
        'Applies `permissions` as EMQX applies its `acl.conf`: the `acl` of a token or an HTTP response decides first and ' +
        'can grant access, and a denied last will is dropped on every listener instead of rejecting its client. ' +
        '`godwit defs import acl.conf` sets it.',
      default: false,
    }),
    permissions: permissionsSection
      .optional()
      .describe(
        'Authorization (ACL) rules: anything that no rule allows is denied. Instead of a list, `stored` uses only the ' +
          'rules in the built-in database, and `allow-all` allows everything, `$` topics included. A listener that other ' +
          'machines can reach needs rules or one of these values.',
      ),
    rates: ratesSchema.optional().describe('Rate limits for connections and messages.'),
    queues: destinationsSchema('queue')
      .optional()
      .describe('Queues by name. A queue keeps each message until one of its consumers has acknowledged it.'),
    streams: destinationsSchema('stream')
      .optional()
      .describe('Streams by name. A stream keeps messages, so that they can be read later and more than once.'),
    formats: formatsSchema
      .optional()
      .describe('Binary payload formats, for outputs and the topic explorer. The first matching filter applies.'),
    outputs: outputsSchema
      .optional()
      .describe(
        'Outputs by name. An output (data integration) sends messages to a database, a webhook or another topic.',
      ),
    bridges: bridgesSchema
      .optional()
      .describe('Bridges by name. A bridge exchanges messages with another MQTT broker.'),
    connectors: connectorsSchema
      .optional()
      .describe('Addresses and credentials by name, for outputs that are created at run time.'),
    deadLetters: deadLettersSchema
      .optional()
      .describe('Limits of the dead-letter queue, which keeps QoS 1 and 2 messages that were not delivered.'),
    presence: flag
      .optional()
      .describe('Publishes to `$events/connected/CLIENT` and `$events/disconnected/CLIENT`. Default: false.'),
    devices: devicesSchema
      .optional()
      .describe(
        'Device registry settings: what counts as a device, and when a device is silent. The registry also ' +
          'works without this section.',
      ),
    reconnectLoops: reconnectLoopsSchema
      .optional()
      .describe('Reconnect loop detection, and whether looping clients are banned.'),
    sharedSubscriptions: sharedSubscriptionsSchema
      .optional()
      .describe('Which member of a shared subscription receives a message. Use the same settings on all nodes.'),
    rewrite: rewriteSchema
      .optional()
      .describe(
        'Rules that map the topics and filters of MQTT clients to others. The first rule that matches applies.',
      ),
    autoSubscribe: autoSubscribeSchema
      .optional()
      .describe('Subscriptions that MQTT clients get when they connect, if their permissions allow them.'),
    tracing: tracingSchema
      .optional()
      .describe('Sends message traces to an OpenTelemetry collector. Changes require a restart.'),
    memory: memorySchema.optional().describe('Process memory settings.'),
    tenants: tenantsSchema
      .optional()
      .describe('Limits for each tenant, by tenant name. The entry `*` applies to every tenant without its own entry.'),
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
