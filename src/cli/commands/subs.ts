import type { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import type { Recipient, SubscriptionSummary } from '../../admin/api/subscriptions.ts'
import { adminCommand } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { commandGroup } from '../support/flags.ts'
import { type Column, shortened } from '../support/output.ts'
import type { Io } from '../support/io.ts'
import { optionsText } from './sessions.ts'

const matchHelp = `
Each member of a shared subscription is listed on its own line. NEXT marks the member that receives the next message
published on its node. A node with no members forwards the message to another node.`

interface SubsFlags extends ListFlags {
  readonly filter?: string
  readonly client?: string
  readonly group?: string
}

/** `godwit subs`: shows subscriptions. */
export function subsCommand(io: Io): Command {
  return commandGroup('subs', 'list subscriptions, and find those that match a topic, across all cluster nodes')
    .addCommand(listCommand(io))
    .addCommand(matchCommand(io))
}

function listCommand(io: Io): Command {
  const command = adminCommand('ls', 'list subscriptions by client')
    .option('--filter <text>', 'topic filter prefix')
    .option('--client <pattern>', "client ID; * matches any characters: 'sensor-*'")
    .option('--group <name>', 'only this shared subscription group')
    .option('--tenant <name>', 'only clients of this tenant')
  return listFlags(command).action((flags: SubsFlags) => {
    const { filter, client, group, tenant } = flags
    return showList(api.subscriptions.list, { filter, client, group, tenant }, subscriptionColumns, flags, io)
  })
}

function matchCommand(io: Io): Command {
  const command = adminCommand('match', 'show which sessions would receive a message on a topic')
    .argument('<topic>', 'topic name')
    .option('--tenant <name>', 'tenant that the topic belongs to')
  return listFlags(command)
    .addHelpText('after', matchHelp)
    .action((topic: string, flags: SubsFlags) =>
      showList(api.subscriptions.match, { topic, tenant: flags.tenant }, recipientColumns, flags, io),
    )
}

const subscriptionColumns: readonly Column<SubscriptionSummary>[] = [
  shortened('CLIENT', ({ client }) => client),
  'filter',
  { head: 'OPTIONS', plain: optionsText },
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  'node',
]

const recipientColumns: readonly Column<Recipient>[] = [
  shortened('CLIENT', ({ client }) => client),
  'state',
  'qos',
  { head: 'ALLOWED', plain: ({ allowed }) => (allowed ? 'yes' : 'no') },
  { head: 'NEXT', plain: ({ next }) => (next === undefined ? '-' : next ? 'yes' : 'no') },
  'node',
  {
    head: 'FILTERS',
    plain: ({ filters, omitted }) =>
      filters.join(' ') + (omitted ? ` (and ${omitted.filters} more: see "godwit subs ls --client ID")` : ''),
  },
]
