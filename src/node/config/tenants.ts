import { z } from 'zod'
import { size, wholeNumber } from '../../admin/api/fields.ts'
import type { ConfiguredTenants, TenantSettings } from '../../clients/limits/tenants.ts'
import { isTenantName, tenantNameRule } from '../../base/message/tenant-name.ts'
import { mapErrors, object } from './schema-parts.ts'
import { sendingSchema } from './rates.ts'

const count = (min: number) => wholeNumber(min, 1_000_000_000).optional()

const virtualHostRule = 'must be a string of 1 to 255 bytes other than "/"'

const tenantLimitsShape = {
  connections: count(1).describe('Open connections.'),
  sessions: count(1).describe('Maximum number of sessions, including those of offline clients.'),
  subscriptions: count(0).describe('Maximum number of subscriptions across all sessions.'),
  queues: count(0).describe(
    "Maximum number of queues, streams and Kafka partitions that the tenant's clients may create.",
  ),
  retainedMessages: count(0).describe('Retained messages.'),
  retainedBytes: size(0, 2 ** 40)
    .optional()
    .describe('Maximum total size of retained messages.'),
  rates: sendingSchema.optional().describe("Combined rate limit for all of the tenant's clients."),
  virtualHost: z
    .string(virtualHostRule)
    .refine((text) => text !== '' && text !== '/' && Buffer.byteLength(text) <= 255, virtualHostRule)
    .optional()
    .describe("Virtual host name for AMQP and STOMP clients, such as `/shop`. Default: the tenant's name."),
}

/** Limits of a tenant. Missing ones are unlimited, up to the limits of the broker. */
const tenantLimitsSchema = object(
  tenantLimitsShape,
  `a map with ${Object.keys(tenantLimitsShape).join(', ')}`,
).transform((given): TenantSettings => ({
  connections: given.connections ?? Infinity,
  sessions: given.sessions ?? Infinity,
  subscriptions: given.subscriptions ?? Infinity,
  queues: given.queues,
  retained: { messages: given.retainedMessages ?? Infinity, bytes: given.retainedBytes ?? Infinity },
  rates: given.rates ?? {},
  virtualHost: given.virtualHost,
}))

const others = '*'

const name = z.string().refine((text) => text === others || isTenantName(text))

const errors = mapErrors(`${tenantNameRule}, or "*" for all tenants without their own entry`, 'a map of tenants')

function checkVirtualHosts(map: Record<string, TenantSettings>, context: z.RefinementCtx): void {
  const entries = Object.entries(map)
  const owners = new Map(entries.flatMap(([tenant, { virtualHost }]) => (virtualHost ? [] : [[tenant, tenant]])))
  for (const [tenant, { virtualHost }] of entries) {
    if (virtualHost === undefined) continue
    const refuse = (message: string): void =>
      context.addIssue({ code: 'custom', path: [tenant, 'virtualHost'], message })
    if (tenant === others) refuse('requires a named tenant')
    else if (owners.has(virtualHost)) refuse(`is also the virtual host of the tenant "${owners.get(virtualHost)}"`)
    else owners.set(virtualHost, tenant)
  }
}

/** Tenants by name. An empty map is refused, because it is ambiguous: no tenant or all could be allowed. */
export const tenantsSchema = z
  .record(name, tenantLimitsSchema, errors)
  .refine((map) => Object.keys(map).length > 0, 'must name a tenant, or be omitted')
  .superRefine(checkVirtualHosts)
  .transform((map): ConfiguredTenants => {
    const named = new Map(Object.entries(map))
    const settings = named.get(others)
    named.delete(others)
    return { named, others: settings }
  })
