import { z } from 'zod'
import { eventTypes } from '../../clients/monitoring/event-types.ts'
import { traceKinds } from '../../clients/monitoring/trace.ts'
import { int, pageLimit } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

/**
 * Query parameter of live data: where each node continues. Nodes number their data separately.
 *
 *   after=a:17,b:4     only what is behind 17 on node a, and behind 4 on node b; all other nodes: the latest
 *   after=17           on every node
 */
const positions = z
  .string()
  .optional()
  .transform((text, context) => {
    const parsed = new Map<string, number>()
    for (const part of text === undefined ? [] : text.split(',')) {
      const [, node = '', number] = /^(?:([a-z0-9-]+):)?([0-9]{1,16})$/.exec(part) ?? []
      if (number === undefined) {
        context.addIssue('must be a number, or a number for each node: a:17,b:4')
        return z.NEVER
      }
      parsed.set(node, Number(number))
    }
    return parsed
  })
  .describe(
    'Return only later entries: `next` from the previous response, as `node:next` for each node, joined by commas.',
  )

/** The position for one node. */
export function positionOf(given: ReadonlyMap<string, number>, node: string): number | undefined {
  return given.get(node) ?? given.get('')
}

const event = z.object({
  number: int,
  at: z.string().describe('Time in UTC.'),
  type: z.enum(eventTypes),
  client: z.string().describe('Empty: no client is known.'),
  user: z.string().optional().describe('For rejections and broker-initiated disconnects. An unknown user is omitted.'),
  tenant: z.string().optional(),
  remote: z.string().optional().describe("The client's address and port."),
  by: z.string().optional().describe('For `taken-over`: the address that now holds the client ID, or `node NAME`.'),
  packet: z.enum(['CONNECT', 'SUBSCRIBE', 'PUBLISH']).optional().describe('For `refused`: what the client sent.'),
  topic: z.string().optional(),
  reason: z.string().optional(),
  detail: z.string().optional().describe('The cause of a rejection or disconnect, with the offending value.'),
  remedy: z.string().optional().describe('The configuration key or the command that changes the outcome.'),
  count: int.describe('Repeats within one second are combined into one event.'),
})
export type EventRecord = z.infer<typeof event>

export const eventContract = contractOf(paths.events, () => ({
  list: {
    summary: 'Lists recent connections, rejections, takeovers, dropped messages and limits that were reached',
    scope: 'read',
    nodes: 'all',
    query: z.object({
      after: positions,
      type: z.enum(eventTypes).optional(),
      client: z.string().optional().describe('Client ID.'),
      limit: pageLimit.describe('Maximum number of events per node.'),
    }),
    answer: z.object({
      events: z.array(event).describe('Oldest first.'),
      next: int.describe('Position for `after`.'),
      missed: z.boolean().describe('Some events since `after` are no longer in memory.'),
    }),
  },
}))

const target = {
  kind: z.enum(traceKinds),
  value: z.string().min(1).max(65_535).describe('A client ID, a topic filter or an address.'),
}

const step = z.object({
  number: int,
  at: z.string(),
  step: z.enum([
    ...(['CONNECT', 'SUBSCRIBE', 'UNSUBSCRIBE', 'PUBLISH', 'PUBACK', 'PUBREC', 'PUBCOMP'] as const),
    ...(['accepted', 'closed', 'routed', 'sent', 'queued', 'dead-letter', 'dropped', 'refused'] as const),
  ]),
  client: z.string(),
  remote: z.string().optional(),
  topic: z.string().optional(),
  qos: int.optional(),
  detail: z.string().optional(),
  payload: z.string().optional().describe('As text, or in hexadecimal if it is not UTF-8; at most 500 bytes.'),
})
export type TraceStepRecord = z.infer<typeof step>

export const traceContract = contractOf(paths.traces, () => ({
  start: {
    summary: 'Starts tracing the packets of a client, topic or address; stops after 30 s without a reader',
    // Topics and payloads of any client.
    scope: 'inspect',
    nodes: 'all',
    body: z.strictObject({
      ...target,
      seconds: int.min(1).max(86_400).default(600).describe('Time limit.'),
      payloads: z.boolean().default(false),
    }),
    answer: z.object({ next: int.describe('Position for `after`.') }),
  },
  read: {
    summary: 'Returns what a trace has recorded',
    scope: 'inspect',
    nodes: 'all',
    query: z.object({ ...target, after: positions }),
    answer: z.object({
      steps: z.array(step),
      next: int.describe('Position for `after`.'),
      missed: z.boolean().describe('Some steps since `after` are no longer in memory.'),
      running: z.boolean().describe('False: the trace has ended, or was not started on this node.'),
    }),
  },
}))
