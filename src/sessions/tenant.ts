import { Traffic } from '../mqtt/traffic.ts'
import { TenantTopicPrefix } from '../mqtt/tenant-topic-prefix.ts'

/** Limits of a tenant on this node; Infinity: no limit. */
export interface TenantLimits {
  readonly connections: number
  readonly sessions: number
  /** For all sessions of the tenant together. */
  readonly subscriptions: number
  /** Queues and streams that its clients create. Undefined: no limit. */
  readonly queues?: number | undefined
  readonly retained: { readonly messages: number; readonly bytes: number }
}

/**
 * A tenant on this node: its topic prefix, its limits and its counters. `RetainedStore` counts its retained messages.
 */
export class Tenant {
  readonly topicPrefix: TenantTopicPrefix
  connections = 0
  sessions = 0
  subscriptions = 0
  /** Refused connections, subscriptions and publishes, and messages that were not retained. */
  refused = 0
  /** Traffic of its clients since the node has known the tenant. */
  readonly traffic = new Traffic()

  constructor(
    readonly name: string,
    /** Replaced by a reload. */
    public limits: TenantLimits,
  ) {
    this.topicPrefix = new TenantTopicPrefix(name)
  }
}
