import type { Command } from 'commander'
import type { SearchReport } from '../../../admin/api/pages.ts'
import type { MessageFilters } from '../../../admin/api/search.ts'
import { plural } from '../text.ts'

/** The filters that queues, streams and dead letters have in common. */
export function searchFlags(command: Command): Command {
  return command
    .option('--publisher <client>', 'only messages published by this client ID')
    .option('--user <name>', 'only messages published by this user')
    .option('--key <key>', 'only messages with this key')
    .option('--message-id <id>', 'only messages with this user property or AMQP property message-id')
    .option('--where <expression>', "only messages that match this expression, such as 'payload.order == 17'")
}

export function searchFiltersOf({ publisher, user, key, messageId, where }: MessageFilters): MessageFilters {
  return { publisher, user, key, messageId, where }
}

/** Says which messages may be missing from a result. Several pages can count one message, so the counts are not added. */
export function untestedNotes(reports: readonly SearchReport[]): string[] {
  const unknown = reports.reduce((most, { unknownPublisher }) => Math.max(most, unknownPublisher), 0)
  const unreadable = reports.reduce((most, report) => Math.max(most, report.unreadable), 0)
  const problem = reports.find((report) => report.problem !== undefined)?.problem ?? ''
  const notes: string[] = []
  if (unknown > 0)
    notes.push(
      `the publisher of at least ${plural(unknown, 'message')} is not known: search by --topic to include them`,
    )
  if (unreadable > 0) notes.push(`at least ${plural(unreadable, 'message')} could not be evaluated: ${problem}`)
  return notes
}
