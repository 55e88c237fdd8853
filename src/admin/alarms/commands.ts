import type { Command } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { failureLimitOf } from '../../fleet/commands/drafts.ts'
import type { Stall } from '../../fleet/commands/silences.ts'
import { type AlarmCause, maxPerKind } from './alarm.ts'
import type { AlarmRemedy } from './remedy.ts'
import { plural } from '../../base/util/quantities.ts'

export function commandAlarms(commands: Pick<Commands, 'stopped' | 'countsOf'>): AlarmCause[] {
  return commands.stopped.slice(0, maxPerKind + 2).map((command) => ({
    alarm: 'command-stopped',
    names: { command: command.id },
    text:
      `a command for ${plural(command.size, 'device')} has stopped after ${plural(failureLimitOf(command)!, command.control?.failed ? 'further failure' : 'failure')}` +
      (commands.countsOf(command).statuses.failed > 0
        ? `: see godwit commands show ${command.id} --status failed`
        : `, but those devices have answered since: see godwit commands show ${command.id}`),
    remedy: ({ command: id }) =>
      command.control?.isRevocable
        ? `fix the cause and run godwit commands resume ${id}, or end the rollout with godwit commands cancel ${id}`
        : `fix the cause, and continue with godwit commands send --remaining-in ${id} --topic TOPIC -m MESSAGE; godwit commands cancel ${id} only clears the alarm`,
  }))
}

const stallTexts: Record<Stall['cause'], (command: Command) => [why: string, remedy: AlarmRemedy]> = {
  majority: () => [
    'this node cannot reach a majority of the cluster',
    'it continues when the other nodes are reachable again, or are evicted',
  ],
  unknown: ({ id }) => [
    `failures and devices with an unknown outcome have reached its failure limit: see godwit commands show ${id}`,
    ({ command }) =>
      `it continues when those devices succeed; to continue without them, run godwit commands resume ${command}`,
  ],
  stage: ({ id, failsIf }) => [
    `devices in its current stage have not answered${failsIf === undefined ? '' : ' or only repeat a progress report'}: see godwit commands show ${id}`,
    ({ command }) =>
      'it continues when they answer or time out, which takes 10 minutes without --answer-within' +
      (failsIf === undefined
        ? ''
        : `; a device that keeps reporting never times out, so fix it, or cancel the rollout and send it again with --remaining-in ${command}`),
  ],
}

export function stallAlarms(stalls: readonly Stall[]): AlarmCause[] {
  return stalls.slice(0, maxPerKind + 2).map(({ command, cause }) => {
    const [why, remedy] = stallTexts[cause](command)
    const text = `a command for ${plural(command.size, 'device')} is stalled because ${why}`
    return { alarm: 'command-stalled', names: { command: command.id }, text, remedy }
  })
}
