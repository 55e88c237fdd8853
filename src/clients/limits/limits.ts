import { automatic } from '../../sessions/queue-limits.ts'
import { MiB } from '../../base/util/units.ts'

/** All limits of the broker. Refusals are counted. */
export interface Limits {
  /** Largest packet that a client may send, in bytes; announced to v5 clients. */
  readonly packetBytes: number
  /** As `packetBytes`, before CONNECT has been accepted. */
  readonly packetBytesBeforeConnect: number
  /** Largest payload of a message or will. Unlike `packetBytes`, it refuses only the message. */
  readonly payloadBytes: number
  /** Memory for all connections that have not sent CONNECT: their unread bytes and an estimate for each connection. */
  readonly bytesBeforeConnectTotal: number
  /** Time for the TLS and WebSocket handshakes and CONNECT together. */
  readonly connectSeconds: number
  /** Time in which a hook of the host program must answer; later its answer counts as a refusal. */
  readonly hookSeconds: number
  readonly clientIdBytes: number
  readonly userProperties: number
  readonly userPropertyBytes: number
  readonly subscriptionsPerSession: number
  /** Topic aliases in each direction of a connection. */
  readonly topicAliases: number
  /** Receive maximum that is announced to v5 clients. Clients that exceed it are still served. */
  readonly receiveMaximum: number
  /** Unacknowledged QoS 1 and 2 messages to one client, if it does not ask for fewer. Unless it is set, a fast client gets more. */
  readonly inflightMessages: number
  /** By default, this and the next two limit only the memory of queues. A value also counts the messages on disk. */
  readonly queueMessages: number
  readonly queueBytes: number
  /** The queues of all clients together, counted as in `queueBytes`. */
  readonly queueBytesTotal: number
  /** How much the queues of all clients together may take of the disk space that other data leaves. */
  readonly queueDiskPercent: number
  /** Estimated memory of all sessions with their subscriptions and wills, and of the stored offsets in streams. */
  readonly sessionBytes: number
  /** Longest session expiry that is granted; also the expiry of a 3.x session with clean session 0. */
  readonly sessionExpirySeconds: number
  /** Offline time after which a session gives way at a total limit, without the downtime of the broker. 0: never. */
  readonly abandonedSeconds: number
  /** Longest keep alive of v5 clients: it replaces 0 and longer values. */
  readonly keepAliveSeconds: number
  /** Idle time before TCP probes a connection, and between the probes. */
  readonly probeSeconds: number
  /** If a client's socket has more unsent bytes, QoS 0 messages are dropped. Others wait in the queue from 1 MiB on. */
  readonly unsentBytes: number
  /** A client whose socket accepts no bytes for so long is disconnected. */
  readonly stallSeconds: number
  readonly retainedMessages: number
  readonly retainedBytes: number
  /** Messages for `$delayed/SECONDS/TOPIC` that are not published yet. */
  readonly delayedMessages: number
  /** All of them together, with the memory that the broker needs for each. */
  readonly delayedBytes: number
  /** Queues, streams and partitions of Kafka topics on this node that clients have created; 0: they may create none. */
  readonly clientQueues: number
  /** `maxBytes` of each that a subscription has created. See `clientDefinition` for `automatic`. */
  readonly clientQueueBytes: number
  /** Time after which a queue, stream or consumer group that a client has created is deleted if nobody reads it. A queue must be empty. 0: never. */
  readonly unusedSeconds: number
  /** How much all queues and streams together may take of the disk space that other data leaves. */
  readonly sourceDiskPercent: number
  /** All dead letters together, counted as in `queueBytes`. */
  readonly deadLetterBytes: number
  /** How long the `producer-id` and `message-id` of a message are remembered. 0 turns deduplication off. */
  readonly deduplicationSeconds: number
  /** Most message ids that a node remembers. With more, the oldest of users with many ids are forgotten early. */
  readonly deduplicationIds: number
  /** Most open transactions on a node. 0 forbids transactions. */
  readonly transactions: number
  /** Most open transactions of one user on a node. Clients without a verified user name count as one user. */
  readonly transactionsPerUser: number
  /** Most messages in one transaction. */
  readonly transactionMessages: number
  /** Most bytes of topics, properties and payloads in one transaction. */
  readonly transactionBytes: number
  /** The messages of all open transactions on a node together. */
  readonly transactionBytesTotal: number
  /** Time after which the producer of an open transaction is asked for a decision, and between such checks. */
  readonly transactionSeconds: number
  /** Unanswered checks after which a transaction is aborted. */
  readonly transactionChecks: number
  /** How much one tenant or user may take of what the others leave of a total limit. */
  readonly sharePercent: number
  /** Period of the `$SYS` topics; 0 turns them off. */
  readonly sysSeconds: number
}

/** What Mosquitto 2.0 accepts by default is accepted. `limitsWithin` fits the sizes to the memory, which bounds the counts. */
export const defaultLimits: Limits = {
  packetBytes: 268_435_460,
  // The five fields of a CONNECT can have 64 KiB each.
  packetBytesBeforeConnect: 6 * 65_536,
  payloadBytes: 268_435_455,
  bytesBeforeConnectTotal: 64 * MiB,
  // A modem sends CONNECT up to a minute after it has opened the socket. Mosquitto waits 90 seconds.
  connectSeconds: 120,
  hookSeconds: 5,
  // The id is stored with each retained message of its client, where no limit counts it.
  clientIdBytes: 4096,
  // They are parsed in one step, also before the log-in.
  userProperties: 10_000,
  userPropertyBytes: 268_435_455,
  subscriptionsPerSession: 10_000_000,
  topicAliases: 32,
  receiveMaximum: 1024,
  inflightMessages: 1024,
  queueMessages: automatic,
  queueBytes: automatic,
  queueBytesTotal: automatic,
  queueDiskPercent: automatic,
  sessionBytes: 4096 * MiB,
  sessionExpirySeconds: 2 ** 32 - 1,
  abandonedSeconds: 7 * 24 * 3600,
  keepAliveSeconds: 65_535,
  // The most that Linux allows: a probe wakes a modem, or gets no answer.
  probeSeconds: 32_767,
  unsentBytes: 512 * MiB,
  stallSeconds: 600,
  retainedMessages: 1_000_000_000,
  retainedBytes: 256 * MiB,
  delayedMessages: 2_000_000,
  delayedBytes: automatic,
  // One Kafka application can have a thousand partitions.
  clientQueues: 10_000,
  clientQueueBytes: automatic,
  unusedSeconds: 30 * 24 * 3600,
  sourceDiskPercent: 90,
  deadLetterBytes: 1024 * MiB,
  deduplicationSeconds: 0,
  deduplicationIds: 1_000_000,
  transactions: 10_000,
  transactionsPerUser: 1000,
  transactionMessages: 1000,
  transactionBytes: 16 * MiB,
  transactionBytesTotal: 1024 * MiB,
  transactionSeconds: 60,
  transactionChecks: 5,
  sharePercent: 90,
  sysSeconds: 10,
}
