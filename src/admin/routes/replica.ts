import { replicaContract, type ReplicaReport } from '../api/replica.ts'
import type { AbsentCopy } from '../../cluster/failover/absent-copies.ts'
import type { Displacement } from '../../cluster/failover/displacements.ts'
import type { Shortage } from '../../cluster/failover/takeover-room.ts'
import type { Clock } from '../../base/host.ts'
import type { CopyState, Done } from '../../store/replica/database.ts'
import type { DatabaseWarning, PostgresDatabase } from '../../store/replica/postgres.ts'
import type { Replicator } from '../../store/replica/replicator.ts'
import { AdminProblem } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'

/** The replication of a node, as far as the admin API needs it. */
export interface ReplicaControl {
  readonly replicator: Pick<Replicator, 'stats' | 'refuses' | 'rebuild'>
  readonly database: Pick<PostgresDatabase, 'list' | 'warnings'>
  readonly standIns: readonly string[]
  /** Undefined: the replica has nothing of this unreachable node. */
  absentCopy(node: string): AbsentCopy | undefined
  /** Undefined: another node has room to take this one over, or there is no other node. */
  shortage(): Shortage | undefined
  /** Other nodes that were displaced by a second machine with their name. */
  displacements(): readonly Displacement[]
}

/** The figures of a node matter most when the database hangs, so they do not wait longer for it. */
const listMs = 2000

/** @param control undefined: the node has no replica @param name that of its copy */
export function replicaRoutes(control: ReplicaControl | undefined, name: string, clock: Clock): readonly Route[] {
  return bind(replicaContract, {
    status: async () => (control ? { replica: await reportOf(control, name, clock) } : {}),
    rebuild: () => {
      if (!control) throw new AdminProblem(409, 'no-replica', 'this node has no replica')
      control.replicator.rebuild()
      return { copy: name }
    },
  })
}

async function reportOf(control: ReplicaControl, name: string, clock: Clock): Promise<ReplicaReport> {
  const { replicator, database, standIns } = control
  const [listed, warnings] =
    replicator.stats.state === 'unreachable'
      ? []
      : await Promise.all([
          answerOf<readonly CopyState[]>((done) => database.list(done), clock),
          answerOf<readonly DatabaseWarning[]>((done) => database.warnings(done), clock),
        ])
  const copies = listed?.map(({ node, epoch, isCurrent, leaseLeftMs, standIn }) => ({
    node,
    epoch,
    standIn,
    current: isCurrent,
    leaseSeconds: leaseLeftMs / 1000,
  }))
  return { copy: name, ...replicator.stats, standIns: [...standIns], copies, warnings: warnings && [...warnings] }
}

function answerOf<T>(ask: (done: Done<T>) => void, clock: Clock): Promise<T | undefined> {
  return new Promise((resolve) => {
    const end = (answer?: T): void => {
      stop()
      resolve(answer)
    }
    const stop = clock.every(listMs, () => end())
    ask((_fault, answer) => end(answer))
  })
}
