import { streamDefaults } from '../../../src/destinations/definition.ts'
import { actions, compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Topology } from '../amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../amqp/support/client.ts'
import { kafkaOf } from '../kafka/support/client.ts'
import { Consumer } from '../kafka/support/consumer.ts'
import { connectTo as connectStomp, stompOf } from '../stomp/support/client.ts'

export const everything: Rule = {
  effect: 'allow',
  who: { everybody: true },
  actions,
  topics: ['#', '$queue/#', '$stream/#', '$amqp/#'],
}
export const streamType = { 'x-queue-type': 'stream' }

/** The nodes `a` and `b`, with all four protocols. */
export function startCluster(): TestCluster {
  const cluster = new TestCluster(['a', 'b'], {
    logIns: true,
    withBroker(broker) {
      for (const serverOf of [amqpOf, stompOf, kafkaOf]) serverOf(broker)
    },
  })
  cluster.run(3000)
  return cluster
}

let scenes = 0

/** One attempt of the user `user` on a node, with names of its own. What exists before it is on node `a`. */
export class Scene {
  readonly name = `n${++scenes}`
  readonly exchange = `${this.name}-exchange`
  readonly other = `${this.name}-other`

  constructor(
    readonly cluster: TestCluster,
    readonly node: string,
  ) {
    this.permit([everything])
  }

  permit(rules: readonly Rule[]): void {
    const policies = [compileRules(rules)]
    for (const { broker } of this.cluster.machines.values())
      broker.replacePermissions({ policies, named: (user) => ({ user }) })
  }

  amqp(username = 'user', node = this.node): Topology {
    return new Topology(connectTo(this.cluster, node, { username }).channel())
  }

  stomp() {
    return connectStomp(this.cluster, this.node, { login: 'user', passcode: 'x', 'client-id': this.name })
  }

  mqtt() {
    return this.cluster.client(this.node, this.name, { username: 'user', password: 'x', acks: false })
  }

  kafka(user = 'user', node = this.node): Consumer {
    return new Consumer(this.cluster, node, user)
  }

  /** Declares both exchanges. */
  withExchanges(type = 'fanout', user = 'owner'): Topology {
    return this.amqp(user, 'a').exchange(this.exchange, type).exchange(this.other, 'fanout')
  }

  /** Declares a queue or stream that is bound with the key `1`, and has one message. */
  withQueue(fields = {}, user = 'owner', type = 'fanout'): void {
    const { name, exchange } = this
    this.withExchanges(type, user).queue(name, fields).bind(name, exchange, '1').publish(exchange, '1')
  }

  withOperatorStream(): void {
    this.cluster.machine('a').broker.destinations.declare(`$stream/${this.name}`, streamDefaults, 'api')
    this.cluster.run(300)
  }

  /** The queue or stream with its name. */
  get hosted() {
    return [...this.cluster.machines.values()]
      .flatMap(({ broker }) => ['$queue/', '$stream/'].map((kind) => broker.destinations.hosted.get(kind + this.name)))
      .find((one) => one !== undefined)
  }

  /** All that a refused operation must leave as it is. */
  get state(): string {
    const { hosted } = this
    const { exchanges, index } = this.cluster.machine('a').broker.destinations.bindings
    return JSON.stringify({
      definition: hosted?.state.definition,
      messages: hosted?.destination.messages,
      exchanges: [this.exchange, this.other].map((name) => exchanges.find('', name)),
      bindings: [...index.from('', this.exchange).keys()],
    })
  }
}
