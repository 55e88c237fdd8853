import type { Command } from 'commander'
import type { QueueItem } from '../../api/queue.ts'
import { AdminClient } from '../admin/client.ts'
import { type Column, numbers, printRows, shortened, type ShowFlags, showFlags } from '../output.ts'
import { integer } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { ageText, bytesText } from '../text.ts'
import { nameOf, type QueueFlags, queuePage, searchOf, selectionFlags, sessionCommand } from './session.ts'

const help = `
States: "queued" was not sent yet, "sent" waits for PUBACK or PUBREC, "released" waits for PUBCOMP.

Examples:
  godwit queue peek sensor-1
  godwit queue peek sensor-1 --topic 'commands/#' --payload --limit 1000`

interface PeekFlags extends QueueFlags, ShowFlags {
  readonly limit: number
  readonly payload?: true
}

/** `godwit queue peek`. */
export function peekCommand(io: Io): Command {
  const command = selectionFlags(sessionCommand('peek', 'list queued and in-flight messages, the oldest first'))
    .option('--limit <count>', 'most messages', integer(1, 1e9), 100)
    .option('--payload', 'also show the payloads')
  return showFlags(command)
    .addHelpText('after', help)
    .action((id: string, flags: PeekFlags) => peek(id, flags, io))
}

async function peek(id: string, flags: PeekFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { limit, payload = false } = flags
  const items: QueueItem[] = []
  let from: number | undefined
  do {
    const range = { from, payload, limit: Math.min(limit - items.length, 1000) }
    const page = await queuePage(client, nameOf(id, flags), searchOf(flags), range)
    items.push(...page.items)
    from = page.next
  } while (from !== undefined && items.length < limit)
  const shown = payload ? [...columns, payloadColumn] : columns
  printRows(items, shown, flags, io)
  if (from !== undefined && io.stderr.isTTY) note(io, 'more messages follow; --limit shows more')
}

const columns: readonly Column<QueueItem>[] = [
  numbers('POSITION', ({ position }) => position, String),
  'state',
  shortened('TOPIC', ({ topic }) => topic),
  'qos',
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  numbers('AGE', ({ ageSeconds }) => ageSeconds, ageText),
  { head: 'EXPIRES', plain: ({ expiresAt }) => expiresAt ?? '-' },
]

const payloadColumn: Column<QueueItem> = shortened('PAYLOAD', ({ payload }) => payload)
