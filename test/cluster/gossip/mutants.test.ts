import { expect, test } from 'vitest'
import { Confirmations } from '../../../src/cluster/gossip/confirmations.ts'
import { AntiEntropy } from '../../../src/cluster/gossip/anti-entropy.ts'
import { GossipSender } from '../../../src/cluster/gossip/sender.ts'
import { GossipReceiver } from '../../../src/cluster/gossip/receiver.ts'
import { RemoteTables } from '../../../src/cluster/gossip/remote-tables.ts'
import { RecentChanges, GossipTable } from '../../../src/cluster/gossip/table.ts'
import { patch } from '../../sim/patch.ts'
import { Mesh } from './mesh.ts'
import { runModel } from './model.ts'

// Mutation tests of the gossip: each bug replaces a method at run time, and the model or a scenario must detect it.

const mostSeeds = 100

const models: readonly (readonly [what: string, rule: RegExp, inject: () => () => void])[] = [
  [
    'the table hash ignores removed keys',
    /snapshot was not what its hash says|tables differ|the owner had/,
    () =>
      patch(
        GossipTable.prototype,
        'set',
        (set) =>
          function (this: GossipTable, key, value) {
            const { low, high } = this
            const before = set.call(this, key, value)
            if (value === 0) Object.assign(this, { low, high })
            return before
          },
      ),
  ],
  [
    'a snapshot does not remove old keys',
    /not what its hash says|tables differ/,
    () => patch(GossipTable.prototype, 'keysOfShard', () => () => []),
  ],
  [
    'the list of recent changes is not cleared by a snapshot',
    /the owner had|was not|tables differ|reading 'length'|not confirmed|not what its hash/,
    () =>
      patch(
        RecentChanges.prototype,
        'restart',
        () =>
          function (this: RecentChanges, version) {
            this.until = version
          },
      ),
  ],
  [
    'the list of recent changes does not record that it dropped entries',
    /the owner had|tables differ|not what its hash/,
    () =>
      patch(
        RecentChanges.prototype,
        'push',
        (push) =>
          function (this: RecentChanges, key, value) {
            const { since } = this
            push.call(this, key, value)
            if (since > 0 || this.since === since) return
            this.since = since
          },
      ),
  ],
  [
    'confirmations from a broken link count for the next one',
    /tables differ|confirmed|verified/,
    () => patch(GossipSender.prototype, 'unlinked', () => () => {}),
  ],
  [
    'sent changes count as confirmed',
    /confirmed: /,
    () => patch(GossipSender.prototype, 'hasConfirmed', () => () => true),
  ],
  [
    'no change is confirmed',
    /tables differ|not confirmed/,
    () => patch(GossipReceiver.prototype, 'flush', () => () => {}),
  ],
  [
    'frames beyond the limit of a time slice are lost',
    /tables differ/,
    () => patch(GossipReceiver.prototype, 'work', () => () => false),
  ],
  [
    'missing changes are not requested',
    /tables differ/,
    () => patch(GossipReceiver.prototype, 'requestMissing', () => () => {}),
  ],
]

for (const [what, rule, inject] of models)
  test(`the model detects: ${what}`, () => {
    const undo = inject()
    let fault: unknown
    let seed = 0
    try {
      for (; seed < mostSeeds && fault === undefined; seed++)
        try {
          runModel(seed)
        } catch (thrown) {
          fault = thrown
        }
    } finally {
      undo()
    }
    expect((fault as Error | undefined)?.message, `${seed} seeds`).toMatch(rule)
    runModel(seed)
  })

/** Whether a change of the first node reaches the last one in a chain of links. */
function changeReachesLastNode(): boolean {
  const mesh = new Mesh(1).start(4).link((a, b) => b.index - a.index === 1)
  mesh.nodes[0]!.gossip.own.set('fa', 1)
  return mesh.until(() => mesh.equal, 10_000) < Infinity
}

function evictedStaysAway(): boolean {
  const mesh = new Mesh(1).start(4)
  mesh.nodes[0]!.gossip.own.set('fa', 1)
  mesh.run(2000)
  mesh.nodes[0]!.stop()
  // The last node is not told about the eviction.
  for (const { gossip } of mesh.nodes.slice(1, 3)) gossip.forget('n0')
  mesh.run(5000)
  return mesh.nodes.slice(1, 3).every(({ gossip }) => gossip.replica('n0') === undefined)
}

/** Whether a node can restart with an incarnation that it used before. */
function restartsWithOldIncarnation(): boolean {
  const mesh = new Mesh(1).start(3)
  const [node] = mesh.nodes
  for (let key = 0; key < 5; key++) node!.gossip.own.set(`f${key}`, 1)
  mesh.run(1000)
  node!.stop()
  node!.start(1)
  node!.gossip.own.set('fx', 1)
  mesh.link(() => true)
  return mesh.until(() => mesh.equal, 5000) < Infinity
}

/** Whether a caller is notified at the confirmation instead of at the timeout. */
function notifiesAtConfirmation(): boolean {
  const mesh = new Mesh(1).start(2).run(1000)
  const fromMs = mesh.agenda.nowMs
  let atMs = Infinity
  mesh.nodes[0]!.gossip.own.set('fa', 1)
  mesh.nodes[0]!.gossip.whenConfirmed(['n1'], 250, () => (atMs = mesh.agenda.nowMs))
  mesh.run(1000)
  return atMs - fromMs < 20
}

const scenarios: readonly (readonly [what: string, holds: () => boolean, inject: () => () => void])[] = [
  ['no digests are sent', changeReachesLastNode, () => patch(AntiEntropy.prototype, 'tick', () => () => {})],
  [
    'the hash of all tables does not change',
    changeReachesLastNode,
    () => patch(RemoteTables.prototype, 'changed', () => () => {}),
  ],
  [
    'an evicted node is accepted again',
    evictedStaysAway,
    () => patch(GossipReceiver.prototype, 'isEvicted', () => () => false),
  ],
  [
    'a node keeps an incarnation that it used before',
    restartsWithOldIncarnation,
    () => patch(GossipReceiver.prototype, 'raiseIncarnation', () => () => {}),
  ],
  [
    'confirmations do not wake waiting callers',
    notifiesAtConfirmation,
    () => patch(Confirmations.prototype, 'check', () => () => {}),
  ],
]

for (const [what, holds, inject] of scenarios)
  test(`a scenario detects: ${what}`, () => {
    expect(holds(), 'without the bug').toBe(true)
    const undo = inject()
    try {
      expect(holds(), 'with the bug').toBe(false)
    } finally {
      undo()
    }
  })
