import { z } from 'zod'
import { disconnectReasons, type Reason } from '../../base/message/reason.ts'
import { int, missingExpiryField } from './fields.ts'
import { listOf, naturalQuery } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

export const sessionOrders = ['client', 'since', 'queued', 'inflight', 'subscriptions', 'bytes'] as const
export type SessionOrder = (typeof sessionOrders)[number]

const wildcard = '`*` matches any characters.'
const ownerFields = {
  tenant: z.string().optional().describe("The client's tenant."),
  user: z.string().optional().describe('User name. Required only if client IDs are scoped per user.'),
}

/** @param count a whole number: in a query it is a text */
const filterFields = (count: z.ZodType<number>) => ({
  client: z.string().optional().describe(`Client ID. ${wildcard}`),
  user: z.string().optional().describe(`User name. ${wildcard}`),
  address: z.string().optional().describe('Address or network of connected clients, such as `10.0.0.0/8`.'),
  tenant: z.string().optional(),
  state: z.enum(['online', 'offline']).optional(),
  offlineSeconds: count.optional().describe('Offline for at least this time.'),
  subscriptionsAbove: count.optional().describe('More subscriptions than this.'),
  queuedAbove: count.optional().describe('More queued messages than this.'),
})

const counted = int.min(0)
const summary = z.object({
  client: z.string().describe('Client ID.'),
  node: z.string(),
  state: z.enum(['online', 'offline']),
  since: z.iso.datetime().describe('When the client connected or, if it is offline, disconnected.'),
  user: z.string().optional(),
  tenant: z.string().optional(),
  address: z.string().optional().describe('Address and port of a connected client.'),
  fingerprint: z.string().optional().describe('SHA-256 fingerprint of the verified certificate of a connected client.'),
  subscriptions: counted,
  queued: counted.describe('Messages waiting to be sent.'),
  inflight: counted.describe('Messages sent but not yet acknowledged.'),
  bytes: counted.describe('Total size of these messages.'),
  unsentBytes: counted.describe('Data waiting to be written to the socket, including QoS 0 messages.'),
  sessionBytes: counted.describe('Memory used by the session itself, with its subscriptions and last will.'),
  totalBytes: counted.describe('The sum of `bytes`, `unsentBytes` and `sessionBytes`.'),
})

const qos = z.union([z.literal(0), z.literal(1), z.literal(2)])
export const subscriptionFields = {
  filter: z.string(),
  qos,
  noLocal: z.boolean(),
  retainAsPublished: z.boolean(),
  subscriptionId: int.optional(),
  conditions: z
    .array(z.object({ name: z.string(), value: z.string() }))
    .optional()
    .describe('The user properties that a property filter requires.'),
}

export const omittedFilters = z
  .object({ filters: counted, listedBy: z.string().describe('The route that lists all subscriptions.') })
  .exactOptional()
  .describe('Present if `filters` is incomplete.')

const details = summary.extend({
  expirySeconds: z.number().nullable().describe('How long the session is kept after a disconnect; null: forever.'),
  connection: z
    .object({
      protocol: z.enum(['3.1', '3.1.1', '5.0']),
      transport: z.string().describe('`tcp`, `tls`, `ws` or `wss`.'),
      tls: z.boolean(),
      keepAliveSeconds: counted,
      cleanStart: z.boolean(),
    })
    .exactOptional(),
  missingExpiry: missingExpiryField,
  will: z.object({ topic: z.string(), qos, retain: z.boolean(), delaySeconds: z.number() }).exactOptional(),
  filters: z.array(z.object(subscriptionFields)).describe('The oldest subscriptions: up to 10,000, or about 1 MiB.'),
  omitted: omittedFilters,
  limits: z.object({
    queueMessages: z.number(),
    queueBytes: z.number(),
    inflight: z.number().describe('The current in-flight window, which can grow if the client acknowledges quickly.'),
    subscriptions: z.number(),
    messagesPerSecond: z.number().optional().describe("The client's publish limit; absent if unlimited."),
    bytesPerSecond: z.number().optional(),
  }),
  disconnects: z
    .array(z.object({ at: z.iso.datetime(), address: z.string(), reason: z.string() }))
    .describe('The last three, newest first, for a client in the device registry.'),
})

