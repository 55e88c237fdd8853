import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { QueuePage, QueueSearch } from '../../api/queue.ts'
import type { SessionName } from '../../api/sessions.ts'
import { type AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { duration, topicFilter } from '../flags.ts'

/** Flags that name a session and select messages of its queue. */
export interface QueueFlags extends AdminFlags {
  readonly user?: string
  readonly topic?: string
  readonly olderThan?: number
}

export function sessionCommand(name: string, description: string): Command {
  return adminCommand(name, description)
    .argument('<client>', 'client id')
    .option('--tenant <name>', 'tenant of the client')
    .option('--user <name>', 'user name, if each user has client ids of its own')
}

export function selectionFlags(command: Command): Command {
  return command
    .option('-t, --topic <filter>', 'only messages that match this topic filter', topicFilter)
    .option('--older-than <time>', 'only messages that were stored at least so long ago, such as 12h', duration())
}

export function nameOf(id: string, { tenant, user }: QueueFlags): SessionName {
  return { id, tenant, user }
}

export function searchOf({ topic, olderThan }: QueueFlags): Omit<QueueSearch, 'from'> {
  return { filter: topic, olderSeconds: olderThan }
}

/** A page of a queue. @param from `next` of the page before */
export function queuePage(
  client: AdminClient,
  name: SessionName,
  search: Omit<QueueSearch, 'from'>,
  { from, limit, payload }: { readonly from?: number | undefined; readonly limit: number; readonly payload: boolean },
): Promise<QueuePage> {
  return client.call(api.sessionQueue.show, { ...name, ...search, from, limit, payload })
}
