import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { Purged } from '../../api/queue.ts'
import { AdminClient } from '../admin/client.ts'
import { confirm } from '../confirm.ts'
import { usageError } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { nameOf, type QueueFlags, searchOf, selectionFlags, sessionCommand } from './session.ts'

const help = `
Messages in flight stay, as the client may have received them. --inflight also deletes those of QoS 1, if the client is
offline. A QoS 2 message that was sent is always completed.

Examples:
  godwit queue purge sensor-1 --topic 'commands/#' --dry-run
  godwit queue purge sensor-1 --older-than 7d
  godwit queue purge sensor-1 --all --yes`

interface PurgeFlags extends QueueFlags {
  readonly all?: true
  readonly inflight?: true
}

/** `godwit queue purge`. */
export function purgeCommand(io: Io): Command {
  return selectionFlags(sessionCommand('purge', 'delete queued messages'))
    .option('--all', 'all messages')
    .option('--inflight', 'also QoS 1 messages that were sent to an offline client')
    .option('--dry-run', 'only count the messages')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', help)
    .action((id: string, flags: PurgeFlags) => purge(id, flags, io))
}

async function purge(id: string, flags: PurgeFlags, io: Io): Promise<void> {
  const isSelected = flags.topic !== undefined || flags.olderThan !== undefined
  if (isSelected === (flags.all === true))
    throw usageError('select messages with --topic or --older-than, or give --all')
  const client = await AdminClient.of(flags, io.env)
  const run = async (dryRun: boolean): Promise<Purged> => {
    const request = { ...nameOf(id, flags), ...searchOf(flags), inflight: flags.inflight, dryRun }
    const total = { purged: 0, inflight: 0 }
    let from: number | undefined
    do {
      const answer = await client.call(api.sessionQueue.purge, { ...request, from })
      total.purged += answer.purged
      total.inflight += answer.inflight
      from = answer.next
    } while (from !== undefined)
    return total
  }
  const found = flags.yes && !flags.dryRun ? undefined : await run(true)
  if (flags.dryRun) return report(found!, 'would be', io)
  if (found && found.purged > 0)
    await confirm(io, `Delete ${plural(found.purged, 'message')} for ${escapeControls(id)}?`)
  const purged = found?.purged === 0 ? found : await run(false)
  report(purged, purged.purged === 1 ? 'was' : 'were', io)
}

function report({ purged, inflight }: Purged, verb: string, io: Io): void {
  note(io, `${plural(purged, 'message')} ${verb} deleted`)
  if (inflight > 0)
    note(io, `${plural(inflight, 'message')} in flight ${verb === 'would be' ? 'would stay' : 'stayed'}`)
}
