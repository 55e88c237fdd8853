import { expect, test } from 'vitest'
import { channelKey } from '../../src/cluster/gossip/keys.ts'
import { release090Key } from '../../src/cluster/old-releases.ts'
import { ChannelKind } from '../../src/coordination/port/channel.ts'
import { TestCluster } from './support/test-cluster.ts'

const releasesKey = channelKey(ChannelKind.releases, '')

test.each([
  ['0.8.0', [release090Key, releasesKey], false],
  ['0.9.0', [releasesKey], true],
  ['a later release', [release090Key], true],
])('a node with the table of %s (without %j) stays linked: %s', (_, missing, isLinked) => {
  const cluster = new TestCluster(['a', 'b'])
  const hasLink = (): boolean => cluster.node('a').links.incarnationOf('b') !== 0
  cluster.run(1000)
  for (const key of missing) cluster.node('b').gossip.own.set(key, 0)
  cluster.run(20_000)
  expect(hasLink()).toBe(isLinked)

  cluster.crash('b')
  cluster.restart('b')
  cluster.run(20_000)
  expect(hasLink()).toBe(true)
})
