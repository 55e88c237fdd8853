import type { Command } from 'commander'
import type { DestinationKind } from '../../../admin/api/destination-settings.ts'
import { isDestinationName, destinationNameRule } from '../../../destinations/address.ts'
import { encodeName } from '../../../base/message/amqp/names.ts'
import { adminCommand, AdminClient, type AdminFlags } from '../admin/client.ts'
import { flagParser, integer } from '../flags.ts'
import { api } from '../../../admin/api/index.ts'
import { type Removed } from '../../../admin/api/destinations.ts'
import { confirm } from '../confirm.ts'
import { type Io, note, usageError } from '../io.ts'
import { plural } from '../text.ts'

/** A command for one queue or stream. @param examples arguments */
export function destinationCommand(
  kind: DestinationKind,
  verb: string,
  description: string,
  ...examples: string[]
): Command {
  const nameOf = (text: string): string => {
    const given = text.startsWith(`$${kind}/`) ? text.slice(kind.length + 2) : text
    // AMQP clients can use any name.
    const name = verb === 'add' || isDestinationName(given) ? given : encodeName(given)
    if (!isDestinationName(name)) throw new Error(`A name must have ${destinationNameRule}`)
    return name
  }
  return adminCommand(verb, description)
    .argument('<name>', `${kind} name`, flagParser(nameOf))
    .addHelpText('after', `\nExamples:${examples.map((line) => `\n  godwit ${kind}s ${verb} ${line}`).join('')}`)
}

export const exampleNames = { queue: 'jobs', stream: 'history' }

export interface PartitionFlags extends AdminFlags {
  readonly partition?: number
}

export function partitionFlag(command: Command): Command {
  return command.option('--partition <number>', 'only this partition, numbered from 0', integer(0, 99_999))
}

/** The fields of a request that select a part of a queue or stream. */
export function partOf({ node, partition }: PartitionFlags) {
  return { node, partition }
}

export function partFlag(command: Command): Command {
  return command.option('--node <name>', 'only the part on this node, after a move')
}

export function removalFlags(command: Command): Command {
  return partFlag(command).option('--yes', 'do not ask for confirmation')
}

/** Checks that the queue or stream exists, and asks for confirmation. */
export async function confirmedClient(
  kind: DestinationKind,
  name: string,
  question: string,
  flags: PartitionFlags,
  io: Io,
): Promise<AdminClient> {
  const client = await AdminClient.of(flags, io.env)
  await client.call(api[`${kind}s`].show, { name, ...partOf(flags) })
  await confirm(io, flags.partition === undefined ? question : `Partition ${flags.partition}: ${question}`, flags.yes)
  return client
}

export async function removeDestination(
  kind: DestinationKind,
  name: string,
  flags: PartitionFlags,
  io: Io,
): Promise<void> {
  if (flags.partition !== undefined) throw usageError('--partition needs --group: a partition cannot be deleted')
  const client = await confirmedClient(kind, name, `Delete the ${kind} ${name} and all its messages?`, flags, io)
  const { messages } = await client.call(api[`${kind}s`].delete, { name, node: flags.node })
  note(io, `${kind} ${name} was deleted with ${plural(messages, 'message')}`)
}

export function noteRemoved({ messages }: Removed, io: Io): void {
  note(io, `${plural(messages, 'message was', 'messages were')} deleted`)
}
