import type { Topic, TopicFilter } from '../base/message/topic.ts'

/**
 * What a client may do. `ClientPermissions` implements it. Sessions that may do everything have none. Results hold
 * until the next reload of the rules (`SessionContext.rulesVersion`).
 */
export interface Rights {
  /** Whether all of these actions (bits of `Act`) are allowed. */
  may(actions: number, topic: Topic): boolean
  mayFilter(filter: TopicFilter, shared: boolean): boolean
  /** As `mayFilter`, for the address of a queue or stream, or the filter that creates one. */
  mayConsume(filter: string, group: string | undefined): boolean
  /** Whether a rule explicitly denies one of these actions on a topic, or on all topics of a filter. */
  denies(actions: number, topic: string): boolean
  publishes(topic: Topic): boolean
  /** True when the client may publish to every topic that the filter matches. @param filter without the tenant */
  publishesAll(filter: string): boolean
  receives(topic: Topic): boolean
  /** Whether a rule explicitly denies receiving the topic. */
  deniesReceiving(topic: Topic): boolean
  /** True when every topic that the filter matches is allowed. When false, each message must be checked. */
  receivesAll(filter: TopicFilter): boolean
  /** False when no rule allows any topic that the filter matches. Rules that deny do not count. */
  receivesAny(filter: TopicFilter): boolean
  /** The rights of the same client on a connection from `remote` (`ADDRESS:PORT`). Absent: they are the same. */
  from?(remote: string): Rights
}

/** The permissions that are checked. */
export interface Permitted {
  /** Undefined: everything. */
  readonly rights: Rights | undefined
  readonly hasTenant: boolean
}
