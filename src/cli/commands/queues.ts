import type { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import type { AdminFlags } from '../support/admin/client.ts'
import { commandGroup } from '../support/flags.ts'
import type { Io } from '../support/io.ts'
import { addCommand } from '../support/destinations/add.ts'
import {
  removalFlags,
  partOf,
  partitionFlag,
  type PartitionFlags,
  destinationCommand,
  confirmedClient,
  noteRemoved,
  removeDestination,
} from '../support/destinations/command.ts'
import { listCommand, peekCommand, showCommand } from '../support/destinations/show.ts'

const help = `
Consumers share the messages in a named queue by subscribing to $queue/NAME.
For the messages queued in one client's session, see godwit sessions queue.`

/** `godwit queues`. */
export function queuesCommand(io: Io): Command {
  return commandGroup('queues', 'create, show and delete named queues, which distribute messages among consumers')
    .addHelpText('after', help)
    .addCommand(listCommand('queue', io))
    .addCommand(showCommand('queue', io))
    .addCommand(addCommand('queue', io))
    .addCommand(removeCommand(io))
    .addCommand(peekCommand('queue', io))
    .addCommand(purgeCommand(io))
}

function removeCommand(io: Io): Command {
  const command = destinationCommand('queue', 'rm', 'delete a queue and its messages', 'jobs --yes')
  return removalFlags(command).action((name: string, flags: AdminFlags) => removeDestination('queue', name, flags, io))
}

function purgeCommand(io: Io): Command {
  const command = destinationCommand('queue', 'purge', 'delete all messages, including those in flight', 'jobs --yes')
  return removalFlags(partitionFlag(command)).action(async (name: string, flags: PartitionFlags) => {
    const client = await confirmedClient('queue', name, `Delete all messages in queue ${name}?`, flags, io)
    noteRemoved(await client.call(api.queues.purge, { name, ...partOf(flags) }), io)
  })
}
