import { expect, test } from 'vitest'
import { RunningTime } from '../../../src/cluster/membership/local-health.ts'
import { MemberListSync } from '../../../src/cluster/membership/list-sync.ts'
import { MemberRecord } from '../../../src/cluster/membership/member.ts'
import { Prober } from '../../../src/cluster/membership/prober.ts'
import { BroadcastQueue } from '../../../src/cluster/membership/broadcast-queue.ts'
import { Suspicion } from '../../../src/cluster/membership/suspicion.ts'
import { patch } from '../../sim/patch.ts'
import { MembershipSimulation, type SimNode } from './simulation.ts'

// Mutation tests of the membership protocol: each bug replaces a method at run time, and a scenario must detect it.

/** Whether all nodes are alive again after a partition. */
function recoversFromPartition(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  simulation.partition(simulation.nodes.slice(0, 1), simulation.nodes.slice(1))
  simulation.run(8000)
  simulation.heal()
  simulation.run(5000)
  return simulation.whole
}

function detectsSilentNode(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  const silent = simulation.nodes[2]!
  silent.stall(1e9)
  simulation.run(6000)
  return simulation.agree(
    silent,
    ['dead'],
    simulation.nodes.filter((node) => node !== silent),
  )
}

function restartedNodeJoins(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  simulation.nodes[2]!.kill()
  simulation.run(4000)
  simulation.nodes[2]!.restart(simulation.nodes[0]!)
  simulation.run(2000)
  return simulation.whole
}

function stoppedNodeSuspectsNoOther(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  for (let times = 0; times < 20; times++) {
    // Node 1 stops just after it has begun to suspect node 2, which was stopped briefly.
    simulation.nodes[2]!.stall(1500)
    simulation.run(1000)
    simulation.nodes[1]!.stall(20_000)
    simulation.run(25_000)
  }
  return simulation.deaths().every(({ about }) => about === 'n1')
}

/** Whether an eviction spreads from a node that had no links at that time, without an exchange of member lists. */
function evictionSpreads(): boolean {
  const simulation = new MembershipSimulation(3).start(10)
  const node = simulation.nodes[2]!
  node.kill()
  simulation.partition(simulation.nodes.slice(0, 1), simulation.nodes.slice(1))
  simulation.run(30_000)
  const undo = patch(MemberListSync.prototype, 'needsList', () => () => false)
  simulation.nodes[0]!.members.evict('n2')
  simulation.heal()
  simulation.run(10_000)
  undo()
  return simulation.agree(node, [undefined])
}

function evictedStaysAway(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  simulation.nodes[0]!.members.evict('n2')
  const before = simulation.events.length
  simulation.run(10_000)
  return !simulation.events.slice(before).some(({ what, about }) => what === 'alive' && about === 'n2')
}

/** Whether a node learns of an eviction that happened while it was partitioned. */
function learnsMissedEviction(): boolean {
  const simulation = new MembershipSimulation(3).start(5)
  const [asked, gone, away] = simulation.nodes as [SimNode, SimNode, SimNode]
  gone.kill()
  simulation.partition(
    [away],
    simulation.nodes.filter((node) => node !== away),
  )
  simulation.run(5000)
  asked.members.evict('n1')
  simulation.run(20_000)
  simulation.heal()
  simulation.run(10_000)
  return simulation.agree(gone, [undefined])
}

/** Whether two nodes without a link stay alive because a third node reaches both. */
function indirectProbesWork(): boolean {
  const simulation = new MembershipSimulation(3).start(3)
  const pair = (node: SimNode) => node.index < 2
  simulation.passes = (from, to) => !(pair(from) && pair(to))
  simulation.run(60_000)
  return !simulation.nodes[0]!.members.state('n1')?.startsWith('d') && simulation.deaths().length === 0
}

const mutants: readonly (readonly [what: string, holds: () => boolean, inject: () => () => void])[] = [
  [
    'a refutation is ignored',
    recoversFromPartition,
    () =>
      patch(
        MemberRecord.prototype,
        'compare',
        (compare) =>
          function (this: MemberRecord, claim) {
            return compare.call(this, { ...claim, refutation: this.refutation })
          },
      ),
  ],
  [
    'incarnations are not compared',
    restartedNodeJoins,
    () =>
      patch(
        MemberRecord.prototype,
        'compare',
        (compare) =>
          function (this: MemberRecord, claim) {
            return compare.call(this, { ...claim, incarnation: this.incarnation })
          },
      ),
  ],
  [
    'a suspicion never expires',
    detectsSilentNode,
    () => patch(Suspicion.prototype, 'deadlineMs', () => () => Infinity),
  ],
  [
    'the time for which a node was stopped counts',
    stoppedNodeSuspectsNoOther,
    () =>
      patch(
        RunningTime.prototype,
        'tick',
        () =>
          function (this: RunningTime, clockMs) {
            this.nowMs = clockMs
            return { late: false, checksTimeouts: true }
          },
      ),
  ],
  ['changes are not broadcast', evictionSpreads, () => patch(BroadcastQueue.prototype, 'take', () => () => [])],
  [
    'an evicted node can return like a dead one',
    evictedStaysAway,
    () =>
      patch(
        MemberRecord.prototype,
        'compare',
        (compare) =>
          function (this: MemberRecord, claim) {
            if (this.status === 'evicted' && claim.status === 'alive') return 1
            return compare.call(this, claim)
          },
      ),
  ],
  [
    'member lists that differ are not synchronized',
    learnsMissedEviction,
    () => patch(MemberListSync.prototype, 'needsList', () => () => false),
  ],
  [
    'there are no indirect probes, and suspected nodes are not notified',
    detectsOnlySilentNode,
    () => patch(Prober.prototype, 'tick', () => () => {}),
  ],
]

function detectsOnlySilentNode(): boolean {
  return detectsSilentNode() && indirectProbesWork()
}

for (const [what, holds, inject] of mutants)
  test(`detects: ${what}`, () => {
    expect(holds(), 'without the bug').toBe(true)
    const undo = inject()
    try {
      expect(holds(), 'with the bug').toBe(false)
    } finally {
      undo()
    }
  })
