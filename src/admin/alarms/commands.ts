import type { Command } from '../../fleet/commands/command.ts'
import { failureLimitOf } from '../../fleet/commands/drafts.ts'
import type { Stall } from '../../fleet/commands/silences.ts'
import { type AlarmCause, counted, maxPerKind } from './alarm.ts'

export function commandAlarms(stopped: readonly Command[]): AlarmCause[] {
  return stopped.slice(0, maxPerKind + 2).map((command) => ({
    alarm: 'command-stopped',
    names: { command: command.id },
    text:
      `a command for ${counted(command.size, 'device')} has stopped after ${counted(failureLimitOf(command)!, 'failure')}: ` +
      `see godwit commands show ${command.id} --status failed`,
    remedy:
      'correct the cause, and continue with godwit commands send --remaining-in ID; godwit commands cancel ID only ends the alarm',
  }))
}

export function stallAlarms(stalls: readonly Stall[]): AlarmCause[] {
  return stalls.slice(0, maxPerKind + 2).map(({ command, lacksMajority }) => ({
    alarm: 'command-stalled',
    names: { command: command.id },
    text:
      `a command for ${counted(command.size, 'device')} stands still, because ` +
      (lacksMajority
        ? 'this node does not reach a majority of the cluster'
        : `too many of the devices that have it have not succeeded: see godwit commands show ${command.id}`),
    remedy: lacksMajority
      ? 'it continues when the other nodes are reachable again, or are evicted'
      : 'it continues when they succeed; to continue without them, run godwit commands cancel ID, and then godwit commands send --remaining-in ID',
  }))
}
