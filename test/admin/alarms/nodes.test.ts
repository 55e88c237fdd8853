import { expect, test } from 'vitest'
import type { WatchedNode } from '../../../src/admin/alarms/alarms.ts'
import { failedDrainAlarms } from '../../../src/admin/alarms/failed-drain.ts'
import { LossAlarms } from '../../../src/admin/alarms/losses.ts'
import { NodeAlarms } from '../../../src/admin/alarms/node.ts'
import { remedyText } from '../../../src/admin/alarms/remedy.ts'
import { clusterControl } from '../../../src/admin/cluster/cluster-control.ts'
import type { ReplicaControl } from '../../../src/admin/routes/replica.ts'
import { linkFault } from '../../../src/base/util/link-fault.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Deployment } from '../../sim/replica/deployment.ts'

test('a node that is down raises the alarm only after 10 seconds', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.run(3000)
  cluster.crash('b')
  cluster.until(() => cluster.node('a').membership.state('b') === 'dead')
  const alarms = new NodeAlarms(cluster.machine('a').broker.parts, undefined)
  const counts = [0, 9999, 10_000].map((nowMs) => [...alarms.problems(nowMs, cluster.node('a').status())].length)
  expect(counts).toEqual([0, 0, 1])
})

test('an address of cluster.join that responds with a fault is not called silent', () => {
  const { parts } = new TestCluster(['a']).machine('a').broker
  const fault = linkFault('other-cluster', 'it belongs to cluster 1234')
  const cluster = { hasJoined: false, joinFaults: [{ ...fault, address: 'b:1' }] } as never
  const alarms = new NodeAlarms({ store: parts.store, memory: parts.memory, cluster }, undefined)
  expect([0, 10_000].flatMap((nowMs) => [...alarms.problems(nowMs, [])])).toMatchObject([
    { text: expect.stringMatching(/^no link to b:1 .*cluster 1234$/) as string, remedy: fault.remedy },
  ])
})

test.each(['finished', 'cancelled'])('a failed drain is an alarm until it is %s', (end) => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const alarms = () => [...failedDrainAlarms(cluster.node('a').failedDrain)].map(({ text }) => text)
  const drain = (): boolean | undefined => {
    let isDone: boolean | undefined
    cluster.machine('a').process.enter(() => cluster.node('a').drain(100, ({ done }) => (isDone = done)))
    expect(alarms()).toEqual([])
    cluster.until(() => isDone !== undefined)
    return isDone
  }
  cluster.persistentSubscriber('c', 'keeper', 't').disconnect()
  cluster.crash('c')
  cluster.until(() => cluster.node('a').membership.state('c') === 'dead')
  cluster.publish(cluster.client('a', 'publisher'), 't', ['1'])
  expect(drain()).toBe(false)
  cluster.restart('c')
  cluster.run(5000)
  expect(alarms()).toEqual([
    'this node is not accepting clients because its drain failed: 1 message for c could not be delivered',
  ])
  if (end === 'finished') expect(drain()).toBe(true)
  else {
    cluster.crash('a')
    cluster.restart('a')
    cluster.run(5000)
    cluster.client('a', 'publisher')
  }
  expect(alarms()).toEqual([])
})

test.each([
  ['wait', '; 2 devices with a persistent session on it cannot connect without a clean start'],
  ['fresh', ''],
] as const)(
  'without a replica, the alarm counts the devices and wills that wait; absentOwner: %s',
  (absentOwner, devices) => {
    const cluster = new TestCluster(['a', 'b'], { settings: { absentOwner } })
    for (const id of ['valve', 'pump']) cluster.persistentSubscriber('b', id, 't')
    cluster.persistentSubscriber('a', 'elsewhere', 't')
    cluster.client('b', 'clean', { will: { topic: 'state', payload: 'gone' } })
    cluster.run(3000)
    cluster.crash('b')
    cluster.run(3000)
    const alarms = new NodeAlarms(cluster.machine('a').broker.parts, undefined)
    const [alarm] = [0, 10_000].flatMap((nowMs) => [...alarms.problems(nowMs, cluster.node('a').status())])
    expect(alarm!.text).toBe(
      `node b is unreachable, with 0 messages waiting for it${devices}; 1 last will cannot be published until it returns`,
    )
    expect(/reordered and repeated.*absentOwner: fresh.*evict b,/.test(remedyText(alarm!.remedy, alarm!.names))).toBe(
      devices !== '',
    )
  },
)

