import { positionOf } from '../../api/positions.ts'
import { traceContract } from '../../api/traces.ts'
import type { TraceTarget, Tracing } from '../../services/monitoring/trace.ts'
import { parseFilter } from '../../mqtt/topic.ts'
import { dateOf } from '../../platform/host.ts'
import { AdminProblem, parseField } from '../problem.ts'
import { bind, type Route } from '../route.ts'

/** Traces of all nodes. @param node the name of this one */
export function traceRoutes(tracing: Tracing, node: string): readonly Route[] {
  return bind(traceContract, {
    start: ({ body: { seconds, payloads, ...requested } }) => {
      const checked = checkedTarget(requested)
      if (!tracing.start(checked, seconds, payloads))
        throw new AdminProblem(409, 'too-many-traces', 'ten traces are active: wait for the end of one')
      return { next: tracing.read(checked, Infinity).next }
    },
    read: ({ query: { after, ...requested } }) => {
      const { steps, ...rest } = tracing.read(checkedTarget(requested), positionOf(after, node) ?? 0)
      return { ...rest, steps: steps.map(({ wallMs, ...one }) => ({ at: dateOf(wallMs).toISOString(), ...one })) }
    },
  })
}

/** @throws AdminProblem 400 */
function checkedTarget(requested: TraceTarget): TraceTarget {
  if (requested.kind !== 'topic') return requested
  return { kind: 'topic', value: parseField('value', () => parseFilter(requested.value)).filter }
}
