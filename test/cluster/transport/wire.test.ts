import { expect, test } from 'vitest'
import { FrameType } from '../../../src/cluster/transport/wire.ts'
import { TestCluster } from '../support/test-cluster.ts'

test.each([0x00, 0x10, 0x20, 0x30, 0x40, 0x50, 0x60, 0x70, 0x80])(
  'ignores frames of unknown types in family %i',
  (family) => {
    const cluster = new TestCluster(['a', 'b'])
    const { links } = cluster.node('a')
    const known: readonly number[] = Object.values(FrameType)
    for (let type = family; type < family + 0x10; type++) {
      if (known.includes(type)) continue
      expect(links.begin('b', type as FrameType)).toBeDefined()
      links.end()
    }
    cluster.run(1000)
    expect(cluster.node('b').links.endCounts.malformed).toBe(0)
  },
)