test('a stand-in raises the alarm only when it lasts longer than a restart', () => {
  const replica = { replicator: { stats: { state: 'replicating' } } } as ReplicaControl
  const alarms = new NodeAlarms(new TestCluster(['a']).machine('a').broker.parts, replica)
  const countAt = (nowMs: number, ...standIns: string[]): number => {
    Object.assign(replica, { standIns })
    return [...alarms.problems(nowMs, [])].length
  }
  expect([countAt(0, 'b'), countAt(29_000, 'b'), countAt(30_000)]).toEqual([0, 0, 0])
  expect([countAt(40_000, 'b'), countAt(70_000, 'b'), countAt(71_000)]).toEqual([0, 1, 0])
})

test('messages that the client of a killed node gets on another node raise no alarm', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const alarms = new LossAlarms(
    { cluster: cluster.node('a') } as unknown as WatchedNode,
    cluster.machine('a').broker.parts,
  )
  cluster.subscribe(cluster.client('c', 'display'), 't', 1)
  cluster.crash('c')
  const display = cluster.client('b', 'display')
  cluster.subscribe(display, 't', 1)
  cluster.publish(cluster.client('a', 'sensor'), 't', ['1', '2'])
  cluster.run(15_000)
  expect(display.texts).toEqual(['1', '2'])
  expect(cluster.node('a').forwarding.ledger.lost.offline).toBe(2)
  expect([...alarms.problems(0)]).toEqual([])
})

/** Three nodes with a replica, of which c has left the cluster after `remove`. */
function withoutC(remove: (site: Deployment) => void): Deployment {
  const site = new Deployment(['a', 'b', 'c'], { destinations: new Map() })
  for (const machine of site.machines.values()) machine.start()
  site.run(12_000)
  remove(site)
  site.until(() => site.node('a').membership.state('c') === 'left', 90_000)
  site.run(1000)
  return site
}

function alarmsAt(site: Deployment): string[] {
  return ['a', 'b'].flatMap((name) => {
    const problems = new NodeAlarms(site.machine(name).broker.parts, undefined).problems(0, site.node(name).status())
    return Array.from(problems, ({ alarm, names }) => `${name}: ${alarm} ${names?.node}`)
  })
}

function evict(site: Deployment): void {
  const { cluster, broker, process } = site.machine('a')
  process.enter(() => clusterControl({ cluster, clusterId: '', sessions: broker.sessions, left() {} }).evict('c'))
}

/** Afterwards only the stores know of c. */
function restartAll(site: Deployment): void {
  for (const name of ['a', 'b']) site.crash(name)
  for (const name of ['a', 'b']) site.restart(name)
  site.run(12_000)
}

test.for([
  ['it returns', false, (site: Deployment) => site.boot('c')],
  ['it returns', true, (site: Deployment) => site.boot('c')],
  ['it is evicted', false, evict],
  ['it is evicted', true, evict],
] as const)('a node that was taken over is an alarm until %s; the others restart: %s', ([, restarts, end]) => {
  const site = withoutC((site) => site.destroy('c'))
  if (restarts) {
    site.run(6000)
    restartAll(site)
  }
  expect(alarmsAt(site)).toEqual(['a: stand-in c', 'b: stand-in c'])
  end(site)
  site.run(6000)
  expect(alarmsAt(site)).toEqual([])
  restartAll(site)
  expect(alarmsAt(site)).toEqual([])
})

test.for([
  ['leaves', (site: Deployment) => site.machine('c').process.enter(() => site.node('c').leave())],
  ['is killed', (site: Deployment) => site.crash('c')],
] as const)('a node that %s in its drain leaves no alarm', ([, end]) => {
  const site = withoutC((site) => {
    site.machine('c').process.enter(() => site.node('c').drain(100, () => {}))
    site.run(2000)
    end(site)
  })
  expect(alarmsAt(site)).toEqual([])
})
