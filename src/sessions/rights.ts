import type { Topic, TopicFilter } from '../message/topic.ts'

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
  receives(topic: Topic): boolean
  /** True when every topic that the filter matches is allowed. When false, each message must be checked. */
  receivesAll(filter: TopicFilter): boolean
}

/** The permissions that are checked. */
export interface Permitted {
  /** Undefined: everything. */
  readonly rights: Rights | undefined
  readonly hasTenant: boolean
}

/** What both allow. Undefined: everything. */
export function commonRights(a: Rights | undefined, b: Rights | undefined): Rights | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return {
    may: (actions, topic) => a.may(actions, topic) && b.may(actions, topic),
    mayFilter: (filter, shared) => a.mayFilter(filter, shared) && b.mayFilter(filter, shared),
    mayConsume: (filter, group) => a.mayConsume(filter, group) && b.mayConsume(filter, group),
    denies: (actions, topic) => a.denies(actions, topic) || b.denies(actions, topic),
    publishes: (topic) => a.publishes(topic) && b.publishes(topic),
    receives: (topic) => a.receives(topic) && b.receives(topic),
    receivesAll: (filter) => a.receivesAll(filter) && b.receivesAll(filter),
  }
}
