import type { Client } from '../../clients/connections/client.ts'

/** Where the names of queues and exchanges are looked up. Only error texts use the virtual host. */
export interface Namespace extends Pick<Client, 'topicPrefix'> {
  readonly virtualHost?: string
}

/** Acts through the admin API, so the permissions of clients do not apply. */
export class Operator implements Namespace {
  constructor(
    readonly topicPrefix: Client['topicPrefix'],
    readonly virtualHost: string,
    /** Whose share the created things use. */
    readonly owner: string,
  ) {}
}
