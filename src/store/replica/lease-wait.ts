import type { Host } from '../../base/host.ts'
import { type Copy, type ReplicaDatabase, ReplicaError } from './database.ts'
import { pause, type Procedure } from './procedure.ts'
import { leaseMs, retryMs } from './replicator.ts'

/**
 * Whether a start must first find out if the holder of the copy still runs. A stand-in gives way to its node.
 * @param restores the data directory is not that of the holder. One that is may still be a clone of it
 */
export function mayBeRunning(copy: Copy, restores: boolean): boolean {
  return copy.standIn === undefined && !copy.isClosed && copy.leaseLeftMs > 0 && (restores || copy.isConnected)
}

/**
 * Returns when the holder has stopped, its lease has ended, or another process has claimed the copy. The long lease of a start
 * counts only while its holder may be connected, so that a restore that was killed continues within seconds.
 * @throws ReplicaError when the holder keeps renewing its lease
 */
export function* awaitLease(
  { host: { clock, log }, database }: { readonly host: Host; readonly database: ReplicaDatabase },
  found: Copy,
  restores: boolean,
  read: () => Procedure<Copy | undefined>,
): Procedure<void> {
  const { node, epoch } = found
  log.info({ node, seconds: Math.ceil(found.leaseLeftMs / 1000) }, 'waiting for the lease of the previous broker')
  // Until then, a commit may be the last one of a broker that has crashed or is stopping.
  const graceEndMs = clock.now() + leaseMs.serving
  let commitAfterGrace: number | undefined = undefined
  for (;;) {
    yield* pause(clock, retryMs)
    // During an outage, a read can end long after it began.
    const isInGrace = clock.now() < graceEndMs
    const copy = yield* read()
    if (copy?.epoch !== epoch || !mayBeRunning(copy, restores)) return
    if (isInGrace) continue
    commitAfterGrace ??= copy.commit
    if (copy.commit > commitAfterGrace)
      throw new ReplicaError(
        `the replica of "${node}" is in use by a running broker: give this one its own replica.schema, or stop the other one first`,
      )
    if (copy.commit === found.commit && database.showsConnection && !copy.isConnected) return
  }
}
