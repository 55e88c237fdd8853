import { z } from 'zod'
import { int } from './fields.ts'
import { listOf } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const name = {
  id: z.string().min(1).describe('The `transactional.id` of the producer.'),
  user: z.string().optional().describe('The user of the producer. Absent for clients without a verified user name.'),
  tenant: z.string().optional().describe('The tenant of that user.'),
}

const item = z.object({
  ...name,
  state: z
    .enum(['open', 'committing', 'aborting'])
    .describe('After `open`, the outcome is decided, and some partitions have not stored it yet.'),
  since: z.iso.datetime(),
  timeoutMs: int.describe('The broker aborts the transaction if it stays open this long.'),
  partitions: z.array(z.string()).describe('The partitions that it writes to, such as `$stream/orders:2`.'),
  offsetPartitions: z.array(z.string()).describe('The partitions in which it commits the offset of a group.'),
  node: z.string().describe('The node that coordinates it.'),
})
export type KafkaTransactionItem = Infer<typeof item>

export const kafkaTransactionContract = contractOf(paths.kafkaTransactions, () => ({
  list: listOf({
    summary: 'Lists unfinished Kafka transactions, oldest first',
    scope: 'read',
    query: {
      user: z.string().optional().describe("Only this user's transactions."),
      tenant: z.string().optional().describe("Only this tenant's transactions."),
    },
    item,
  }),
  abort: {
    summary: "Aborts a Kafka producer's open transaction, as its timeout would",
    scope: 'operate',
    nodes: 'first',
    body: z.strictObject(name),
    answer: z.object(name),
  },
}))
