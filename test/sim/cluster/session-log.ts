import { creationIdOf } from '../../../src/cluster/handover/epochs.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import type { ClusterSimulation } from './simulation.ts'

/** A session in the cluster, on whichever nodes it is. */
interface Lifetime {
  /** Undefined for a copy that was given up with its node. */
  readonly creationId: number | undefined
  readonly fromSeq: number
  /** Infinity while a node has it, running or not. */
  toSeq: number
  readonly nodes: Set<NodeId>
  /** It existed when a node carried out a clean start of its client. */
  isCleaned: boolean
}

/** Observes the sessions that each client id really has. A client cannot know when it has two. */
export class SessionLog {
  readonly #lifetimes = new Map<string, Lifetime[]>()
  readonly #simulation: ClusterSimulation

  constructor(simulation: ClusterSimulation) {
    this.#simulation = simulation
    for (const node of simulation.nodes) this.watch(node)
  }

  /** Call it after each start of the node. */
  watch(node: NodeId): void {
    const { broker, cluster } = this.#simulation.machine(node)
    const { sessions } = broker
    for (const { options } of this.#simulation.clients) this.#update(node, options.id)
    sessions.listeners.onChange((id) => this.#update(node, id))
    const locate = cluster.locateSession.bind(cluster)
    cluster.locateSession = (request, then) =>
      locate(request, (decision) => {
        if (request.clean && 'epoch' in decision) this.#cleanStart(request.clientId)
        then(decision)
      })
    const startHandover = sessions.startHandover.bind(sessions)
    sessions.startHandover = (id, clean, to) => {
      if (clean) this.#cleanStart(id)
      return startHandover(id, clean, to)
    }
  }

  /** The node was evicted or has lost its disk. An older copy of one of its sessions continues independently. */
  givesUp(node: NodeId): void {
    for (const all of this.#lifetimes.values())
      for (const lifetime of all.filter(({ nodes }) => nodes.has(node)))
        all.push({ ...lifetime, creationId: undefined, nodes: new Set() })
  }

  /** The nodes that have this session, running or not. */
  nodesOf(clientId: string, epoch: number): NodeId[] {
    return [...(this.#of(clientId).find(({ creationId }) => creationId === creationIdOf(epoch))?.nodes ?? [])]
  }

  /** The number of sessions that the client had at some time between these events. */
  count(clientId: string, fromSeq: number, toSeq: number): number {
    return this.#of(clientId).filter((one) => one.fromSeq <= toSeq && one.toSeq >= fromSeq).length
  }

  /** Whether the client had two sessions at the same time, between these events. */
  hadTwo(clientId: string, fromSeq: number, toSeq = Infinity): boolean {
    const all = this.#of(clientId).filter((one) => one.fromSeq <= toSeq && one.toSeq >= fromSeq)
    return all.some((one) =>
      all.some((other) => one !== other && one.fromSeq < other.toSeq && other.fromSeq < one.toSeq),
    )
  }

  /** Whether a clean start may still end the session that this node has. */
  isCleaned(clientId: string, node: NodeId): boolean {
    return this.#of(clientId).some(({ nodes, isCleaned }) => isCleaned && nodes.has(node))
  }

  #of(clientId: string): Lifetime[] {
    if (!this.#lifetimes.has(clientId)) this.#lifetimes.set(clientId, [])
    return this.#lifetimes.get(clientId)!
  }

  #update(node: NodeId, clientId: string): void {
    const { time, clients } = this.#simulation
    const epoch = this.#simulation.machine(node).broker.sessions.get(clientId)?.epoch ?? 0
    const creationId = epoch === 0 ? -1 : creationIdOf(epoch)
    const all = this.#of(clientId)
    for (const one of all)
      if (one.creationId !== creationId && one.nodes.delete(node) && one.nodes.size === 0) one.toSeq = time.seq
    if (epoch === 0) return
    let lifetime = all.find((one) => one.creationId === creationId)
    if (!lifetime)
      all.push((lifetime = { creationId, fromSeq: time.seq, toSeq: 0, nodes: new Set(), isCleaned: false }))
    lifetime.toSeq = Infinity
    lifetime.nodes.add(node)
    clients.find(({ options }) => options.id === clientId)?.session.homes.add(node)
  }

  #cleanStart(clientId: string): void {
    for (const lifetime of this.#of(clientId)) lifetime.isCleaned = true
    this.#simulation.clients.find(({ options }) => options.id === clientId)?.losesSubscriptions(() => true)
  }
}
