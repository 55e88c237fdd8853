// Behind a pooler, other nodes cannot tell a start that has crashed from one that reads a large store, so they wait for its long lease.
// A node that crashes in each start would renew that lease for ever. So the next start shortens it, and lets a stand-in go first.

import type { Host } from '../../base/host.ts'
import { branchOf, type Copy, type CopyState, type Done, type ReplicaDatabase } from './database.ts'
import { pause, type Procedure } from './procedure.ts'
import { leaseMs, retryMs } from './replicator.ts'

/** How long the other nodes get to claim the copy, and how long their stand-in then serves and moves data. */
const turnMs = 10_000

interface StartParts {
  readonly host: Host
  readonly database: ReplicaDatabase
  readonly ask: <T>(start: (done: Done<T>) => void) => Procedure<T>
}

/** Whether only the lease of an earlier start of the node itself prevents a takeover. */
export function isHeldByStart(copy: Copy): boolean {
  if (copy.standIn !== undefined || !copy.isCurrent || !copy.failsOver) return false
  const hasOpenedStore = branchOf(copy, copy.holder)?.claims !== undefined
  return copy.leaseLeftMs > (hasOpenedStore ? leaseMs.stopped : leaseMs.serving)
}

/** Call it only if this start would claim the copy anyway. It ends at once if no other node serves. */
export function* yieldToStandIn({ host, database, ask }: StartParts, found: Copy): Procedure<void> {
  const { clock, log } = host
  const list = (): Procedure<readonly CopyState[]> => ask((done) => database.list(done))
  const { node, epoch, holder, folder, standIn, address, storeId, format, failsOver } = found
  if (!(yield* list()).some((other) => other.node !== node && other.address !== '' && isServing(other))) return
  log.warn({ node }, "this node's last start failed: waiting so that another node can serve its clients")
  // Only the lease changes. If the holder still runs, it claims the copy again, as after a lost commit.
  const owner = { holder, folder, standIn, address, storeId, format, failsOver }
  yield* ask((done) => database.claim({ ...owner, node, epoch, leaseMs: leaseMs.serving }, done))
  const latestMs = clock.now() + leaseMs.starting
  let hasServed = false
  for (let endMs = clock.now() + turnMs; clock.now() < Math.min(endMs, latestMs);) {
    yield* pause(clock, retryMs)
    const copy = (yield* list()).find((one) => one.node === node)
    if (hasServed || copy?.standIn === undefined) continue
    hasServed = isServing(copy)
    endMs = clock.now() + turnMs
  }
}

function isServing({ leaseLeftMs, isClosed }: CopyState): boolean {
  return !isClosed && leaseLeftMs > 0 && leaseLeftMs <= leaseMs.serving
}
