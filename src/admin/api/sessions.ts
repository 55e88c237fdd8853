import { z } from 'zod'
import { disconnectReasons, type Reason } from '../../base/message/reason.ts'
import { int, missingExpiryField } from './fields.ts'
import { listOf, naturalQuery } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

export const sessionOrders = ['client', 'since', 'queued', 'inflight', 'subscriptions', 'bytes'] as const
export type SessionOrder = (typeof sessionOrders)[number]

const wildcard = '`*` stands for any characters.'
const ownerFields = {
  tenant: z.string().optional().describe('Tenant of the client.'),
  user: z.string().optional().describe('User name; needed only when each user has client ids of its own.'),
}

/** @param count a whole number: in a query it is a text */
const filterFields = (count: z.ZodType<number>) => ({
  client: z.string().optional().describe(`Client id. ${wildcard}`),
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
  client: z.string().describe('Client id.'),
  node: z.string(),
  state: z.enum(['online', 'offline']),
  since: z.iso.datetime().describe('When the client connected or, if it is offline, disconnected.'),
  user: z.string().optional(),
  tenant: z.string().optional(),
  address: z.string().optional().describe('Address and port of a connected client.'),
  fingerprint: z.string().optional().describe('SHA-256 fingerprint of the verified certificate of a connected client.'),
  subscriptions: counted,
  queued: counted.describe('Messages that were not sent yet.'),
  inflight: counted.describe('Messages that were sent and not acknowledged.'),
  bytes: counted.describe('Bytes of all these messages.'),
  // Nodes of earlier releases do not send these.
  unsentBytes: counted.optional().describe('Data that waits for the socket, including messages with QoS 0.'),
  sessionBytes: counted.optional().describe('Memory of the session itself, with its subscriptions and will.'),
  totalBytes: counted.optional().describe('The sum of `bytes`, `unsentBytes` and `sessionBytes`.'),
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
    .describe('The user properties that a property filter asks for.'),
}

export const omittedFilters = z
  .object({ filters: counted, listedBy: z.string().describe('The route that lists all subscriptions.') })
  .exactOptional()
  .describe('Present if `filters` is incomplete.')

const details = summary.extend({
  expirySeconds: z.number().nullable().describe('Time that the session is kept after a disconnect; null: forever.'),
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
    inflight: z.number().describe('The present window, which can grow if the client acknowledges quickly.'),
    subscriptions: z.number(),
    messagesPerSecond: z.number().optional().describe('What the client may publish; absent: no limit.'),
    bytesPerSecond: z.number().optional(),
  }),
  disconnects: z
    .array(z.object({ at: z.iso.datetime(), address: z.string(), reason: z.string() }))
    .describe('The last three of a client in the list of devices, the latest first.'),
})

// U+0000 and lone surrogates cannot be sent, and other control characters could confuse the logs of the client.
const sendable = /^[^\u0000-\u001f\u007f-\u009f\ud800-\udfff]*$/u
const disconnectFields = {
  reasonCode: z
    .literal([...disconnectReasons] as Reason[])
    .optional()
    .describe('Reason code of DISCONNECT (MQTT 5). Default: 152, administrative action.'),
  reason: z.string().max(1000).regex(sendable).optional().describe('Reason string of DISCONNECT (MQTT 5).'),
}
const will = 'Publish the will, if there is one.'
const dryRun = z.boolean().default(false).describe('Only count the sessions.')
const selected = z.object({
  sessions: counted,
  online: counted.describe('Those whose client was connected.'),
  messages: counted.describe('Their queued and in-flight messages.'),
})

/** For the longest client id, in JSON. */
const bodyBytes = 400_000
const named = { id: z.string().describe('Client id.'), ...ownerFields }
const anyLength = ', with a client id of any length'

/** A request without a filter is refused, as it may be a mistake. */
function manySessions<Fields extends z.ZodRawShape>(fields: Fields) {
  const filters = filterFields(counted)
  return z
    .strictObject({ ...filters, ...fields, dryRun })
    .refine((body) => Object.keys(filters).some((name) => (body as Record<string, unknown>)[name] !== undefined), {
      error: 'give at least one filter; {"client": "*"} selects all sessions',
    })
}

const byBody = { nodes: 'first', bodyBytes } as const
const many = { scope: 'operate', nodes: 'all', slow: true, answer: selected } as const
const one = { nodes: 'first', parameters: z.object({ id: z.string() }), query: z.object(ownerFields) } as const

export const sessionContract = contractOf(paths.sessions, () => ({
  list: listOf({
    summary: 'Sessions, connected or not',
    scope: 'read',
    query: {
      ...filterFields(z.coerce.number().int().min(0)),
      sort: z.enum(sessionOrders).default('client').describe('`bytes` sorts by `totalBytes`.'),
      descending: z.stringbool().default(false),
      ...naturalQuery,
    },
    item: summary,
  }),
  showByPath: {
    ...one,
    summary: 'A session with its subscriptions, limits and last disconnects',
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
    summary: 'Ends a session: its client is disconnected, its subscriptions and queue are deleted',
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
    summary: 'Ends all sessions that match the filters',
    body: manySessions({ will: z.boolean().default(true).describe(will) }),
  },
  drain: {
    summary: 'Sends clients to other nodes, those first that connected first; answers at the end',
    scope: 'operate',
    slow: true,
    body: z.strictObject({
      count: int.min(1).max(1000).describe('Most clients to disconnect.'),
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

export type SessionFilter = Infer<ReturnType<typeof filterFields>> & { readonly id?: string | undefined }
