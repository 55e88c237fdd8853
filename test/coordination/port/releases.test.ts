import { expect, test } from 'vitest'
import { type ChannelListener, noChannel } from '../../../src/coordination/port/channel.ts'
import { Releases } from '../../../src/coordination/port/releases.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'

test.for([
  ['has announced nothing', [], ['b']],
  ['runs an older release', [9], ['b']],
  ['runs this release', [10], []],
  ['runs a later release', [11], []],
  ['was rolled back', [10, 0], ['b']],
] as const)('olderNodes with a node that %s', ([, announced, older]) => {
  let listener: ChannelListener | undefined
  const releases = new Releases({
    channel(_kind, opened) {
      listener = opened
      return { ...noChannel, members: () => [{ node: 'b', isReachable: true, hasFeature: true }] }
    },
  })
  for (const value of announced) listener!.announced!('b', 'release', value)
  expect(releases.olderNodes()).toEqual(older)
})

test('a restarted node remembers the release of a node that is down', () => {
  const cluster = new TestCluster(['a', 'b'], { stores: 'disk' })
  cluster.run(1000)
  cluster.machine('b').crash('power')
  cluster.machine('a').crash('power')
  cluster.machine('a').start()
  cluster.run(1000)
  expect([...cluster.node('a').reachable()]).toEqual([])
  expect(cluster.machine('a').broker.parts.releases.olderNodes()).toEqual([])
})
