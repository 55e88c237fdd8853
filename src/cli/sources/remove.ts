import type { SourceKind } from '../../api/source-settings.ts'
import { AdminClient } from '../admin/client.ts'
import { confirm } from '../confirm.ts'
import { type Io, note } from '../io.ts'
import { plural } from '../text.ts'
import { pathOf, type SourceFlags } from './command.ts'

interface RemovalResponse {
  readonly messages: number
}

/** Checks that the queue or stream exists, and asks for confirmation. */
export async function confirmedClient(
  kind: SourceKind,
  name: string,
  question: string,
  flags: SourceFlags,
  io: Io,
): Promise<AdminClient> {
  const client = await AdminClient.of(flags, io.env)
  await client.get(pathOf(kind, name, flags))
  await confirm(io, question, flags.yes)
  return client
}

export async function removeSource(kind: SourceKind, name: string, flags: SourceFlags, io: Io): Promise<void> {
  const client = await confirmedClient(kind, name, `Delete the ${kind} ${name} with all its messages?`, flags, io)
  const { messages } = await client.delete<RemovalResponse>(pathOf(kind, name, flags))
  note(io, `${kind} ${name} was deleted with ${plural(messages, 'message')}`)
}

export function noteRemoved({ messages }: RemovalResponse, io: Io): void {
  note(io, `${plural(messages, 'message was', 'messages were')} deleted`)
}
