import { z } from 'zod'
import { traceKinds } from '../services/monitoring/trace.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { positions } from './positions.ts'
import { contractOf } from './route.ts'

const target = {
  kind: z.enum(traceKinds),
  value: z.string().min(1).max(65_535).describe('A client id, a topic filter or an address.'),
}

const step = z.object({
  number: int,
  at: z.string(),
  step: z.enum([
    ...(['CONNECT', 'SUBSCRIBE', 'UNSUBSCRIBE', 'PUBLISH', 'PUBACK', 'PUBREC', 'PUBCOMP'] as const),
    ...(['accepted', 'closed', 'routed', 'sent', 'queued', 'dropped', 'refused'] as const),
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
    summary: 'Starts to record the packets of a client, topic or address; ends after 30 s without a reader',
    // Topics and payloads of any client.
    scope: 'operate',
    nodes: 'all',
    body: z.strictObject({
      ...target,
      seconds: int.min(1).max(86_400).default(600).describe('Time limit.'),
      payloads: z.boolean().default(false),
    }),
    answer: z.object({ next: int.describe('Position for `after`.') }),
  },
  read: {
    summary: 'What a trace has recorded',
    scope: 'operate',
    nodes: 'all',
    query: z.object({ ...target, after: positions }),
    answer: z.object({
      steps: z.array(step),
      next: int.describe('Position for `after`.'),
      missed: z.boolean().describe('Later steps than `after` are no longer in memory.'),
      running: z.boolean().describe('False: the trace has ended, or was not started on this node.'),
    }),
  },
}))
