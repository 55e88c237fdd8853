import { z } from 'zod'
import { exchangeDefinition } from './exchanges.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const { tenant, name, autoDelete, arguments: table } = exchangeDefinition.shape

export const queueDeclaration = z.strictObject({
  tenant,
  name: name.describe('As AMQP clients specify it.'),
  autoDelete: autoDelete.describe('Deleted when its last consumer leaves.'),
  arguments: table.describe('The arguments that clients declare it with, such as `x-queue-type`.'),
  policy: table.describe('Additional or overriding arguments, which clients do not send.'),
})
export type DeclaredQueue = Infer<typeof queueDeclaration>

export const declaredQueueContract = contractOf(paths.declaredQueues, () => ({
  add: {
    scope: 'operate',
    summary:
      'Declares a durable queue or stream as an AMQP client does, or replaces its policy; 409 if its arguments differ. `x-expires` waits for the next consumer',
    slow: true,
    body: queueDeclaration.extend({ dryRun: z.boolean().optional().describe('Only validate the name and values.') }),
    answer: z.object({ created: z.boolean().describe('False if it already existed.') }),
  },
}))
