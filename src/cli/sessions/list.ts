import { type Command, Option } from 'commander'
import { api } from '../../api/index.ts'
import { type SessionOrder, sessionOrders, type SessionSummary } from '../../api/sessions.ts'
import { adminCommand } from '../admin/client.ts'
import { type ListFlags, listFlags, showList } from '../admin/list.ts'
import { type Column, numbers, shortened } from '../output.ts'
import type { Io } from '../io.ts'
import { bytesText } from '../text.ts'
import { type FilterFlags, filterFlags, filterOf } from './filters.ts'

const help = `
Examples:
  godwit sessions ls --client 'sensor-*' --state offline
  godwit sessions ls --sort queued --descending --limit 10
  godwit sessions ls --address 10.1.0.0/16 --json`

interface SessionListFlags extends ListFlags, FilterFlags {
  readonly sort: SessionOrder
  readonly descending?: true
}

/** `godwit sessions ls`. */
export function listCommand(io: Io): Command {
  const command = adminCommand('ls', 'list sessions: of connected clients, and those kept for others')
  return listFlags(filterFlags(command))
    .addOption(new Option('--sort <field>', 'order of the list').choices(sessionOrders).default('client'))
    .option('--descending', 'highest values first')
    .addHelpText('after', help)
    .action((flags: SessionListFlags) => {
      const { sort, descending } = flags
      return showList(api.sessions.list, { ...filterOf(flags), sort, descending }, columns, flags, io)
    })
}

const columns: readonly Column<SessionSummary>[] = [
  shortened('CLIENT', ({ client }) => client),
  'state',
  'since',
  shortened('USER', ({ user }) => user),
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  { head: 'ADDRESS', plain: ({ address }) => address ?? '-' },
  'node',
  numbers('SUBSCRIPTIONS', ({ subscriptions }) => subscriptions),
  numbers('QUEUED', ({ queued }) => queued),
  numbers('IN FLIGHT', ({ inflight }) => inflight),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
]
