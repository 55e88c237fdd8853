import type { DrainProgress } from '../../cluster/drain.ts'
import { failedDrainRemedy, leftByDrain } from '../api/drain-failure.ts'
import type { AlarmCause } from './alarm.ts'

/** After a failed drain, a node rejects all clients until an operator finishes or cancels the drain. */
export function* failedDrainAlarms(failure: DrainProgress | undefined): Generator<AlarmCause> {
  if (failure === undefined) return
  yield {
    alarm: 'drain-failed',
    text: `this node is not accepting clients because its drain failed: ${leftByDrain(failure).join('; ')}`,
    remedy: failedDrainRemedy,
  }
}
