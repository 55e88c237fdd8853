import { compileRules } from '../../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import type { Broker } from '../../../../src/broker/broker.ts'
import type { FieldValue } from '../../../../src/base/message/amqp/field-table.ts'
import { TestCluster, type TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { amqpOf, type AmqpTestClient, connectTo, startAmqp, tableOf, type TestChannel } from '../support/client.ts'

export const persistent = { properties: { deliveryMode: 2 } }

export function declare(channel: TestChannel, queue: string, args: Record<string, FieldValue> = {}): void {
  channel.call(methods.queueDeclare, { queue, durable: true, arguments: tableOf(args) })
}

export function confirming(client: AmqpTestClient): TestChannel {
  const channel = client.channel()
  channel.call(methods.confirmSelect)
  return channel
}

/** Empties a queue. */
export function textsIn(channel: TestChannel, queue: string): string[] {
  const texts: string[] = []
  for (let got = channel.get(queue); got; got = channel.get(queue)) texts.push(got.text)
  return texts
}

/** One broker without a disk, with the queue `q`. `look` is a channel of another connection. */
export function start(options?: Parameters<typeof startAmqp>[0]) {
  const started = startAmqp(options)
  const look = started.connect().channel()
  declare(look, 'q')
  return { ...started, look, client: started.connect(), broker: started.server.broker }
}

/** As `start`, with simulated disks. The queue and `look` are on the first node, and `client` is on the last. */
export function startOnDisk(nodes = ['a'], options?: TestClusterOptions) {
  const cluster = new TestCluster(nodes, { stores: 'disk', withBroker: amqpOf, ...options })
  const look = connectTo(cluster, nodes[0]!).channel()
  declare(look, 'q')
  return { cluster, look, client: connectTo(cluster, nodes.at(-1)!) }
}

export function denyPublishing(broker: Broker, ...topics: string[]): void {
  const who = { everybody: true } as const
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$queue/#', '$amqp/#'] },
    { effect: 'deny', who, actions: ['publish'], topics },
  ])
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}
