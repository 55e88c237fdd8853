import { z } from 'zod'
import { exchangeDefinition } from './exchanges.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const { tenant, name, autoDelete, arguments: table } = exchangeDefinition.shape

export const queueDeclaration = z.strictObject({
  tenant,
  name: name.describe('As AMQP clients write it.'),
  autoDelete: autoDelete.describe('It is deleted when its last consumer has left.'),
  arguments: table.describe('Those that clients declare it with, such as `x-queue-type`.'),
  policy: table.describe('Arguments that apply in addition or instead, and that clients leave out.'),
})
export type DeclaredQueue = Infer<typeof queueDeclaration>

export const declaredQueueContract = contractOf(paths.declaredQueues, () => ({
  add: {
    scope: 'operate',
    summary:
      'Declares a durable queue or stream as an AMQP client does, or replaces its policy; 409 if its arguments differ',
    slow: true,
    body: queueDeclaration.extend({ dryRun: z.boolean().optional().describe('Only check the name and the values.') }),
    answer: z.object({ created: z.boolean().describe('False: it existed already.') }),
  },
}))
