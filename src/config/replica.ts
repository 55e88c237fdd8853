import type { ReplicaSettings } from '../replica/replicator.ts'

export interface ReplicaConfig extends ReplicaSettings {
  /** `postgres://user@host:port,host:port/database?sslmode=…` */
  readonly url: string
  readonly password: string | undefined
  /** Has the tables. Brokers and clusters that share a database use different ones. */
  readonly schema: string
  /** The name of the copy: that of the node, or `broker` without a cluster. */
  readonly node: string
}