// U+0000 and lone surrogates cannot be sent, and other control characters could confuse the logs of the client.
const sendable = /^[^\u0000-\u001f\u007f-\u009f\ud800-\udfff]*$/u
const disconnectFields = {
  reasonCode: z
    .literal([...disconnectReasons] as Reason[])
    .optional()
    .describe('DISCONNECT reason code (MQTT 5). Default: 152, administrative action.'),
  reason: z.string().max(1000).regex(sendable).optional().describe('DISCONNECT reason string (MQTT 5).'),
}
const will = 'Publish the last will, if there is one.'
const dryRun = z.boolean().default(false).describe('Only count the sessions.')
const selected = z.object({
  sessions: counted,
  online: counted.describe('Sessions whose client was connected.'),
  messages: counted.describe('Their queued and in-flight messages.'),
})

/** For the longest client id, in JSON. */
const bodyBytes = 400_000
const named = { id: z.string().describe('Client ID.'), ...ownerFields }
const anyLength = ', with a client ID of any length'

/** A request without a filter is refused, as it may be a mistake. */
function manySessions<Fields extends z.ZodRawShape>(fields: Fields) {
  const filters = filterFields(counted)
  return z
    .strictObject({ ...filters, ...fields, dryRun })
    .refine((body) => Object.keys(filters).some((name) => (body as Record<string, unknown>)[name] !== undefined), {
      error: 'specify at least one filter; {"client": "*"} selects all sessions',
    })
}

const byBody = { nodes: 'first', bodyBytes } as const
const many = { scope: 'operate', nodes: 'all', slow: true, answer: selected } as const
const one = { nodes: 'first', parameters: z.object({ id: z.string() }), query: z.object(ownerFields) } as const

export const sessionContract = contractOf(paths.sessions, () => ({
  list: listOf({
    summary: 'Lists sessions, both online and offline',
    scope: 'read',
    query: {
      ...filterFields(z.coerce.number().int().min(0)),
      sort: z.enum(sessionOrders).default('client').describe('`bytes` sorts by `totalBytes`.'),
      descending: z.stringbool().default(false),
      ignoreCase: z.stringbool().optional().describe('Ignore the case of letters in `client` and `user`.'),
      ...naturalQuery,
    },
    item: summary,
  }),
  showByPath: {
    ...one,
    summary: 'Returns a session with its subscriptions, limits and recent disconnects',
    scope: 'read',
    answer: details,
  },
  disconnectByPath: {
    ...one,
    summary: 'Disconnects a client. Its session is kept if it is persistent',
    scope: 'operate',
    body: z.strictObject(disconnectFields),
    answer: summary,
  },
  deleteByPath: {
    ...one,
    summary: 'Deletes a session with its subscriptions and queue, and disconnects its client',
    scope: 'operate',
    query: one.query.extend({ will: z.stringbool().default(true).describe(will) }),
    answer: summary,
  },
  show: {
    ...byBody,
    summary: `As GET /v1/sessions/{id}${anyLength}`,
    scope: 'read',
    body: z.strictObject(named),
    answer: details,
  },
  disconnect: {
    ...byBody,
    summary: `As POST /v1/sessions/{id}/disconnect${anyLength}`,
    scope: 'operate',
    body: z.strictObject({ ...named, ...disconnectFields }),
    answer: summary,
  },
  delete: {
    ...byBody,
    summary: `As DELETE /v1/sessions/{id}${anyLength}`,
    scope: 'operate',
    body: z.strictObject({ ...named, will: z.boolean().default(true).describe(will) }),
    answer: summary,
  },
  disconnectAll: {
    ...many,
    summary: 'Disconnects all clients that match the filters',
    body: manySessions(disconnectFields),
  },
  deleteAll: {
    ...many,
    summary: 'Deletes all sessions that match the filters',
    body: manySessions({ will: z.boolean().default(true).describe(will) }),
  },
  drain: {
    summary: 'Redirects clients to other nodes, longest-connected first; responds when finished',
    scope: 'operate',
    slow: true,
    body: z.strictObject({
      count: int.min(1).max(1000).describe('Maximum number of clients to disconnect.'),
      clientsPerSecond: z.number().min(0.1).max(1_000_000).default(100),
    }),
    answer: z.object({ disconnected: counted }),
  },
}))

export type SessionName = Infer<typeof named>
export type SessionSummary = Infer<typeof summary>
export type SubscriptionOptions = Infer<typeof subscriptionFields>
export type SessionDetails = Infer<typeof details>
export type DisconnectOptions = Infer<typeof disconnectFields>
export type SelectedSessions = Infer<typeof selected>

export type SessionFilter = Infer<ReturnType<typeof filterFields>> & {
  readonly id?: string | undefined
  readonly ignoreCase?: boolean | undefined
}
