import { type Command, Option } from 'commander'
import type { SessionFilter } from '../../api/sessions.ts'
import { duration, integer } from '../flags.ts'

/** Flags that select sessions. */
export interface FilterFlags {
  readonly client?: string
  readonly user?: string
  readonly address?: string
  readonly tenant?: string
  readonly state?: 'online' | 'offline'
  readonly offlineFor?: number
  readonly subscriptionsAbove?: number
  readonly queuedAbove?: number
}

export function filterFlags(command: Command): Command {
  return command
    .option('--client <pattern>', "client id; * stands for any characters: 'sensor-*'")
    .option('--user <pattern>', 'user name; * stands for any characters')
    .option('--address <network>', 'address or network of connected clients, such as 10.0.0.0/8')
    .option('--tenant <name>', 'tenant of the clients')
    .addOption(new Option('--state <state>', 'only connected or only other clients').choices(['online', 'offline']))
    .option('--offline-for <time>', 'offline for at least this time, such as 12h or 30d', duration())
    .option('--subscriptions-above <count>', 'with more subscriptions than this', integer(0, 1e9))
    .option('--queued-above <count>', 'with more queued messages than this', integer(0, 1e9))
}

/** The filter as the admin API takes it. */
export function filterOf(flags: FilterFlags): Omit<SessionFilter, 'id'> {
  const { client, user, address, tenant, state, offlineFor, subscriptionsAbove, queuedAbove } = flags
  return { client, user, address, tenant, state, offlineSeconds: offlineFor, subscriptionsAbove, queuedAbove }
}
