import type { Command } from 'commander'
import type { RetainedSearch } from '../../api/retained.ts'
import { duration, integer } from '../flags.ts'

/** Flags that select retained messages. */
export interface SearchFlags {
  readonly tenant?: string
  readonly olderThan?: number
  readonly newerThan?: number
  readonly largerThan?: number
  readonly smallerThan?: number
}

export function searchFlags(command: Command): Command {
  return command
    .option('--tenant <name>', 'messages of this tenant, with topics as its clients see them')
    .option('--older-than <time>', 'set at least so long ago, such as 12h or 30d', duration())
    .option('--newer-than <time>', 'set at most so long ago', duration())
    .option('--larger-than <bytes>', 'with a larger payload', integer(0, 1e9))
    .option('--smaller-than <bytes>', 'with a smaller payload', integer(0, 1e9))
}

/** The search as the admin API takes it. */
export function searchOf(filter: string, flags: SearchFlags): RetainedSearch {
  const { tenant, olderThan, newerThan, largerThan, smallerThan } = flags
  return {
    filter,
    tenant,
    olderSeconds: olderThan,
    newerSeconds: newerThan,
    bytesAbove: largerThan,
    bytesBelow: smallerThan,
  }
}
