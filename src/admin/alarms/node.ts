import { stepTexts } from '../../clients/limits/memory.ts'
import type { NodeStatus } from '../../cluster/cluster.ts'
import { storedPeers } from '../../cluster/tables.ts'
import type { Cluster } from '../../coordination/port/cluster-port.ts'
import type { ReplicaControl } from '../routes/replica.ts'
import { isUnreachable } from '../cluster/control.ts'
import { copyAdvice } from '../cluster/copy-advice.ts'
import type { AlarmCause } from './alarm.ts'
import type { WatchedNode } from './alarms.ts'
import { Lasting } from './recent.ts'
import type { AlarmRemedy } from './remedy.ts'
import type { AdminServices } from '../services.ts'
import { plural } from '../../base/util/quantities.ts'

type NodeServices = Pick<AdminServices, 'store' | 'memory' | 'cluster'>

/** Time in which a node restarts, and in which the nodes of a cluster find each other and agree on the node of a queue. */
export const graceMs = 10_000
/** An ordinary restart has a stand-in too. Its clients are served meanwhile, so it may take longer than `graceMs`. */
const standInGraceMs = 30_000

/** Alarms for the disk, the memory, the replica and the other nodes. */
export class NodeAlarms {
  readonly #services: NodeServices
  readonly #replica: WatchedNode['replica']
  readonly #withoutLink = new Lasting(graceMs)
  readonly #unjoined = new Lasting(graceMs)
  readonly #standIns = new Lasting(standInGraceMs)

  constructor(services: NodeServices, replica: WatchedNode['replica']) {
    this.#services = services
    this.#replica = replica
  }

