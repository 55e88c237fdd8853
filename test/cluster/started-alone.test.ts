import { expect, test } from 'vitest'
import { NodeAlarms } from '../../src/admin/alarms/node.ts'
import { TestCluster } from './support/test-cluster.ts'

test.for([
  [false, [{ alarm: 'node-down', names: { node: 'a' } }]],
  [true, []],
] as const)('a member that starts without its cluster has an alarm, unless it has left: %s', ([leaves, alarms]) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.run(3000)
  if (leaves) cluster.node('b').leave()
  cluster.run(3000)
  cluster.crash('b')
  const machine = cluster.machine('b')
  machine.startAlone()
  expect([...new NodeAlarms(machine.broker.parts, undefined).problems(0, [])]).toMatchObject(alarms)
})
