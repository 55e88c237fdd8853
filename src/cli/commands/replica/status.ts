import type { Command } from 'commander'
import { type AnswerOf, api } from '../../../admin/api/index.ts'
import type { ReplicaReport } from '../../../admin/api/replica.ts'
import { adminCommand, type AdminFlags, callAdmin } from '../../support/admin/client.ts'
import { numbers, printJson, rowsText, showFlags, type Column, type ShowFlags } from '../../support/output.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { bytesText } from '../../support/text.ts'

type ReplicaResponse = AnswerOf<typeof api.replica.status>

interface ReplicaRow extends Partial<Omit<ReplicaReport, 'state'>> {
  readonly copy: string
  readonly state: string
  readonly standInOn?: string | undefined
}

const help = `
States:
  replicating   acknowledgements wait for the database
  copying       existing data is being copied to the database; acknowledgements come from the local disk
  unreachable   the database is not responding to the node
  fenced        another process has taken over the replica
  offline       the database holds a replica, but its node is not responding
  none          the node has no replica`

/** `godwit replica status`. */
export function statusCommand(io: Io): Command {
  return showFlags(adminCommand('status', "show each node's replica state and lag"))
    .addHelpText('after', help)
    .action(async (flags: AdminFlags & ShowFlags) => {
      const answer = await callAdmin(flags, io, api.replica.status, {})
      if (flags.json) return printJson(io, answer)
      for (const node of answer.unreachable ?? []) note(io, `node ${node} is not responding`)
      if (!answer.nodes.some(({ replica }) => replica))
        throw new CliError(
          Exit.notFound,
          'no replica is configured: set replica in the configuration and restart the broker',
        )
      const rows = rowsOf(answer)
      io.stdout.write(rowsText(rows, columns, flags, io))
      for (const { copy, lastFault } of rows) if (lastFault) note(io, `last error on ${copy}: ${lastFault}`)
      for (const { message, advice } of warningsOf(answer)) warn(io, `${message}; ${advice}`)
    })
}

/** All nodes use the same database. */
export function warningsOf({ nodes }: ReplicaResponse): NonNullable<ReplicaReport['warnings']> {
  return nodes.find(({ replica }) => replica?.warnings)?.replica?.warnings ?? []
}

function rowsOf({ nodes }: ReplicaResponse): readonly ReplicaRow[] {
  const rows = new Map<string, ReplicaRow>()
  const hosts = new Map(
    nodes.flatMap(({ node, replica }) => replica?.standIns.map((failed) => [failed, node] as const) ?? []),
  )
  for (const { node, epoch } of nodes.flatMap(({ replica }) => replica?.copies ?? []))
    rows.set(node, { copy: node, state: 'offline', epoch })
  for (const { node, replica = { copy: node, state: 'none' } } of nodes)
    rows.set(replica.copy, { ...replica, standInOn: hosts.get(node) })
  return [...rows.keys()].sort().map((name) => rows.get(name)!)
}

const columns: readonly Column<ReplicaRow>[] = [
  { head: 'NODE', plain: ({ copy }) => copy },
  'state',
  numbers('EPOCH', ({ epoch }) => epoch),
  numbers('BEHIND', ({ missingBytes }) => missingBytes, bytesText),
  numbers('COPIED', ({ copiedBytes }) => copiedBytes, bytesText),
  numbers('ERRORS', ({ faults }) => faults),
  { head: 'STAND-IN ON', plain: ({ standInOn }) => standInOn ?? '-' },
]
