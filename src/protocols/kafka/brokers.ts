import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls, type NodeCallsContext, servingJson } from '../../coordination/port/node-calls.ts'
import { hashOf } from '../../base/util/hash.ts'
import { type Outcome, topicCall, type TopicRequest } from './admin/topic-call.ts'
import type { Done } from './admin/topic-changes.ts'

export interface KafkaEndpoint {
  readonly nodeId: number
  readonly host: string
  readonly port: number
}

/** Another node announces the same address as this one, so clients reach only one of them. */
export interface SharedEndpoint extends Pick<KafkaEndpoint, 'host' | 'port'> {
  readonly node: string
}

/** Followed by the name of a node. No listener has this name. */
const standInKey = 'stand-in '

/**
 * The nodes as Kafka clients see them. Each announces `LISTENER HOST` with the port as the value.
 * A client gets the addresses of the listeners that have the same name as its own.
 *
 * A stand-in announces the node that runs it. It is not among `nodes`, so nobody makes it a coordinator.
 */
export class KafkaBrokers {
  /** The name of this node; empty without a cluster. */
  readonly self: string
  /** Answers the `call` of another node. */
  onCall: ((request: TopicRequest, answer: Done) => void) | undefined
  /** This node no longer names itself as a leader. */
  isWithdrawn = false
  readonly #calls: NodeCalls
  readonly #channel: Channel
  /** By listener and node. */
  readonly #endpoints = new Map<string, KafkaEndpoint>()
  readonly #ownListeners = new Set<string>()
  /** The node that runs each stand-in. */
  readonly #runners = new Map<string, string>()
  readonly #isStandIn: boolean

  /** @param runner for a stand-in: the node that runs it */
  constructor(context: NodeCallsContext, runner: string | undefined) {
    this.#calls = new NodeCalls(ChannelKind.kafkaBrokers, context, {
      called: servingJson(topicCall, (request, answer) => this.onCall?.(request, answer)),
      announced: (node, key, value) =>
        key.startsWith(standInKey)
          ? this.#noteRunner(node, key.slice(standInKey.length), value)
          : this.#note(node, key, value),
    })
    this.#channel = this.#calls.channel
    this.self = this.#channel.self
    this.#isStandIn = runner !== undefined
    if (runner === undefined) return
    this.withdraw()
    this.#channel.announce(standInKey + runner, 1)
  }

  /** The other nodes send no more clients here. A client waits longer after each connection that is refused. */
  withdraw(): void {
    this.isWithdrawn = true
    this.#channel.announce('', 0)
  }

  advertise(listenerName: string, host: string, port: number): void {
    this.#ownListeners.add(listenerName)
    this.#channel.announce(`${listenerName} ${host}`, port)
    this.#note(this.self, `${listenerName} ${host}`, port)
  }

  /** The reachable nodes with a Kafka listener, including this one unless it is a stand-in. */
  nodes(): readonly string[] {
    return this.#isStandIn ? this.#channel.nodes() : [this.self, ...this.#channel.nodes()]
  }

  /** The reachable nodes and stand-ins that answer calls for their partitions, including this one. */
  nodesAndStandIns(): readonly string[] {
    const standIns = this.#channel.members().filter(({ node, isReachable }) => isReachable && this.#runners.has(node))
    return [...new Set([this.self, ...this.#channel.nodes(), ...standIns.map(({ node }) => node)])]
  }

  /** The node whose listeners serve the partitions of a node or of its stand-in. */
  serverOf(node: string): string {
    return this.#runners.get(node) ?? node
  }

  /** Undefined: the node has no listener for this client. */
  endpointOf(node: string, { listenerName }: { readonly listenerName: string }): KafkaEndpoint | undefined {
    return this.#endpoints.get(`${listenerName} ${node}`)
  }

  *sharedEndpoints(): Iterable<SharedEndpoint> {
    for (const listenerName of this.#ownListeners) {
      const own = this.endpointOf(this.self, { listenerName })
      if (own === undefined) continue
      for (const node of this.#channel.nodes()) {
        const other = this.endpointOf(node, { listenerName })
        if (other?.port === own.port && other.host.toLowerCase() === own.host.toLowerCase())
          yield { node, host: own.host, port: own.port }
      }
    }
  }

  /** @param then gets undefined if the node does not answer */
  call(node: string, request: TopicRequest, timeoutMs: number, then: (outcome: Outcome | undefined) => void): void {
    if (this.nodesAndStandIns().includes(node)) this.#calls.callJson(node, timeoutMs, topicCall, request, then)
    else then(undefined)
  }

  #noteRunner(node: string, runner: string, value: number): void {
    if (value !== 0) this.#runners.set(node, runner)
    else if (this.#runners.get(node) === runner) this.#runners.delete(node)
  }

  #note(node: string, announced: string, port: number): void {
    const [listenerName, host = ''] = announced.split(' ')
    const key = `${listenerName} ${node}`
    if (port !== 0) this.#endpoints.set(key, { nodeId: brokerIdOf(node), host, port })
    else if (this.#endpoints.get(key)?.host === host) this.#endpoints.delete(key)
  }
}

/** Below 2^30, because the Java client subtracts it from 2^31 - 1 to name its connection to a coordinator. */
function brokerIdOf(node: string): number {
  return node === '' ? 1 : hashOf(node) >>> 2
}
