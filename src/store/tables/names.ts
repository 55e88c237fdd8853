/** All tables of the store, with their numbers on disk. A number is never reused, and a new table needs a new store format. */
export const tableNumbers = {
  /** Definitions of queues and streams. */
  destinations: 1,
  /** Positions of the groups and readers of streams. */
  'stream-offsets': 2,
  /** Summaries of the packed messages of queues and streams. */
  segments: 3,
  /** The definition and the number of partitions of each partitioned queue and stream of the cluster. */
  'partition-layouts': 130,
  /** The exchanges of AMQP, and the bindings between them. */
  exchanges: 156,
  /** The bindings of the queues and streams of this node. */
  'queue-bindings': 157,
  /** Ids of recent messages, for deduplication. */
  'message-ids': 4,
  transactions: 5,
  /** Conditions of subscriptions on user properties. */
  'property-filters': 6,
  /** The incarnation of this node. */
  'cluster-node': 8,
  /** The serial of the last message that was received from each node. */
  'received-serials': 9,
  /** Messages that other nodes may send again. */
  'incoming-streams': 10,
  /** The persistent part of the gossip tables of other nodes, and their versions. */
  'peer-tables': 11,
  'peer-versions': 12,
  /** Messages that a moved session has received. */
  'session-notes': 13,
  /** Sessions that were sent to another node, until it confirms. */
  'session-exports': 14,
  /** Packet ids of the outgoing QoS 2 messages of Aedes. */
  'aedes-packet-ids': 15,
  /** Whether recent transactions were committed or aborted. */
  'transaction-outcomes': 16,
  /** How often messages of queues and consumer groups have failed. */
  'delivery-counts': 20,
  /** How the arrival times of a stream relate to the store's time. */
  'stream-arrivals': 25,
  /** The last batches of the idempotent producers of each stream. */
  'producer-sequences': 131,
  /** The last Kafka transaction of each producer in each stream. */
  'stream-transactions': 161,
  /** The offsets of the records of open and aborted Kafka transactions, and of markers. */
  'transaction-offsets': 162,
  /** Delayed messages that are due at a Unix time, or were moved to the end of their queue. */
  'delayed-schedule': 26,
  /** Recipients that this node did not have for messages that other nodes may send again. */
  'unserved-recipients': 30,
  /** Where the other nodes were last reached. */
  'peer-addresses': 31,
  /** State that a drain has sent to another node, until it confirms; and the last batch from each node. */
  'transfer-batches': 40,
  'transfer-receipts': 41,
  /** Which stream each group and persistent reader of the cluster has read. */
  'known-readers': 35,
  /** Where each group of a partitioned stream has begun. */
  'group-starts': 136,
  /** The offsets of the consumer groups in all streams of a cluster with Kafka listeners. */
  'offset-copies': 160,
  /** Up to where each stream of the cluster may have used offsets, also after it was deleted or lost. */
  'stream-ranges': 110,
  /** Streams that the admin API has defined, and that wait for a majority. */
  'pending-streams': 111,
  /** Whether this node votes on new streams, and which nodes may have created those that are not known here. */
  'stream-voter': 112,
  'stream-creators': 113,
  /** Messages that a new queue or stream has got from nodes that may also have kept them for it. */
  'early-messages': 114,
  /** Queues and streams that this node has deleted, until all nodes know that. */
  'former-hosts': 109,
  /** How far each output has read its buffer or stream. */
  'output-positions': 50,
  /** What outputs and bridges keep besides their position. Each node of a cluster has a copy. */
  'output-states': 115,
  /** The last message that each output to a topic has published. */
  republished: 59,
  /** The clients that are connected, for presence events after a crash. */
  presence: 57,
  /** How far the messages of each bridge from another broker were accepted. */
  'producer-marks': 58,
  /** Recent messages that bridges may bring again on another path. */
  'bridge-ids': 117,
  /** The sequence number of presence events, and the nodes that were reported as lost. */
  'presence-state': 67,
  /** What bridges have subscribed to and copied, and their incoming QoS 2 messages that wait for PUBREL. */
  'bridge-filters': 54,
  'bridge-packet-ids': 55,
  /** Users, rules and bans that are changed at run time. */
  'stored-users': 80,
  'stored-rules': 81,
  bans: 85,
  /** Outputs that are created at run time. */
  'stored-outputs': 145,
  /** Names that were removed from a file of users. */
  'removed-users': 120,
  /** The users of files who have logged in on this node. */
  'file-users': 121,
  /** When each user who has disappeared from the files of this node is deleted. */
  'missing-users': 123,
  /** The devices that have logged in with a password. */
  'known-devices': 150,
  /** The list of devices. */
  devices: 151,
  /** Commands for devices, with their recipients, outcomes and answers. */
  commands: 152,
  /** The desired values of devices, with the staged changes. */
  desired: 175,
  /** How often the devices that have drifted have got their desired values. */
  'desired-attempts': 176,
  /** The API tokens that are created at run time. */
  'api-tokens': 180,
  /** Who is logged in to the dashboard. */
  'dashboard-log-ins': 153,
  /** The last event that was published for each alarm. */
  'alarm-events': 170,
  /** The changes of passwords whose new password has been used, which has ended the old one. */
  'used-passwords': 154,
  /** The names that have logged in with a certificate while they were listed as users. */
  'listed-names': 124,
  /** The listeners for which the configuration has had ACL rules. */
  'restricted-listeners': 125,
  /** When each target was last banned. */
  'past-bans': 122,
  /** How far new subscriptions of persistent sessions have got their retained messages. */
  'retained-feeds': 100,
  /** Wills that are due, and wait for the answer of a hook. */
  'due-wills': 101,
  /** Checksums of the QoS 2 messages whose packet ids the sessions of a cluster hold. */
  'held-packet-ids': 105,
  /** Sessions that have ended while another node still has them. */
  'ended-sessions': 106,
  /** Sparkplug births that outlast a restart, and the positions in the sequences of their edge nodes. */
  'sparkplug-births': 140,
  'sparkplug-seqs': 141,
} as const

/** The tables of `Collections`. Their positions in this list are on the wire. */
export const collectionTables = [
  'stored-users',
  'stored-rules',
  'bans',
  'removed-users',
  'past-bans',
  'stored-outputs',
  'known-devices',
  'used-passwords',
  'listed-names',
  'api-tokens',
] as const

/** Each is a `LargeTable`, and has `textCodec`. */
export const largeTables = [...collectionTables, 'devices', 'commands', 'desired', 'desired-attempts'] as const

/** These can have more rows than one `Map` takes, which is 2^24. Their rows are not in the order of insertion. */
export const bucketedTables: ReadonlySet<TableName> = new Set([...largeTables, 'file-users', 'delayed-schedule'])

/** These `largeTables` have a row for each device of the cluster. They are compressed in memory, which makes a read slower. */
export const packedTables: ReadonlySet<TableName> = new Set(['devices'])

export type TableName = keyof typeof tableNumbers

/** A change of these tables causes no sync, because no client waits for it. Code that needs a row on disk requests the sync. */
export const unsyncedTables: ReadonlySet<TableName> = new Set([
  'devices',
  'desired-attempts',
  'peer-tables',
  'peer-versions',
])

export const tableNames = Object.keys(tableNumbers) as TableName[]
