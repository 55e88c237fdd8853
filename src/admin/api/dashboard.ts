import { z } from 'zod'
import { successor } from './cluster.ts'
import { deviceLimit } from './device-limit.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf, type OfNodes } from './route.ts'
import { tokenScopes } from './scopes.ts'
import { nodeOverview } from './status.ts'

export const logIn = z.object({
  scope: z.enum(tokenScopes),
  limit: deviceLimit.optional().describe('The devices to which the caller is limited.'),
  user: z.string().optional().describe('Absent for a token.'),
  expiresAt: z.iso.datetime().optional().describe('Only for a cookie.'),
  node: z.string(),
  version: z.string(),
  webSockets: z.array(z.string()).describe('URLs of the WebSocket listeners.'),
})
export const credentials = z.union(
  [
    z.strictObject({ code: z.string() }),
    z.strictObject({ token: z.string() }),
    z.strictObject({ user: z.string(), password: z.string() }),
  ],
  'the body must contain either code or token, or user and password',
)

const own = { scope: 'read', direct: true } as const

export const logInContract = contractOf(paths.logIn, () => ({
  create: {
    ...own,
    summary: 'Logs a browser in with a code, a token or a password, and sets a cookie with the same scope',
    scope: 'public',
    body: credentials,
    answer: logIn,
  },
  methods: {
    ...own,
    summary: 'Reports whether password login is available',
    scope: 'public',
    answer: z.object({ password: z.boolean() }),
  },
  show: {
    ...own,
    summary: "Returns the caller's scope and user, and the WebSocket listeners",
    limited: 'Also returns the limit.',
    answer: logIn,
  },
  delete: {
    ...own,
    summary: 'Logs the browser out, and closes its event streams',
    limited: 'Affects only the caller.',
    answer: z.object({}),
  },
  code: {
    ...own,
    summary: "Creates a single-use login code, valid for 10 minutes, with the token's scope",
    limited: 'The login has the same limit.',
    answer: z.object({
      code: z.string(),
      expiresAt: z.iso.datetime(),
      publicUrl: z.string().optional().describe('The `admin.publicUrl` setting.'),
      lanAddress: z
        .string()
        .optional()
        .describe('With `admin.listen: lan`, an address of this machine in that network.'),
    }),
  },
}))

const standInOn = z
  .string()
  .optional()
  .describe('The node has stopped or failed, and the named node runs its stand-in.')

const link = z.object({
  node: z.string(),
  state: z.string(),
  draining: z.boolean().optional(),
  standInOn,
  up: z.boolean(),
  messagesIn: z.number().describe('Messages per second that were published on that node and forwarded to this one.'),
  queueMessages: int.describe('Messages queued on this node for that node.'),
  queueBytes: int,
})

const liveSample = nodeOverview.extend({
  rates: nodeOverview.shape.rates.describe('Per second, since the previous sample.'),
  state: z.string(),
  standInOn,
  successor,
  connections: int,
  queuedBytes: int,
  residentBytes: int,
  commits: z
    .object({
      perSecond: z.number(),
      meanMs: z.number(),
      p99Ms: z.number().describe('Upper bound of its histogram bucket.'),
    })
    .optional()
    .describe('Absent if nothing is stored.'),
  disk: z
    .object({ freeBytes: z.number(), totalBytes: z.number().optional() })
    .optional()
    .describe('The volume of the data directory. Absent if nothing is stored.'),
  unmatchedSys: int.optional().describe('The part of `messages.unmatched` that the broker published to `$SYS`.'),
  eventLoop: z.object({ utilization: z.number(), delayP99Ms: z.number(), delayMaxMs: z.number() }),
  links: z.array(link),
})
export type LiveSample = z.infer<typeof liveSample>

export const liveContract = contractOf(paths.live, () => ({
  feed: {
    summary:
      'Streams one server-sent event per second: like /v1/live/sample, with `at`, and `messagesOut` for each link',
    scope: 'read',
    direct: true,
    type: 'text/event-stream',
    answer: z.string(),
  },
  sample: {
    summary: "Returns each node's status, with its rates, commits, event loop and links since the previous sample",
    scope: 'read',
    nodes: 'all',
    answer: liveSample,
  },
}))

export type LiveLink = z.output<typeof link> & { readonly messagesOut: number }
export type LiveNode = Omit<LiveSample, 'links'> & { readonly node: string; readonly links: readonly LiveLink[] }
/** An event of `api.live.feed`. */
export type LiveEvent = OfNodes<LiveNode> & { readonly at: string }
