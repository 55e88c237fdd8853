import type { Command } from '../../fleet/commands/command.ts'
import { failureLimitOf } from '../../fleet/commands/drafts.ts'
import type { Stall } from '../../fleet/commands/silences.ts'
import { type AlarmCause, counted, maxPerKind } from './alarm.ts'

export function commandAlarms(stopped: readonly Command[]): AlarmCause[] {
  return stopped.slice(0, maxPerKind + 2).map((command) => ({
    alarm: 'command-stopped',
    names: { command: command.id },
    text:
      `a command for ${counted(command.size, 'device')} has stopped after ${counted(failureLimitOf(command)!, command.control?.failed ? 'further failure' : 'failure')}: ` +
      `see godwit commands show ${command.id} --status failed`,
    remedy: command.control?.isRevocable
      ? 'fix the cause and run godwit commands resume ID, or end the rollout with godwit commands cancel ID'
      : 'fix the cause, and continue with godwit commands send --remaining-in ID --topic TOPIC -m MESSAGE; godwit commands cancel ID only clears the alarm',
  }))
}

const stallTexts: Record<Stall['cause'], (id: string) => [why: string, remedy: string]> = {
  majority: () => [
    'this node cannot reach a majority of the cluster',
    'it continues when the other nodes are reachable again, or are evicted',
  ],
  unknown: (id) => [
    `failures and devices with an unknown outcome have reached its failure limit: see godwit commands show ${id}`,
    'it continues when those devices succeed; to continue without them, run godwit commands resume ID',
  ],
  stage: (id) => [
    `devices in its current stage have not answered: see godwit commands show ${id}`,
    'it continues when they answer or time out, which takes 10 minutes without --answer-within',
  ],
}

export function stallAlarms(stalls: readonly Stall[]): AlarmCause[] {
  return stalls.slice(0, maxPerKind + 2).map(({ command, cause }) => {
    const [why, remedy] = stallTexts[cause](command.id)
    const text = `a command for ${counted(command.size, 'device')} is stalled because ${why}`
    return { alarm: 'command-stalled', names: { command: command.id }, text, remedy }
  })
}
