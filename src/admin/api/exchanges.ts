import { z } from 'zod'
import { parseJson } from '../../base/util/attempt.ts'
import { int } from './fields.ts'
import { tenantName } from './messages.ts'
import { listOf, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const shortText = z
  .string('must be a string')
  .refine((text) => Buffer.byteLength(text) <= 255, 'exceeds 255 bytes')
  .refine((text) => !/\p{Surrogate}/u.test(text), 'is not valid Unicode')
const name = shortText.min(1, 'must not be empty')
const tenant = tenantName.optional().describe('Default: no tenant, which is the virtual host `/`.')
const table = z.record(z.string(), z.unknown(), 'must be a JSON object')
const dryRun = z.boolean().optional().describe('Only validate the request.')
const ofTenant = z
  .string()
  .optional()
  .describe('Only items in this tenant. Empty: those without a tenant. Default: all.')
const created = z.object({ created: z.boolean().describe('False if it already existed.') })

export const exchangeDefinition = z.strictObject({
  tenant,
  name,
  type: name.describe('Such as `direct`, `fanout`, `topic` or `headers`.'),
  durable: z.boolean().default(true),
  autoDelete: z.boolean().default(false).describe('Deleted when its last binding is removed.'),
  internal: z.boolean().default(false).describe('Only other exchanges can route messages to it.'),
  arguments: table.default({}).describe('Such as `alternate-exchange`.'),
  alternateByPolicy: z.boolean().optional().describe('Clients may declare it without its `alternate-exchange`.'),
})
export type ExchangeDefinition = Infer<typeof exchangeDefinition>

export const bindingDefinition = z.strictObject({
  tenant,
  exchange: name,
  destination: name.describe('The name of a queue, stream or exchange, as AMQP clients specify it.'),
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

const address = z.string().describe('The address of the queue or stream, such as `$queue/jobs@north`.')
const bindingItem = z.object({ ...bindingDefinition.shape, address: address.optional() })
export type BindingItem = Infer<typeof bindingItem>

const reachedQueue = z.object({
  name: z.string().describe('As AMQP clients specify it.'),
  address,
  alternate: z.string().optional().describe('The alternate exchange through which the message arrives.'),
})
export type ReachedQueue = Infer<typeof reachedQueue>

export const exchangeContract = contractOf(paths.exchanges, () => ({
  list: {
    scope: 'read',
    summary: 'Lists AMQP exchanges by tenant and name',
    query: pageQuery.extend({ tenant: ofTenant }),
    answer: pageSchema(exchangeItem),
  },
  add: {
    scope: 'operate',
    summary: 'Creates an exchange on all nodes; 409 if it exists with different settings',
    slow: true,
    body: exchangeDefinition.extend({ dryRun }),
    answer: created,
  },
  delete: {
    scope: 'operate',
    summary: 'Deletes an exchange and its bindings',
    slow: true,
    body: z.strictObject({ tenant, name, dryRun }),
    answer: z.object({ bindings: int.describe('Bindings deleted with it.') }),
  },
  route: listOf({
    scope: 'read',
    summary: 'Lists the queues and streams that a message with a routing key would reach; nothing is published',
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
    summary: 'Lists AMQP bindings by tenant and exchange',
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
    body: bindingDefinition.extend({
      dryRun: dryRun.describe('Only validate the binding. Its source and destination need not exist yet.'),
    }),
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
