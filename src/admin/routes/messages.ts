import { diagnosticsContract } from '../../api/diagnostics.ts'
import type { QoS } from '../../mqtt/topic.ts'
import { dateOf } from '../../platform/host.ts'
import { accountOfNode, accountsOfClients, accountsOfTopics } from '../accounting.ts'
import { BusiestSampler } from '../busiest.ts'
import { bind, type Route } from '../route.ts'
import { slowClients } from '../slow.ts'
import { overviewOf, type OverviewParts } from '../status.ts'
import { explainDelivery, explainPublish } from '../why.ts'

/** What happens to messages: explanations, sums and slow clients. @param node the name of this one */
export function messageRoutes(parts: OverviewParts, node: string): readonly Route[] {
  const { broker } = parts
  const { sessions, ledger } = broker
  const sampler = new BusiestSampler(broker)
  return bind(diagnosticsContract, {
    why: ({ query: { client, tenant, qos, ...message } }) => {
      const { checks, recent } = explainDelivery(broker, client, tenant, { ...message, qos: qos as QoS })
      const dated = recent.map(({ wallMs, ...rest }) => ({
        ...rest,
        ...(wallMs !== undefined && { at: dateOf(wallMs).toISOString() }),
      }))
      return { node, checks, recent: dated }
    },
    whyPublisher: ({ query: { tenant, qos, ...message } }) => {
      return { node, ...explainPublish(broker, tenant, { ...message, qos: qos as QoS }) }
    },
    accounting: ({ query }) => ({ ...accountOfNode(ledger), topics: accountsOfTopics(ledger, query.topics) }),
    clientAccounting: ({ query }) => accountsOfClients(sessions, query),
    slow: ({ query }) => slowClients(sessions, query),
    status: () => overviewOf(parts),
    top: ({ query }) => sampler.read(query.limit),
  })
}
