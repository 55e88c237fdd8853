import { vi } from 'vitest'
import { MessageRouter } from '../../../src/broker/publish/message-router.ts'
import { LostSubscribers } from '../../../src/cluster/forwarding/lost-subscribers.ts'
import { NodeQueue } from '../../../src/cluster/forwarding/node-queue.ts'
import { OutgoingStream } from '../../../src/cluster/forwarding/stream.ts'
import type { Message } from '../../../src/base/message/message.ts'
import { clusterControl } from '../../../src/admin/cluster/cluster-control.ts'
import type { ClusterControl } from '../../../src/admin/cluster/control.ts'
import { AdminProblem } from '../../../src/admin/http/problem.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import type { ClusterSimulation } from './simulation.ts'
import { unpacked } from '../../store/unpacked.ts'

/** Evicts nodes as `docs/reference/cluster.md` describes, through the admin interface, and checks the reported results. */
export class Operator {
  /** Nodes that were lost with their disks and have not returned. */
  readonly lost = new Set<NodeId>()
  /** A message was kept for the subscribers of an evicted node, or of a lost disk. */
  hasKept = false
  readonly #everLost = new Set<NodeId>()
  /** Running nodes that have learned of their eviction. */
  readonly evicted = new Set<NodeId>()
  /** Nodes that were evicted since their last start, and the nodes that evicted them and still know it. */
  readonly #givenUp = new Map<NodeId, Set<NodeId>>()
  #hasEvicted = false
  readonly #controls = new Map<NodeId, ClusterControl>()
  /** The number of copies that each process has discarded. */
  readonly #evictions = new Map<ClusterControl, number>()
  readonly #simulation: ClusterSimulation

  constructor(simulation: ClusterSimulation) {
    this.#simulation = simulation
    for (const node of simulation.nodes) this.watch(node)
  }

  /** Crashes a machine and destroys its disk, unless it is the last one. */
  lose(node: NodeId): void {
    const simulation = this.#simulation
    if (this.lost.has(node) || simulation.present.length === 1) return
    simulation.crash(node, 'kill', false)
    simulation.print(`the disk of ${node} is lost`)
    simulation.inspect(node, (found, store) => {
      const clients = simulation.losses.disk(found, store)
      const others = this.#runningNodes.map((other) => simulation.machine(other).broker)
      for (const message of unpacked(found.retained))
        simulation.losses.onlyRetained(
          node,
          message,
          others.map(({ retained }) => retained),
        )
      for (const id of clients) this.#copyLost(id)
    })
    simulation.sessions.givesUp(node)
    simulation.machine(node).replaceDisk()
    this.lost.add(node)
    this.#everLost.add(node)
  }

