import type { Store } from '../../../store/port.ts'
import { unlessOutage } from '../../../store/replica-outage.ts'
import { ErrorCode } from '../wire/errors.ts'
import type { Answer, CallResult } from './calls.ts'

/** Clients repeat the request, which may have taken effect. */
export const unavailable: CallResult = { error: ErrorCode.coordinatorNotAvailable }

/** Also for a call that has changed nothing, because its result may follow from a change that is not durable yet. */
export function answerWhenDurable(store: Store, answer: Answer, result: CallResult): void {
  const stored = (): void => answer(result)
  store.whenDurable(
    store.sync(),
    unlessOutage(store, stored, () => answer(unavailable)),
  )
}
