import type { Transitions } from '../../base/util/state-machine.ts'
import type { MoveStep } from './frames.ts'

// A frame that a state does not list is ignored, because some are repeated. `protocol.ts` shows both sides together.

export type DepartureState =
  'offered' | 'preparing' | 'settling' | 'atBarrier' | 'copying' | 'sent' | 'deciding' | 'committed' | 'over'
export type DepartureEvent = 'restored' | 'prepared' | 'settled' | 'barrierPassed' | 'sentAll' | 'recorded' | 'fail'

export const departureTransitions: Transitions<DepartureState, MoveStep['type'] | DepartureEvent> = {
  // `restored`: a start has found the decision in the store.
  offered: { next: 'preparing', holding: 'settling', restored: 'deciding', fail: 'over' },
  // The stored messages are copied while clients go on.
  preparing: { next: 'preparing', prepared: 'offered', fail: 'over' },
  // Consumers get nothing new, and acknowledge what they have.
  settling: { settled: 'atBarrier', fail: 'over' },
  // Waits for the messages that were published before the other nodes knew the subscription of the new node.
  atBarrier: { barrierPassed: 'copying', fail: 'over' },
  copying: { next: 'copying', sentAll: 'sent', fail: 'over' },
  sent: { next: 'sent', complete: 'deciding', fail: 'over' },
  // The decision is not durable yet. From here on, a lost link or a timeout is no failure. `done` answers a commit from before a start.
  deciding: { recorded: 'committed', done: 'over', fail: 'over' },
  committed: { done: 'over', fail: 'over' },
  over: {},
}

export type ArrivalState =
  'offered' | 'preparing' | 'holding' | 'atBarrier' | 'copying' | 'completing' | 'complete' | 'appending' | 'over'
export type ArrivalEvent = 'prepare' | 'restored' | 'barrierPassed' | 'recorded' | 'resumed' | 'orphaned' | 'appended'

export const arrivalTransitions: Transitions<ArrivalState, MoveStep['type'] | ArrivalEvent> = {
  // `restored`: a start has found a complete copy.
  offered: {
    prepare: 'preparing',
    removed: 'offered',
    barrierPassed: 'holding',
    restored: 'completing',
    abort: 'over',
  },
  preparing: { batch: 'preparing', removed: 'preparing', offer: 'offered', abort: 'over' },
  holding: { removed: 'holding', cut: 'atBarrier', abort: 'over' },
  // Waits until all messages that the copy contains have also come directly.
  atBarrier: { removed: 'atBarrier', barrierPassed: 'copying', abort: 'over' },
  copying: { batch: 'copying', removed: 'copying', transactions: 'copying', end: 'completing', abort: 'over' },
  // The copy is not durable yet. `resumed`: it was committed before a start.
  completing: { recorded: 'complete', resumed: 'appending', abort: 'over' },
  // `orphaned`: the old node was evicted, so this is the only copy.
  complete: { commit: 'appending', orphaned: 'appending', abort: 'over' },
  appending: { appended: 'over', abort: 'over' },
  over: {},
}
