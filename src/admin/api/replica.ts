import { z } from 'zod'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'
import { replicaState } from './status.ts'

const copy = z.object({
  node: z.string(),
  epoch: int,
  current: z.boolean().describe('It has all messages that were acknowledged as `replicated`.'),
  leaseSeconds: z.number().describe('Time until another node may take it over; negative when that time has passed.'),
  standIn: z.string().optional().describe('The node that has taken it over.'),
})
const replica = z.object({
  copy: z.string().describe("The name of this node's copy."),
  state: replicaState,
  epoch: int,
  missingBytes: int.describe('What the copy is missing.'),
  commits: int,
  commitSeconds: z.number().describe('Total across all commits.'),
  copiedBytes: int,
  faults: int,
  lastFault: z.string().optional(),
  standIns: z.array(z.string()).describe('Failed nodes that this one has taken over.'),
  copies: z.array(copy).optional().describe('All copies in the database, if it responds.'),
  warnings: z
    .array(z.object({ message: z.string(), advice: z.string() }))
    .optional()
    .describe('Settings with which the database can lose commits, if it responds.'),
})
export type ReplicaReport = z.infer<typeof replica>

export const copyAdvice = z.object({
  node: z.string(),
  condition: z
    .enum(['current', 'leased', 'outdated', 'behind', 'unconfirmed', 'unknown'])
    .describe('Only a `current` copy is taken over. `unknown`: the database has not responded.'),
  bytes: int.optional(),
  missingSpaceBytes: int
    .optional()
    .describe('The disk space that the responding node lacks to take a current copy over.'),
  missingMemoryBytes: int.optional().describe('An estimate of the memory that the responding node lacks for that.'),
  unwrittenSince: z.iso.datetime().optional().describe('Known once its lease has expired.'),
  text: z.string(),
  remedy: z.string(),
})
export type CopyAdvice = z.infer<typeof copyAdvice>

export const replicaContract = contractOf(paths.replica, () => ({
  status: {
    summary: "Returns each node's replication state, and the copies in the database",
    scope: 'read',
    nodes: 'all',
    answer: z.object({ replica: replica.optional().describe('Absent for a node without a replica.') }),
  },
  rebuild: {
    summary: "Starts a new full copy of the node's storage to the database",
    scope: 'admin',
    answer: z.object({ copy: z.string() }),
  },
}))
