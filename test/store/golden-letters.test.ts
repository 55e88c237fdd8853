import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { defaultDeadLetterPolicy } from '../../src/destinations/dead-letters.ts'
import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { machinesOf } from './golden/whole-state.ts'

// A store with the dead letter of a denied message. Format 14 has added it.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const options = { withBroker: ({ parts }: FleetBroker) => void (parts.deadLetters.policy = defaultDeadLetterPolicy) }

goldenPart('state', (to) => {
  const cluster = new TestCluster(['a'], { ...options, keeps: sizes, hooks: { authorizePublish: () => false } })
  cluster.run(3000)
  cluster.publish(cluster.client('a', 'meter', { version: 4 }), 'readings/1', ['21.5'])
  cluster.run(30_000)
  saveFolder(cluster.machine('a').disk, 'a'.charCodeAt(0), join(to, 'denied'))
})

describe.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'denied'))))('%s', (name) => {
  test('a denied message has its publisher, and is published when that is allowed', () => {
    const cluster = machinesOf([join(here, name, 'denied')], options)
    cluster.restart('a')
    cluster.run(5000)
    const { broker, process } = cluster.machine('a')
    const { deadLetters } = broker.parts
    expect(deadLetters.letter(0)).toMatchObject({ reason: 'publish-denied', publisher: { client: 'meter' } })
    const backend = cluster.client('a', 'backend')
    cluster.subscribe(backend, 'readings/#')
    process.enter(() => broker.publishing.denied.replay(0, () => {}))
    cluster.run(500)
    expect([backend.texts, deadLetters.size]).toEqual([['21.5'], 0])
  })
})
