import { z } from 'zod'
import { parseJson } from '../../base/util/attempt.ts'
import { int } from './fields.ts'
import { tenantName } from './messages.ts'
import { listOf, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const shortText = z
  .string('must be text')
  .refine((text) => Buffer.byteLength(text) <= 255, 'has more than 255 bytes')
  .refine((text) => !/\p{Surrogate}/u.test(text), 'is not valid Unicode')
const name = shortText.min(1, 'must not be empty')
const tenant = tenantName.optional().describe('Default: no tenant, which is the virtual host `/`.')
const table = z.record(z.string(), z.unknown(), 'must be a JSON object')
const dryRun = z.boolean().optional().describe('Only check the request.')
const ofTenant = z.string().optional().describe('Only those of this tenant. Empty: those without one. Default: all.')
const created = z.object({ created: z.boolean().describe('False: it existed already.') })

export const exchangeDefinition = z.strictObject({
  tenant,
  name,
  type: name.describe('Such as `direct`, `fanout`, `topic` or `headers`.'),
  durable: z.boolean().default(true),
  autoDelete: z.boolean().default(false).describe('It is deleted when its last binding has ended.'),
  internal: z.boolean().default(false).describe('Only other exchanges give it messages.'),
  arguments: table.default({}).describe('Such as `alternate-exchange`.'),
  alternateByPolicy: z.boolean().optional().describe('Clients may declare it without its `alternate-exchange`.'),
})
export type ExchangeDefinition = Infer<typeof exchangeDefinition>

export const bindingDefinition = z.strictObject({
  tenant,
  exchange: name,
  destination: name.describe('The name of a queue, stream or exchange, as AMQP clients write it.'),
  destinationType: z.enum(['queue', 'exchange']).default('queue').describe('A stream counts as a queue.'),
  routingKey: shortText.default(''),
  arguments: table.default({}).describe('For a headers exchange: `x-match` and the headers.'),
})
export type BindingDefinition = Infer<typeof bindingDefinition>

const exchangeItem = z.object({
  ...exchangeDefinition.shape,
  builtIn: z.boolean().describe('It always exists.'),
  bindings: int,
})
export type ExchangeItem = Infer<typeof exchangeItem>

const address = z.string().describe('Of the queue or stream, such as `$queue/jobs@north`.')
const bindingItem = z.object({ ...bindingDefinition.shape, address: address.optional() })
export type BindingItem = Infer<typeof bindingItem>

const reachedQueue = z.object({
  name: z.string().describe('As AMQP clients write it.'),
  address,
  alternate: z.string().optional().describe('The alternate exchange through which the message arrives.'),
})
export type ReachedQueue = Infer<typeof reachedQueue>

export const exchangeContract = contractOf(paths.exchanges, () => ({
  list: {
    scope: 'read',
    summary: 'The exchanges of AMQP, by tenant and name',
    query: pageQuery.extend({ tenant: ofTenant }),
    answer: pageSchema(exchangeItem),
  },
  add: {
    scope: 'operate',
    summary: 'Creates an exchange on all nodes; 409 if it exists with other settings',
    slow: true,
    body: exchangeDefinition.extend({ dryRun }),
    answer: created,
  },
  delete: {
    scope: 'operate',
    summary: 'Deletes an exchange and its bindings',
    slow: true,
    body: z.strictObject({ tenant, name, dryRun }),
    answer: z.object({ bindings: int.describe('Bindings that end with it.') }),
  },
  route: listOf({
    scope: 'read',
    summary: 'The queues and streams that a message with a routing key would reach; nothing is published',
    query: {
      tenant,
      exchange: shortText.default('').describe('Empty: the default exchange.'),
      routingKey: shortText.default(''),
      headers: z.string().transform(parseJson).pipe(table).optional().describe('A JSON object.'),
    },
    item: reachedQueue,
  }),
}))

export const bindingContract = contractOf(paths.bindings, () => ({
  list: {
    scope: 'read',
    summary: 'The bindings of AMQP, by tenant and exchange',
    query: pageQuery.extend({
      tenant: ofTenant,
      exchange: z.string().optional().describe('Only those from this exchange.'),
      destination: z.string().optional().describe('Only those to this queue, stream or exchange.'),
    }),
    answer: pageSchema(bindingItem),
  },
  add: {
    scope: 'operate',
    summary: 'Binds a queue, a stream or an exchange to an exchange',
    slow: true,
    body: bindingDefinition.extend({ dryRun: dryRun.describe('Only check it. Its two ends need not exist yet.') }),
    answer: created,
  },
  delete: {
    scope: 'operate',
    summary: 'Removes the binding with this routing key and these arguments',
    slow: true,
    body: bindingDefinition,
    answer: z.object({ removed: int }),
  },
}))
