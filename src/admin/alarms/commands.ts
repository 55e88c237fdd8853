import type { Command } from '../../fleet/commands/command.ts'
import { failureLimitOf } from '../../fleet/commands/drafts.ts'
import { type AlarmCause, counted, maxPerKind } from './alarm.ts'

export function commandAlarms(stopped: readonly Command[]): AlarmCause[] {
  return stopped.slice(0, maxPerKind + 2).map((command) => ({
    alarm: 'command-stopped',
    names: { command: command.id },
    text:
      `a command for ${counted(command.size, 'device')} has stopped after ${counted(failureLimitOf(command)!, 'failure')}: ` +
      `see godwit commands show ${command.id} --result failed --without-remaining`,
    remedy:
      'correct the cause, and continue with godwit commands send --remaining-in ID; godwit commands cancel ID only ends the alarm',
  }))
}
