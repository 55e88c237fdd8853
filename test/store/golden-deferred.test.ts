import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { GatewayOutput } from '../outputs/gateway-kit.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { machinesOf, nodeFolders, startAll } from './golden/whole-state.ts'

// The store of a node whose webhook has deferred messages.

const here = fileURLToPath(new URL('golden/', import.meta.url))

goldenPart('state', (to) => {
  const gateway = new GatewayOutput()
  const cluster = new TestCluster(['a'], { keeps: sizes, withBroker: gateway.attach })
  cluster.run(5000)
  gateway.defer(cluster)
  cluster.run(3000)
  saveFolder(cluster.machine('a').disk, 'a'.charCodeAt(0), join(to, 'deferred', 'a'))
})

test('a sample has deferred messages, and each sends them', () => {
  const names = readdirSync(here).filter((name) => existsSync(join(here, name, 'deferred')))
  expect(names).not.toEqual([])
  for (const name of names) {
    const gateway = new GatewayOutput()
    gateway.isDown = false
    const cluster = machinesOf(nodeFolders(join(here, name, 'deferred')), { withBroker: gateway.attach })
    startAll(cluster)
    cluster.run(10_000)
    expect(gateway.ofShard, name).toEqual(gateway.sentToShard)
  }
})
