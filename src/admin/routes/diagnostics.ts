import { diagnosticsContract } from '../api/diagnostics.ts'
import { eventContract, positionOf, traceContract } from '../api/events.ts'
import { parseFilter, type QoS } from '../../base/message/topic.ts'
import { timeText } from '../../base/platform/host.ts'
import type { EventLog } from '../../clients/monitoring/events.ts'
import type { TraceTarget, Tracing } from '../../clients/monitoring/trace.ts'
import { accountOfNode, accountsOfClients, accountsOfTopics } from '../messages/accounting.ts'
import type { BusiestSampler } from '../sessions/busiest.ts'
import { AdminProblem, parseField } from '../http/problem.ts'
import { inSlices } from '../../base/util/steps.ts'
import { bind, type Route } from '../http/route.ts'
import { slowClients } from '../sessions/slow.ts'
import { overviewOf, type OverviewParts } from '../status.ts'
import { explainDelivery, explainPublish, type PossibleMessage } from '../messages/why.ts'

/** What happens to messages: explanations, sums and slow clients. @param node the name of this one */
export function messageRoutes(parts: OverviewParts, sampler: BusiestSampler, node: string): readonly Route[] {
  const { broker } = parts
  const { sessions, ledger } = broker
  return bind(diagnosticsContract, {
    why: async ({ query }) => {
      const steps = explainDelivery(broker, query.client, query.tenant, query as PossibleMessage)
      return { node, ...(await inSlices(steps, broker.parts.clock)) }
    },
    whyPublisher: ({ query }) => ({
      node,
      ...explainPublish(broker, query.tenant, { ...query, qos: query.qos as QoS }),
    }),
    accounting: ({ query }) => ({ ...accountOfNode(ledger), topics: accountsOfTopics(ledger, query.topics) }),
    clientAccounting: ({ query }) => accountsOfClients(sessions, query),
    slow: ({ query }) => slowClients(sessions, query),
    status: () => overviewOf(parts),
    top: ({ query }) => sampler.read(query.limit),
  })
}

/** Recent events of all nodes. @param node the name of this one */
export function eventRoutes(events: EventLog, node: string): readonly Route[] {
  return bind(eventContract, {
    list: ({ query: { after, ...query } }) => {
      const { events: found, ...page } = events.read({ ...query, after: positionOf(after, node) })
      return { ...page, events: found.map(dated) }
    },
  })
}

/** Traces of all nodes. @param node the name of this one */
export function traceRoutes(tracing: Tracing, node: string): readonly Route[] {
  return bind(traceContract, {
    start: ({ body: { seconds, payloads, ...requested } }) => {
      const checked = checkedTarget(requested)
      if (!tracing.start(checked, seconds, payloads))
        throw new AdminProblem(409, 'too-many-traces', 'ten traces are already active: wait for one to finish')
      return { next: tracing.read(checked, Infinity).next }
    },
    read: ({ query: { after, ...requested } }) => {
      const { steps, ...rest } = tracing.read(checkedTarget(requested), positionOf(after, node) ?? 0)
      return { ...rest, steps: steps.map(dated) }
    },
  })
}

/** @throws AdminProblem 400 */
function checkedTarget(requested: TraceTarget): TraceTarget {
  if (requested.kind !== 'topic') return requested
  return { kind: 'topic', value: parseField('value', () => parseFilter(requested.value)).filter }
}

function dated<Item extends { readonly wallMs: number }>({ wallMs, ...rest }: Item) {
  return { at: timeText(wallMs), ...rest }
}
