import type { DeclaredQueue } from '../../../admin/api/declared-queues.ts'
import { allOf, api, type ApiCall } from '../../../admin/api/index.ts'

/** The durable queues and streams of AMQP clients. Nobody can declare one that the broker has named. */
export async function readDeclaredQueues(call: ApiCall): Promise<DeclaredQueue[]> {
  const queues = await allOf((page) => call(api.queues.list, page))
  const streams = await allOf((page) => call(api.streams.list, page))
  return [...queues, ...streams].flatMap(({ name: nameWithTenant, amqp }) => {
    if (!amqp?.durable || amqp.name.startsWith('amq.')) return []
    const { name, autoDelete, policy = {} } = amqp
    return { tenant: nameWithTenant.split('@')[1], name, autoDelete, arguments: amqp.arguments, policy }
  })
}