  *problems(nowMs: number, nodes: readonly NodeStatus[]): Generator<AlarmCause> {
    const { store, memory } = this.#services
    if (store.full && !store.replica?.refuses)
      yield {
        alarm: 'disk',
        text: 'the disk is full: messages and sessions that must be stored are rejected',
        remedy: "free up space on the data directory's volume; the broker recovers automatically",
      }
    if (memory.step > 0)
      yield {
        alarm: 'memory',
        text: stepTexts[memory.step]!,
        remedy: memory.isHeapNearer
          ? memory.remedy
          : 'raise memory.limitBytes if the machine has more; godwit metrics bytes shows what is using the memory',
      }
    if (this.#replica) yield* replicaProblems(this.#replica)
    for (const node of this.#standIns.of(this.#replica?.standIns ?? [], nowMs)) yield runningStandIn(node)
    yield* this.#nodesDown(nowMs, nodes)
    for (const { node, lost } of nodes)
      if (lost)
        yield {
          alarm: 'stand-in',
          names: { node },
          text: `node ${node} has failed and has not returned; the other nodes have taken over its data`,
          remedy: (values) =>
            `start or replace that node; if the cluster is to stay smaller: godwit cluster evict ${values.node}`,
        }
  }

  *#nodesDown(nowMs: number, nodes: readonly NodeStatus[]): Generator<AlarmCause> {
    const { cluster, store } = this.#services
    if (this.#unjoined.of(cluster.hasJoined ? [] : ['join'], nowMs).has('join')) yield unjoined(cluster)
    for (const node of cluster.alone ? storedPeers(store) : [])
      yield {
        alarm: 'node-down',
        names: { node },
        text: `this node was started without its cluster, so subscribers on node ${node} miss its messages`,
        remedy: (values) =>
          `restart it with its cluster options; to run it as a single node, first remove the others with godwit cluster evict ${values.node}`,
      }
    const unreachable = nodes.filter(isUnreachable)
    const lasting = this.#withoutLink.of(
      unreachable.map(({ node }) => node),
      nowMs,
    )
    for (const status of unreachable) if (lasting.has(status.node)) yield this.#nodeDown(status)
  }

  #nodeDown({ node, queueMessages, linkFault }: NodeStatus): AlarmCause {
    const text = `node ${node} is unreachable, with ${plural(queueMessages, 'message')} waiting for it`
    if (linkFault) {
      const { reason, remedy } = linkFault
      const why = `no link to node ${node}: ${linkFault.text}; ${plural(queueMessages, 'message')} waiting for it`
      const cause: AlarmCause = { alarm: 'node-down', names: { node }, reason, text: why, remedy }
      return { ...withWaitingDevices(cause, node, this.#services.cluster), remedy }
    }
    const copy = this.#replica?.absentCopy(node)
    if (copy !== undefined) {
      const advice = copyAdvice(node, copy)
      return { alarm: 'node-down', names: { node }, text: `${text}; ${advice.text}`, remedy: advice.remedy }
    }
    const remedy: AlarmRemedy = (values) =>
      this.#services.cluster.isIsolated
        ? `this node was started without its cluster: restart it with its cluster options; to run it as a single node: godwit cluster evict ${values.node}`
        : `start it, or check the network; if it will not come back: godwit cluster evict ${values.node}`
    const cause: AlarmCause = { alarm: 'node-down', names: { node }, text, remedy }
    return withWaitingDevices(cause, node, this.#services.cluster)
  }
}

function unjoined({ joinFaults: [fault] }: Cluster): AlarmCause {
  const effect = "so subscribers on other nodes miss this node's messages"
  if (fault) {
    const { address, reason, text, remedy } = fault
    return { alarm: 'node-down', reason, text: `no link to ${address} in cluster.join, ${effect}: ${text}`, remedy }
  }
  return {
    alarm: 'node-down',
    text: `no address in cluster.join has responded, ${effect}`,
    remedy: 'start those nodes, or check the network; if they are gone, remove their addresses and restart',
  }
}

/** Adds what waits for a node that no other one takes over. The counts are those of its last report. */
function withWaitingDevices(cause: AlarmCause, node: string, cluster: Cluster): AlarmCause {
  const { inventory, handover, isIsolated } = cluster
  const counts = new Map(inventory.announcedBy(node).map(({ kind, count }) => [kind, count]))
  const devices = handover.awaitsOwners ? counts.get('sessions') : undefined
  const wills = counts.get('wills')
  let { text, remedy } = cause
  if (devices) {
    text += `; ${plural(devices, 'device')} with a persistent session on it cannot connect without a clean start`
    if (!isIsolated)
      remedy = (values) =>
        'start it, or check the network; if its devices must connect in the meantime and can tolerate reordered and repeated ' +
        'messages, set cluster.absentOwner: fresh on the other nodes and run godwit config reload; only if it will not come ' +
        `back: godwit cluster evict ${values.node}, which discards its sessions`
  }
  if (wills) text += `; ${plural(wills, 'last will')} cannot be published until it returns`
  return { ...cause, text, remedy }
}

function* replicaProblems({ replicator }: ReplicaControl): Generator<AlarmCause> {
  const { state, lastFault = 'no answer' } = replicator.stats
  const effect = replicator.refuses
    ? 'messages and sessions that must be stored are rejected'
    : 'messages are acknowledged from the local disk only'
  const problem = (text: string, remedy: string): AlarmCause => ({ alarm: 'replica', reason: state, text, remedy })
  if (state === 'unreachable')
    yield problem(
      `the replica is unreachable (${lastFault}): ${effect}`,
      'start the database, or check the network; the broker recovers automatically',
    )
  if (state === 'copying')
    yield problem(`the replica has not caught up yet: ${effect}`, 'wait; godwit replica status shows the progress')
  if (state === 'fenced')
    yield problem('another process has taken over the replica', 'stop one of the two processes that use this replica')
}

function runningStandIn(node: string): AlarmCause {
  return {
    alarm: 'stand-in',
    names: { node },
    text: `node ${node} has failed, and this node is running its stand-in`,
    remedy:
      'start or replace that node (not with an older release); the stand-in stops automatically once it has moved all data, and the log says what it cannot move',
  }
}
