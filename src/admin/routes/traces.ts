import { z } from 'zod'
import { traceKinds, type TraceTarget, type Tracing } from '../../services/monitoring/trace.ts'
import { parseFilter } from '../../mqtt/topic.ts'
import { dateOf } from '../../platform/host.ts'
import { positionOf, positions } from '../positions.ts'
import { AdminProblem, parseField } from '../problem.ts'
import { route, type Route } from '../route.ts'

const target = {
  kind: z.enum(traceKinds),
  value: z.string().min(1).max(65_535).describe('A client id, a topic filter or an address.'),
}

const step = z.object({
  number: z.int(),
  at: z.string(),
  step: z.enum([
    ...(['CONNECT', 'SUBSCRIBE', 'UNSUBSCRIBE', 'PUBLISH', 'PUBACK', 'PUBREC', 'PUBCOMP'] as const),
    ...(['accepted', 'closed', 'routed', 'sent', 'queued', 'dropped', 'refused'] as const),
  ]),
  client: z.string(),
  remote: z.string().optional(),
  topic: z.string().optional(),
  qos: z.int().optional(),
  detail: z.string().optional(),
  payload: z.string().optional().describe('As text, or in hexadecimal if it is not UTF-8; at most 500 bytes.'),
})
export type TraceStepRecord = z.infer<typeof step>

/** Traces of all nodes. @param node the name of this one */
export function traceRoutes(tracing: Tracing, node: string): readonly Route[] {
  return [
    route({
      method: 'POST',
      path: '/v1/trace',
      summary: 'Starts to record the packets of a client, topic or address; ends after 30 s without a reader',
      // Topics and payloads of any client.
      scope: 'operate',
      nodes: 'all',
      body: z.strictObject({
        ...target,
        seconds: z.int().min(1).max(86_400).default(600).describe('Time limit.'),
        payloads: z.boolean().default(false),
      }),
      answer: z.object({ next: z.int().describe('Position for `after`.') }),
      handle: ({ body: { seconds, payloads, ...requested } }) => {
        const checked = checkedTarget(requested)
        if (!tracing.start(checked, seconds, payloads))
          throw new AdminProblem(409, 'too-many-traces', 'ten traces are active: wait for the end of one')
        return { next: tracing.read(checked, Infinity).next }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/trace',
      summary: 'What a trace has recorded',
      scope: 'operate',
      nodes: 'all',
      query: z.object({ ...target, after: positions }),
      answer: z.object({
        steps: z.array(step),
        next: z.int().describe('Position for `after`.'),
        missed: z.boolean().describe('Later steps than `after` are no longer in memory.'),
        running: z.boolean().describe('False: the trace has ended, or was not started on this node.'),
      }),
      handle: ({ query: { after, ...requested } }) => {
        const { steps, ...rest } = tracing.read(checkedTarget(requested), positionOf(after, node) ?? 0)
        return { ...rest, steps: steps.map(({ wallMs, ...one }) => ({ at: dateOf(wallMs).toISOString(), ...one })) }
      },
    }),
  ]
}

/** @throws AdminProblem 400 */
function checkedTarget(requested: TraceTarget): TraceTarget {
  if (requested.kind !== 'topic') return requested
  return { kind: 'topic', value: parseField('value', () => parseFilter(requested.value)).filter }
}
