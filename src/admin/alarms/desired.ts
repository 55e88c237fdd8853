import type { DesiredValues } from '../../fleet/desired/values.ts'
import { type AlarmCause, maxPerKind } from './alarm.ts'

export function desiredAlarms({ isPaused, rules }: Pick<DesiredValues, 'isPaused' | 'rules'>): AlarmCause[] {
  const paused: AlarmCause = {
    alarm: 'desired-paused',
    text: 'desired values are not being sent, because they come from a backup and may be outdated',
    remedy: 'review them with godwit desired ls and godwit devices ls --drifted, then run godwit desired resume',
  }
  const stopped = rules
    .filter(({ rollout }) => rollout?.control.isPaused)
    .slice(0, maxPerKind + 2)
    .map(({ id, values }): AlarmCause => ({
      alarm: 'desired-stopped',
      names: { change: id },
      text: `the staged change ${id} of ${[...values.keys()].join(', ')} has stopped at its failure limit: see godwit devices ls --change ${id}`,
      remedy: `fix the cause and run godwit desired resume ${id}, or undo the change with godwit desired rm --change ${id}`,
    }))
  return isPaused ? [paused, ...stopped] : stopped
}
