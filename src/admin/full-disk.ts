import type { Clock } from '../base/host.ts'
import { type Store, whyFull } from '../store/port.ts'
import { unlessOutage } from '../store/replica-outage.ts'
import { AdminProblem } from './http/problem.ts'

const checkMs = 200
const notOnDisk =
  'the disk is full: the change is in effect, but will be lost if the broker stops before space is freed'
const notInReplica =
  'the replica is unreachable: the change is in effect, but will be lost if this node fails before the database is back'

/** For changes that may use the reserve of the disk. @throws AdminProblem when nothing can be written */
export function refuseStalled(store: Store): void {
  if (store.stalled) throw new AdminProblem(409, 'full', whyFull(store))
}

/** For changes that add data. @throws AdminProblem when only the reserve of the disk is left, or the replica refuses */
export function refuseFull(store: Store): void {
  if (store.full) throw new AdminProblem(409, 'full', whyFull(store))
}

/** Waits until `wait` calls back. @throws AdminProblem when the disk or the replica cannot store the change that was made */
export function untilStored(
  { store, clock }: { store: Store; clock: Clock },
  wait: (done: () => void) => void,
): Promise<void> {
  return new Promise<void>((resolve, reject) => {
    let hasEnded = false
    let stop: (() => void) | undefined = undefined
    const end = (why?: string): void => {
      if (hasEnded) return
      hasEnded = true
      stop?.()
      if (why === undefined) resolve()
      else reject(new AdminProblem(503, 'not-stored', why))
    }
    wait(
      unlessOutage(
        store,
        () => end(),
        () => end(notInReplica),
      ),
    )
    // A request that has written nothing needs no timer.
    if (!hasEnded) stop = clock.every(checkMs, () => void (store.stalled && end(notOnDisk)))
  })
}
