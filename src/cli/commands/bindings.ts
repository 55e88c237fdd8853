import type { Command } from 'commander'
import type { BindingDefinition, BindingItem } from '../../admin/api/exchanges.ts'
import { api } from '../../admin/api/index.ts'
import { adminCommand, type AdminFlags, callAdmin } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { amqpField, type AmqpFields, fieldHelp, fieldsText } from '../support/amqp-fields.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, onlyOnce } from '../support/flags.ts'
import { type Io, note } from '../support/io.ts'
import type { Column } from '../support/output.ts'

interface BindingFlags extends AdminFlags {
  readonly routingKey?: string
  readonly toExchange?: true
  readonly argument?: AmqpFields
}

type SearchFlags = ListFlags & Partial<Pick<BindingDefinition, 'tenant' | 'exchange' | 'destination'>>

const columns: readonly Column<BindingItem>[] = [
  'exchange',
  'tenant',
  { head: 'ROUTING KEY', plain: ({ routingKey }) => routingKey },
  { head: 'TO', plain: ({ destinationType }) => destinationType },
  'destination',
  { head: 'ARGUMENTS', plain: (item) => fieldsText(item.arguments) },
]

/** `godwit bindings`. */
export function bindingsCommand(io: Io): Command {
  return commandGroup('bindings', 'list, create and remove exchange bindings')
    .addCommand(
      listFlags(adminCommand('ls', 'list bindings'))
        .option('--tenant <name>', 'only bindings of this tenant')
        .option('--exchange <name>', 'only bindings from this exchange')
        .option('--destination <name>', 'only bindings to this queue, stream or exchange')
        .action((flags: SearchFlags) => {
          const { tenant, exchange, destination } = flags
          return showList(api.bindings.list, { tenant, exchange, destination }, columns, flags, io)
        }),
    )
    .addCommand(
      bindingCommand('add', 'bind a queue, a stream or an exchange to an exchange').action(
        async (exchange: string, destination: string, flags: BindingFlags) => {
          const binding = bindingOf(exchange, destination, flags)
          const { created } = await callAdmin(flags, io, api.bindings.add, binding)
          note(io, `${bindingText(binding)} ${created ? 'was created' : 'exists already'}`)
        },
      ),
    )
    .addCommand(
      bindingCommand('rm', 'remove the binding with this routing key and these arguments')
        .option('--yes', 'do not ask for confirmation')
        .action(async (exchange: string, destination: string, flags: BindingFlags) => {
          const binding = bindingOf(exchange, destination, flags)
          await confirm(io, `Remove ${bindingText(binding)}?`, flags.yes)
          await callAdmin(flags, io, api.bindings.delete, binding)
          note(io, `${bindingText(binding)} was removed`)
        }),
    )
}

function bindingCommand(name: string, description: string): Command {
  return adminCommand(name, description)
    .argument('<exchange>', 'source exchange')
    .argument('<destination>', 'destination queue or stream, by its AMQP name')
    .option('--routing-key <key>', 'routing key, pattern or weight (default: empty)', onlyOnce)
    .option('--to-exchange', 'the destination is an exchange')
    .option('--argument <name=text>', `such as x-match=any; ${fieldHelp}`, amqpField)
    .option('--tenant <name>', 'tenant of the exchange and destination (default: none, which is the virtual host /)')
}

function bindingOf(exchange: string, destination: string, flags: BindingFlags): BindingDefinition {
  const { tenant, routingKey = '', argument = {} } = flags
  const destinationType = flags.toExchange ? 'exchange' : 'queue'
  return { tenant, exchange, destination, destinationType, routingKey, arguments: argument }
}

function bindingText({ exchange, destination, routingKey }: BindingDefinition): string {
  return `the binding from ${exchange} to ${destination} with the key "${routingKey}"`
}
