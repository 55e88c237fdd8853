// A claim ends a stand-in like a crash. So the returning node first recalls its outputs, through `LogBranch.outputs`:
//
//   running ── the node asks ──▶ recalled ── the stand-in has stored their progress ──▶ settled ──▶ the node claims
//
// The stand-in serves its clients until the claim. It never starts settled outputs again, so that state is true whenever it is read.

import type { Clock } from '../../base/host.ts'
import type { Store } from '../port.ts'
import { branchOf, type ReplicaDatabase } from './database.ts'
import type { Replicator } from './replicator.ts'

export interface RecalledStandIn {
  readonly clock: Clock
  readonly store: Pick<Store, 'sync' | 'whenDurable'>
  /** See `Outputs.settle`. */
  readonly settleOutputs: (done: () => void) => void
  /** The node has not claimed the copy, so a new stand-in must run the outputs. */
  readonly end: () => void
}

interface RecallParts extends RecalledStandIn {
  readonly node: string
  readonly database: Pick<ReplicaDatabase, 'read'>
  readonly replicator: Pick<Replicator, 'branch' | 'publishOutputs'>
}

const pollMs = 200
/** The claim must follow within this many answers of the database. During an outage, no new stand-in could start. */
const claimPolls = 15

/** Call it before the outputs of a stand-in start. @returns a function that stops it */
export function answerRecall({
  clock,
  store,
  settleOutputs,
  end,
  node,
  database,
  replicator,
}: RecallParts): () => void {
  let isAsking = false
  let isRecalled = false
  let isStopped = false
  let settledPolls = 0
  const settle = (): void => {
    isRecalled = true
    settleOutputs(() => {
      if (!isStopped) store.whenDurable(store.sync(), () => replicator.publishOutputs('settled'))
    })
  }
  replicator.publishOutputs('running')
  const stopPolling = clock.every(pollMs, () => {
    if (isAsking) return
    isAsking = true
    database.read(node, (_fault, copy) => {
      isAsking = false
      if (isStopped || copy?.holder !== replicator.branch) return
      const outputs = branchOf(copy, copy.holder)?.outputs
      if (outputs === 'recalled' && !isRecalled) settle()
      if (outputs === 'settled' && ++settledPolls === claimPolls) end()
    })
  })
  return () => {
    isStopped = true
    stopPolling()
  }
}
