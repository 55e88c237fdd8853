import type { Command } from 'commander'
import { api } from '../../../admin/api/index.ts'
import type { KafkaTransactionItem } from '../../../admin/api/kafka-transactions.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../../support/admin/list.ts'
import { confirm } from '../../support/confirm.ts'
import { type Io, note } from '../../support/io.ts'
import type { Column } from '../../support/output.ts'

interface OwnerFlags {
  readonly user?: string
  readonly tenant?: string
}

const columns: readonly Column<KafkaTransactionItem>[] = [
  'id',
  { head: 'USER', plain: ({ user = '' }) => user },
  { head: 'TENANT', plain: ({ tenant = '' }) => tenant },
  'state',
  'since',
  { head: 'TIMEOUT', plain: ({ timeoutMs }) => `${timeoutMs / 1000}s`, right: true },
  { head: 'WRITES', plain: ({ partitions }) => partitionsText(partitions) },
  { head: 'READS', plain: ({ offsetPartitions }) => partitionsText(offsetPartitions) },
  'node',
]

function partitionsText(addresses: readonly string[]): string {
  return addresses.map((address) => address.replace('$stream/', '')).join(',')
}

const listHelp = `
A transaction that stays in the state committing or aborting is waiting for a node that hosts one of its partitions.

Examples:
  godwit streams transactions
  godwit streams transactions --user billing --json`

const abortHelp = `
Readers skip the transaction's records, and its offsets are discarded. The producer receives an error, as after a timeout.

Examples:
  godwit streams abort invoices-1 --user billing`

/** `godwit streams transactions`. */
export function transactionsCommand(io: Io): Command {
  return listFlags(adminCommand('transactions', 'list open Kafka producer transactions, oldest first'))
    .option('--user <name>', 'only transactions of this user')
    .option('--tenant <name>', 'only transactions of this tenant')
    .addHelpText('after', listHelp)
    .action((flags: ListFlags & OwnerFlags) =>
      showList(api.kafkaTransactions.list, { user: flags.user, tenant: flags.tenant }, columns, flags, io),
    )
}

/** `godwit streams abort`. */
export function abortCommand(io: Io): Command {
  return adminCommand('abort', 'abort the open transaction of a Kafka producer')
    .argument('<id>', 'transactional ID, as shown by `streams transactions`')
    .option('--user <name>', "the producer's user name, if any")
    .option('--tenant <name>', 'tenant of that user')
    .option('-y, --yes', 'do not ask for confirmation')
    .addHelpText('after', abortHelp)
    .action(async (id: string, flags: AdminFlags & OwnerFlags & { readonly yes?: boolean }) => {
      const client = await AdminClient.of(flags, io.env)
      await confirm(io, `Abort the transaction ${id}, and discard its records?`, flags.yes)
      await client.call(api.kafkaTransactions.abort, { id, user: flags.user, tenant: flags.tenant })
      note(io, `transaction ${id} was aborted`)
    })
}
