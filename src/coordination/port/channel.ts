import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'

/** Features that exchange data between nodes. The numbers, up to 52, are on the wire and on disk, and are never reused, like 22, 26 and 48. */
export const ChannelKind = {
  queues: 0,
  deduplication: 1,
  transactions: 2,
  tunnels: 3,
  outputs: 4,
  presence: 5,
  moves: 6,
  transfers: 7,
  collections: 8,
  creation: 9,
  keptMessages: 10,
  adminRequests: 11,
  inventory: 12,
  outputStates: 15,
  kafkaBrokers: 17,
  kafkaGroups: 18,
  partitions: 16,
  settings: 20,
  replicas: 23,
  storedOutputs: 25,
  deletions: 27,
  commands: 28,
  sharedCommits: 29,
  absentSubscriptions: 30,
  bufferShares: 31,
  devices: 32,
  wills: 33,
  smallTables: 34,
  sharedBacklogs: 35,
  declaredQueues: 36,
  bindings: 37,
  deviceRows: 38,
  destinationFilters: 39,
  lostSubscribers: 40,
  clocks: 41,
  kafkaTransactions: 42,
  admissions: 47,
  desired: 49,
  desiredCalls: 50,
  displacements: 51,
  // It also has the `rewrite` rules that each node uses.
  releases: 52,
  // The announcements of these two are not stored.
  temporaryQueues: 45,
  temporaryBindings: 46,
} as const
export type ChannelKind = (typeof ChannelKind)[keyof typeof ChannelKind]

/** Another node of the cluster. */
export interface ChannelMember {
  readonly node: string
  readonly isReachable: boolean
  /** False: the node has not opened this channel, or its table is not known here. */
  readonly hasFeature: boolean
}

/** Connects a feature with the same feature on the other nodes of the cluster. */
export interface Channel {
  /** The name of this node. */
  readonly self: string
  /** The other nodes that are reachable and have this feature. */
  nodes(): readonly string[]
  /** All other nodes, reachable or not. */
  members(): readonly ChannelMember[]
  /** The number of `join` addresses at which no node has answered since the start. */
  unansweredSeeds(): number
  /** Whether all nodes of the cluster are reachable. */
  reachesAll(): boolean
  /** False: a node has been down since this one joined, so what it has announced is not known here. */
  knowsAll(): boolean
  /**
   * Calls `then` when the messages that the other nodes have queued for this one are here, and the values that they know are
   * durable there. Never if a link ends before.
   */
  whenForwarded(then: () => void): void
  /** Calls `then` when the reachable nodes know the subscriptions and values of this one, or after some seconds with false. */
  whenKnown(then: (isKnown: boolean) => void): void
  /** The wire version of the link to a node; 0: there is no link. */
  wireVersion(node: string): number
  /** A large frame or a backlog holds up the frames to or from a node, so a missing answer is no failure. */
  isDelayed(node: string): boolean
  /** Sends a frame. Frames arrive in order until `unlinked`. False: there is no link to the node. */
  send(node: string, write: (writer: RecordWriter) => void): boolean
  /**
   * Publishes a value to all nodes. They store it, so they also know it while this node is down.
   * @param key the empty one says that this node has the feature. Without it, the node still gets frames, but is not among `nodes`
   * @param value an integer of 32 bits; 0 removes the key
   */
  announce(key: string, value: number): void
}

export interface ChannelListener {
  /** The reader is valid during the call, and its bytes never change. @throws CorruptRecordError: the link is closed */
  frame?(from: string, reader: RecordReader): void
  /** Frames that it sends arrive before the messages that have waited for the node. */
  beforeLinked?(node: string): void
  linked?(node: string): void
  unlinked?(node: string): void
  /** Another node has announced a value. May be repeated. */
  announced?(node: string, key: string, value: number): void
}

/** If a kind is opened again, the earlier listeners get only the announcements. */
export type OpenChannel = (kind: ChannelKind, listener: ChannelListener) => Channel

/** For a node without a cluster. */
export const noChannel: Channel = {
  self: '',
  nodes: () => [],
  members: () => [],
  unansweredSeeds: () => 0,
  reachesAll: () => true,
  knowsAll: () => true,
  whenForwarded: (then) => then(),
  whenKnown: (then) => then(true),
  wireVersion: () => 0,
  isDelayed: () => false,
  send: () => false,
  announce() {},
}
