import type { Command } from 'commander'
import type { ExchangeItem } from '../../admin/api/exchanges.ts'
import { api } from '../../admin/api/index.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { warnOfUnknownTenant } from '../support/admin/unknown-tenant.ts'
import { amqpField, type AmqpFields, fieldHelp, fieldsText } from '../support/amqp-fields.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup } from '../support/flags.ts'
import { type Io, note } from '../support/io.ts'
import { type Column, numbers } from '../support/output.ts'
import { plural } from '../support/text.ts'

interface AddFlags extends AdminFlags {
  readonly type: string
  readonly durable: boolean
  readonly autoDelete?: true
  readonly internal?: true
  readonly argument?: AmqpFields
}

const columns: readonly Column<ExchangeItem>[] = [
  ...(['name', 'tenant', 'type', 'durable', 'internal'] as const),
  { head: 'AUTO-DELETE', plain: ({ autoDelete }) => autoDelete },
  numbers('BINDINGS', ({ bindings }) => bindings),
  { head: 'ARGUMENTS', plain: (item) => fieldsText(item.arguments) },
]

/** `godwit exchanges`. */
export function exchangesCommand(io: Io): Command {
  return commandGroup('exchanges', 'list, create and delete AMQP exchanges')
    .addCommand(
      listFlags(adminCommand('ls', 'list exchanges'))
        .option('--tenant <name>', 'only exchanges of this tenant')
        .action((flags: ListFlags) => showList(api.exchanges.list, { tenant: flags.tenant }, columns, flags, io)),
    )
    .addCommand(
      exchangeCommand('add', 'create an exchange')
        .option('--type <type>', 'direct, fanout, topic, headers, x-consistent-hash or x-delayed-message', 'direct')
        .option('--no-durable', 'for applications that declare the exchange as non-durable')
        .option('--auto-delete', 'delete the exchange when its last binding is removed')
        .option('--internal', 'accept messages only from other exchanges')
        .option('--argument <name=text>', `such as alternate-exchange=unrouted; ${fieldHelp}`, amqpField)
        .action((name: string, flags: AddFlags) => addExchange(name, flags, io)),
    )
    .addCommand(
      exchangeCommand('rm', 'delete an exchange and its bindings')
        .option('--yes', 'do not ask for confirmation')
        .action((name: string, flags: AdminFlags) => deleteExchange(name, flags, io)),
    )
}

function exchangeCommand(name: string, description: string): Command {
  return adminCommand(name, description)
    .argument('<name>', 'exchange name')
    .option('--tenant <name>', 'tenant of the exchange (default: none, which is the virtual host /)')
}

async function addExchange(name: string, flags: AddFlags, io: Io): Promise<void> {
  const { tenant, type, durable, autoDelete, internal } = flags
  const client = await AdminClient.of(flags, io.env)
  const exchange = { tenant, name, type, durable, autoDelete, internal, arguments: flags.argument }
  const { created } = await client.call(api.exchanges.add, exchange)
  await warnOfUnknownTenant(client, tenant, io)
  note(io, `exchange ${name} ${created ? 'was created' : 'already exists'}`)
}

async function deleteExchange(name: string, flags: AdminFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const exchange = { tenant: flags.tenant, name }
  const found = await client.call(api.exchanges.delete, { ...exchange, dryRun: true })
  await confirm(io, `Delete exchange ${name} with ${plural(found.bindings, 'binding')}?`, flags.yes)
  const { bindings } = await client.call(api.exchanges.delete, exchange)
  note(io, `exchange ${name} was deleted with ${plural(bindings, 'binding')}`)
}
