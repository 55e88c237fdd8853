import type { Command } from 'commander'
import { type AnswerOf, api } from '../../admin/api/index.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { type Column, jsonLine, numbers, rowsText, showFlags, type ShowFlags } from '../support/output.ts'
import { type Io, note } from '../support/io.ts'
import { bytesText, plural } from '../support/text.ts'

/** `godwit tenants`: shows the figures of each tenant on a node. */
export function tenantsCommand(io: Io): Command {
  const command = adminCommand(
    'tenants',
    'show the clients, sessions, retained messages and traffic of each tenant on a node',
  )
  return showFlags(command).action(async (flags: AdminFlags & ShowFlags) => {
    const answer = await callAdmin(flags, io, api.stats.tenants, {})
    const { forgotten } = answer
    if (forgotten > 0)
      note(io, `not shown: ${plural(forgotten, 'tenant')} without clients, sessions or retained messages`)
    io.stdout.write(flags.json ? jsonLine(answer) : rowsText(answer.tenants, columns, flags, io))
  })
}

const columns: readonly Column<AnswerOf<typeof api.stats.tenants>['tenants'][number]>[] = [
  'tenant',
  numbers('CLIENTS', ({ connections }) => connections),
  numbers('SESSIONS', ({ sessions }) => sessions),
  numbers('SUBSCRIPTIONS', ({ subscriptions }) => subscriptions),
  numbers('RETAINED', ({ retainedMessages }) => retainedMessages),
  numbers('RETAINED BYTES', ({ retainedBytes }) => retainedBytes, bytesText),
  numbers('IN', ({ messagesIn }) => messagesIn),
  numbers('OUT', ({ messagesOut }) => messagesOut),
  numbers('BYTES IN', ({ bytesIn }) => bytesIn, bytesText),
  numbers('BYTES OUT', ({ bytesOut }) => bytesOut, bytesText),
  numbers('REFUSED', ({ refused }) => refused),
]
