import type { Limits } from '../services/limits.ts'
import type { ClusterSettings } from '../cluster/cluster.ts'
import type { StoreConfig } from './store.ts'

// Descriptions of numbers for the configuration reference; their bounds are in `schema.ts`.

export const limitTexts: Record<keyof Limits, string> = {
  packetBytes: 'Largest packet that a client may send. MQTT 5 clients are told this limit.',
  packetBytesBeforeConnect: 'Largest packet that a client may send before its CONNECT has been accepted.',
  bytesBeforeConnectTotal:
    'Most memory that all connections together may take up before CONNECT. Log-ins that wait for their password check may use as much again.',
  connectSeconds:
    'Time for the PROXY header, TLS, WebSocket and CONNECT together, without the wait for a password check.',
  hookSeconds: 'Time for the answer of a hook of a host program. Without an answer in time, the request is denied.',
  clientIdBytes: 'Longest client id that is accepted.',
  userProperties: 'Most user properties in one packet.',
  userPropertyBytes: 'Largest total size of the user properties in one packet.',
  subscriptionsPerSession: 'Most subscriptions of one session. Further ones are refused with reason code 0x97.',
  topicAliases: 'Most topic aliases of one connection, in each direction.',
  receiveMaximum:
    'Receive maximum that MQTT 5 clients are told. Clients that send more QoS 1 and 2 messages at once are served, too, up to the 65535 packet ids that exist; beyond that they are disconnected with reason code 0x93.',
  inflightMessages:
    'Most unacknowledged QoS 1 and 2 messages that the broker sends to one client. A client may ask for fewer.',
  queueMessages: 'Most messages in the queue of one session.',
  queueBytes: 'Largest size of the queue of one session: payloads, topics, properties and 120 bytes for each message.',
  queueBytesTotal:
    'Largest size of the queues of all clients together, in memory and on disk. The default is a quarter of `memory.limitBytes` where that is known.',
  sessionBytes:
    'Most memory for all sessions with their subscriptions and wills, and for the stored offsets in streams. It is estimated. The default is half of `memory.limitBytes` where that is known.',
  sessionExpirySeconds:
    'Longest time that a session is kept without a connection. MQTT 5 clients may ask for less; persistent sessions of MQTT 3.x clients are kept for exactly this time.',
  keepAliveSeconds: 'Longest keep alive of MQTT 5 clients. A client that asks for none gets this one.',
  unsentBytes:
    'Most data that waits for the socket of one client. Above it, QoS 0 messages are dropped and others stay in the queue.',
  stallSeconds: 'Time after which a client is disconnected if its socket takes no data.',
  retainedMessages: 'Most retained messages in the broker, without its own `$SYS` topics.',
  retainedBytes:
    'Largest size of all retained messages together. The default is a quarter of `memory.limitBytes` where that is less.',
  delayedMessages: 'Most messages that wait for their time after a publish to `$delayed/SECONDS/TOPIC`.',
  delayedBytes:
    'Largest size of all delayed messages together, with the memory that the broker needs for each. The default is an eighth of `memory.limitBytes` where that is known.',
  clientQueues: 'Most queues and streams on a node that clients create by subscribing. 0 forbids that.',
  clientQueueBytes: '`maxBytes` of a queue or stream that a client creates by subscribing.',
  unusedSeconds:
    'Time after which a queue, stream or consumer group that a client has created is deleted if nobody reads it. 0: never.',
  sourceDiskPercent: 'How much all queues and streams together may take of the disk space that other data leaves.',
  deadLetterBytes:
    'Largest size of all dead letters together. Then the oldest are removed. The default is a quarter of `memory.limitBytes` where that is known.',
  deduplicationSeconds:
    'How long the `producer-id` and `message-id` of a message are remembered. 0 turns deduplication off.',
  deduplicationIds:
    'Most message ids that a node remembers. With more, the oldest of users with many ids are forgotten early.',
  transactions: 'Most open transactions on a node. 0 forbids transactions.',
  transactionsPerUser:
    'Most open transactions of one user on a node. Clients without a verified user name count as one user.',
  transactionMessages: 'Most messages in one transaction.',
  transactionBytes: 'Most bytes of topics, properties and payloads in one transaction.',
  transactionBytesTotal:
    'Largest size of the messages of all open transactions on a node. The default is an eighth of `memory.limitBytes` where that is known.',
  transactionSeconds:
    'Time after which the producer of an open transaction is asked for a decision, and between such checks.',
  transactionChecks: 'Unanswered checks after which a transaction is aborted.',
  sharePercent:
    'How much one tenant or user may take of what the others leave of a total limit. 100 lets one of them take all.',
  sysSeconds: 'Interval at which the `$SYS` topics are published. 0 turns them off.',
}

export const storeTexts: Record<keyof StoreConfig, string> = {
  segmentBytes:
    'Size of one log file. Default: a sixteenth of the volume, from 1 MiB to 64 MiB; 8 MiB in a cluster with a replica.',
  checkpointBytes:
    'Log that is written between two updates of the index. A start reads at most this much of the log again. In a cluster with a replica, the default is 8 MiB.',
  cacheBytes: 'Memory for queued messages that were read from disk.',
  reserveBytes:
    'Free disk space below which the store counts as full. Default: an eighth of the volume, from 1 MiB to 32 MiB.',
  collectBytesPerSecond:
    'Rate at which the store copies messages that are still needed out of old log files, to free their space.',
}

export const clusterTexts: Record<Exclude<keyof ClusterSettings, 'absentOwner'>, string> = {
  handoffMessages: 'Most messages that wait for one node that cannot be reached. Further ones are refused.',
  handoffBytes: 'Largest size of the messages that wait for one node that cannot be reached.',
  handoffAfterMs: 'Time without a link to a node after which messages for it are written to the local disk.',
  barrierMs: 'Longest time that SUBACK waits until the other nodes know the subscription.',
  tombstoneSeconds:
    'Time for which the removal of a retained message is remembered, so that a node that was away does not bring it back.',
}
