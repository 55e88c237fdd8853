import type { Peer } from '../../peers/connections/peer.ts'

/** Where the names of queues and exchanges are looked up. Only error texts use the virtual host. */
export interface Namespace extends Pick<Peer, 'topicPrefix'> {
  readonly virtualHost?: string
}

/** Acts through the admin API, so the permissions of clients do not apply. */
export class Operator implements Namespace {
  constructor(
    readonly topicPrefix: Peer['topicPrefix'],
    readonly virtualHost: string,
    /** Whose share the created things use. */
    readonly owner: string,
  ) {}
}
