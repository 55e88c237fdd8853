import type { HookFault } from '../../clients/connections/hook-results.ts'
import type { HookRunner } from '../../clients/connections/hook-runner.ts'
import type { HookName } from '../../clients/connections/hooks.ts'
import { type AlarmCause, shortened } from './alarm.ts'
import { RecentEvents } from './recent.ts'
import { plural } from '../../base/util/quantities.ts'

const remedies: Readonly<Record<HookFault['kind'], string>> = {
  'no-result': 'return true from the hook to allow a request, and false to deny it',
  'type-error': 'correct the hook, and restart the broker',
  error: 'if the error is a denial, return false or throw Denied instead; after an outage, the broker asks again',
  unsupported: 'correct the hook, and restart the broker',
}

/** Alarms for hooks that have neither allowed nor denied a request. */
export class HookAlarms {
  /** There are fewer hooks and kinds of faults than an alarm has places. */
  readonly #recent = new RecentEvents(() => undefined)

  constructor({ faultListeners }: HookRunner) {
    faultListeners.add((hook, fault) =>
      this.#recent.add(`${hook} ${fault.kind}`, 1, (count) => causeOf(hook, fault, count)),
    )
  }

  problems(nowMs: number): Iterable<AlarmCause> {
    return this.#recent.problems(nowMs)
  }
}

function causeOf(hook: HookName, { kind, message }: HookFault, count: number): AlarmCause {
  const what = kind === 'error' || kind === 'type-error' ? `the ${hook} hook threw an error: ${message}` : message
  return {
    alarm: 'hook-faulty',
    reason: `${hook} (${kind})`,
    text: `${plural(count, 'request')} could not be allowed, because ${shortened(what)}`,
    remedy: remedies[kind],
  }
}