  /** Kind 3: of a session on a lost disk, only what running nodes have remains. */
  #copyLost(id: string): void {
    const simulation = this.#simulation
    const client = simulation.clients.find(({ options }) => options.id === id)
    if (!this.#runningNodes.some((other) => simulation.machine(other).broker.sessions.get(id))) client?.sessionLost()
    else client?.losesSubscriptions((one) => !this.#runningNodes.some((other) => simulation.has(other, one)))
  }

  /** Asks one node after the other to evict a node, until one accepts. */
  evict(node: NodeId): void {
    const simulation = this.#simulation
    for (const other of this.#runningNodes) {
      if (other === node) continue
      const control = this.#controls.get(other)!
      const before = this.#evictions.get(control)!
      try {
        const { messages } = control.evict(node)
        const given = this.#evictions.get(control)! - before
        simulation.print(`${other} gives ${node} up, and ${messages} messages`)
        if (messages !== given)
          simulation.fail('given up', `${other} says ${messages} of ${given} messages for ${node}`)
      } catch (fault) {
        if (!(fault instanceof AdminProblem)) throw fault
      }
    }
  }

  mayStart(node: NodeId): boolean {
    return !this.lost.has(node) || this.isForgotten(node)
  }

  /** Prepares the start of a node: after an eviction it joins as a new node, perhaps with its previous data directory. */
  started(node: NodeId): void {
    const { losses } = this.#simulation
    if (this.#givenUp.has(node) && !this.lost.has(node))
      this.#simulation.inspect(node, (found, store) => losses.return(found, store))
    this.lost.delete(node)
    this.evicted.delete(node)
    this.#givenUp.delete(node)
    for (const by of this.#givenUp.values()) by.delete(node)
  }

  /** Whether all running nodes have evicted the node. */
  isForgotten(node: NodeId): boolean {
    const living = this.#runningNodes.filter((other) => other !== node)
    const knows = (other: NodeId) =>
      this.#simulation
        .machine(other)
        .cluster.status()
        .some((status) => status.node === node)
    return living.length > 0 && !living.some(knows)
  }

  /** Checks that a node that reports its eviction was evicted. */
  told(node: NodeId): boolean {
    if (!this.#givenUp.has(node)) return false
    this.evicted.add(node)
    return true
  }

  /** Restarts the nodes that have learned of their eviction. Of two nodes that evicted each other, it restarts one. */
  reconcile(): void {
    const simulation = this.#simulation
    for (const node of [...this.evicted]) simulation.restart(node)
    for (const [node, by] of [...this.#givenUp])
      if (simulation.machine(node).isUp && [...by].some((other) => this.#givenUp.get(other)?.has(node)))
        simulation.restart(node)
  }

  /** Observes each copy that a process discards, and checks that all are counted. */
  watch(node: NodeId): void {
    const { losses, clients } = this.#simulation
    const { cluster, broker, store } = this.#simulation.machine(node)
    const { forwarding } = cluster
    const control = clusterControl({ cluster, clusterId: 'city', sessions: broker.sessions, left: () => {} })
    this.#controls.set(node, control)
    this.#evictions.set(control, 0)
    const handOver = broker.sessions.handOver.bind(broker.sessions)
    broker.sessions.handOver = (session, completedTo) => {
      const lsn = handOver(session, completedTo)
      // The new node had stored the session, and has lost its disk while its confirmation was in transit.
      const homes = this.#simulation.sessions.nodesOf(session.clientId, session.epoch)
      if (homes.length > 0 && homes.every((home) => this.lost.has(home))) this.#copyLost(session.clientId)
      return lsn
    }
    // A node that was down during an eviction sees a return with an empty disk.
    cluster.lostSubscribers.keep = (other, ...rest) => {
      this.hasKept ||= this.#everLost.has(other)
      return LostSubscribers.prototype.keep.call(cluster.lostSubscribers, other, ...rest)
    }
    cluster.lostSubscribers.keepPublished = (message, ...rest) => {
      const isKept = LostSubscribers.prototype.keepPublished.call(cluster.lostSubscribers, message, ...rest)
      if (isKept && this.#givenUp.size + this.#everLost.size > 0) {
        this.hasKept = true
        losses.keeps(message)
      }
      // An evicted node has restarted, and its sessions are not known yet. The message must arrive, and QoS 2 also adds a dead letter.
      this.hasKept ||= isKept && message.qos === 2 && this.#hasEvicted
      return isKept
    }
    const evict = forwarding.evict.bind(forwarding)
    forwarding.evict = (other, unknown, keeper) => {
      // Messages for a node that has left by itself may not be discarded, so they do not count as allowed losses.
      const isEvicted = cluster.membership.state(other) !== 'left'
      const held = isEvicted ? losses.givesUp(forwarding.findQueue(other), store) : 0
      if (isEvicted) {
        this.#hasEvicted = true
        this.#givenUp.set(other, (this.#givenUp.get(other) ?? new Set()).add(node))
        if (this.#givenUp.get(other)!.size === 1) this.#simulation.sessions.givesUp(other)
        losses.forgets(node, other, this.#simulation.time.seq)
        for (const client of clients) client.forgets(node, other)
      }
      // A message for a shared subscription goes to another member, here or on a third node, and must not count as discarded.
      // Vitest keeps the object of each spy, so an instance would keep its whole simulation in memory.
      const local = vi.spyOn(MessageRouter.prototype, 'deliverToGroup')
      const remote = vi.spyOn(NodeQueue.prototype, 'push')
      const read = vi.spyOn(OutgoingStream.prototype, 'find')
      const queue = forwarding.findQueue(other)
      const kept = vi.spyOn(LostSubscribers.prototype, 'keep')
      const letters = vi.spyOn(LostSubscribers.prototype, 'addDeadLetter')
      const given = evict(other, unknown, keeper)
      for (const [, message] of kept.mock.calls) losses.keeps(message)
      const orphans = [...kept.mock.calls, ...letters.mock.calls].map(([, message]) => message)
      this.hasKept ||= orphans.length > 0
      const delivered = local.mock.calls.filter((_, at) => local.mock.results[at]!.value !== undefined)
      const copies = [...delivered, ...remote.mock.calls].map(([message]) => message).concat(orphans)
      const hasSession = ({ topic }: Message): boolean =>
        forwarding.subscriptions.match(topic).deliveries.some((one) => one.subscriber === queue && one.isPersistent)
      // It does count if a session or another shared subscription loses it.
      const saved = read.mock.results
        .flatMap((result) => (result.type === 'return' && result.value ? [result.value] : []))
        .filter(({ message, options }) => {
          const needed = options.groups.length + Number(options.plain && hasSession(message))
          return needed > 0 && copies.filter((one) => one === message).length === needed
        }).length
      for (const spy of [local, remote, read, kept, letters]) spy.mockRestore()
      const evictions = this.#evictions.get(control)! + (isEvicted ? held - saved : given.messages)
      this.#evictions.set(control, evictions)
      const { evicted } = control.status()
      if (evicted !== evictions)
        this.#simulation.fail(
          'given up',
          `${node} has counted ${evicted} of ${evictions} messages, the last for ${other}`,
        )
      return given
    }
  }

  get #runningNodes(): readonly NodeId[] {
    return this.#simulation.nodes.filter((node) => this.#simulation.machine(node).isUp)
  }
}
