import { api } from '../../../api/index.ts'
import type { DestinationKind } from '../../../api/destination-settings.ts'
import type { Removed } from '../../../api/destinations.ts'
import { AdminClient, type AdminFlags } from '../admin/client.ts'
import { confirm } from '../confirm.ts'
import { type Io, note } from '../io.ts'
import { plural } from '../text.ts'

/** Checks that the queue or stream exists, and asks for confirmation. */
export async function confirmedClient(
  kind: DestinationKind,
  name: string,
  question: string,
  flags: AdminFlags,
  io: Io,
): Promise<AdminClient> {
  const client = await AdminClient.of(flags, io.env)
  await client.call(api[`${kind}s`].show, { name, node: flags.node })
  await confirm(io, question, flags.yes)
  return client
}

export async function removeDestination(kind: DestinationKind, name: string, flags: AdminFlags, io: Io): Promise<void> {
  const client = await confirmedClient(kind, name, `Delete the ${kind} ${name} with all its messages?`, flags, io)
  const { messages } = await client.call(api[`${kind}s`].delete, { name, node: flags.node })
  note(io, `${kind} ${name} was deleted with ${plural(messages, 'message')}`)
}

export function noteRemoved({ messages }: Removed, io: Io): void {
  note(io, `${plural(messages, 'message was', 'messages were')} deleted`)
}
