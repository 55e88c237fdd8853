import { Command } from 'commander'
import type { Io } from './io.ts'
import { peekCommand } from './queue/peek.ts'
import { purgeCommand } from './queue/purge.ts'
import { exportCommand, importCommand, replayCommand } from './queue/transfer.ts'

/** `godwit queue`: shows and changes the messages that wait for a client. */
export function queueCommand(io: Io): Command {
  return new Command('queue')
    .description('show, export, import, replay and delete the messages that wait for a client')
    .helpCommand(false)
    .addHelpText(
      'after',
      '\nThis is the queue in the session of one client. For named queues ($queue/NAME), see godwit queues.',
    )
    .addCommand(peekCommand(io))
    .addCommand(exportCommand(io))
    .addCommand(importCommand(io))
    .addCommand(replayCommand(io))
    .addCommand(purgeCommand(io))
}
