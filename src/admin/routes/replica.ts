import { z } from 'zod'
import type { Clock } from '../../host.ts'
import type { CopyState, Done } from '../../replica/database.ts'
import type { DatabaseWarning, PostgresDatabase } from '../../replica/postgres.ts'
import type { Replicator } from '../../replica/replicator.ts'
import { AdminProblem } from '../problem.ts'
import { route, type Route } from '../route.ts'
import { replicaState } from '../status.ts'

/** The replication of a node, as far as the admin API needs it. */
export interface ReplicaControl {
  readonly replicator: Pick<Replicator, 'figures' | 'refuses' | 'rebuild'>
  readonly database: Pick<PostgresDatabase, 'list' | 'warnings'>
  readonly standIns: readonly string[]
}

const copy = z.object({
  node: z.string(),
  epoch: z.int(),
  current: z.boolean().describe('It has all messages that were acknowledged as `replicated`.'),
  leaseSeconds: z.number().describe('Until another node may take it over; negative when that time has passed.'),
  standIn: z.string().optional().describe('The node that has taken it over.'),
})
const replica = z.object({
  copy: z.string().describe('The name of the copy of this node.'),
  state: replicaState,
  epoch: z.int(),
  missingBytes: z.int().describe('What the copy lacks.'),
  commits: z.int(),
  commitSeconds: z.number().describe('Of all commits together.'),
  copiedBytes: z.int(),
  faults: z.int(),
  lastFault: z.string().optional(),
  standIns: z.array(z.string()).describe('Failed nodes that this one has taken over.'),
  copies: z.array(copy).optional().describe('All copies in the database, if it answers.'),
  warnings: z
    .array(z.object({ message: z.string(), advice: z.string() }))
    .optional()
    .describe('Settings with which the database can lose commits, if it answers.'),
})
export type ReplicaReport = z.infer<typeof replica>

/** The figures of a node matter most when the database hangs, so they do not wait longer for it. */
const listMs = 2000

/** @param control undefined: the node has no replica @param name that of its copy */
export function replicaRoutes(control: ReplicaControl | undefined, name: string, clock: Clock): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/replica',
      summary: 'The state of the replica of each node, and the copies in the database',
      scope: 'read',
      nodes: 'all',
      answer: z.object({ replica: replica.optional().describe('Missing for a node without a replica.') }),
      handle: async () => (control ? { replica: await reportOf(control, name, clock) } : {}),
    }),
    route({
      method: 'POST',
      path: '/v1/replica/rebuild',
      summary: 'Starts to copy the whole store of the node to the database again',
      scope: 'admin',
      answer: z.object({ copy: z.string() }),
      handle: () => {
        if (!control) throw new AdminProblem(409, 'no-replica', 'this node has no replica')
        control.replicator.rebuild()
        return { copy: name }
      },
    }),
  ]
}

async function reportOf(control: ReplicaControl, name: string, clock: Clock): Promise<ReplicaReport> {
  const { replicator, database, standIns } = control
  const [listed, warnings] =
    replicator.figures.state === 'unreachable'
      ? []
      : await Promise.all([
          answerOf<readonly CopyState[]>((done) => database.list(done), clock),
          answerOf<readonly DatabaseWarning[]>((done) => database.warnings(done), clock),
        ])
  const copies = listed?.map(({ node, epoch, isCurrent, leaseLeftMs, standIn }) => ({
    ...{ node, epoch, standIn },
    current: isCurrent,
    leaseSeconds: leaseLeftMs / 1000,
  }))
  return { copy: name, ...replicator.figures, standIns: [...standIns], copies, warnings: warnings && [...warnings] }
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
