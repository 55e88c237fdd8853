import { expect, test } from 'vitest'
import { queueDefaults } from '../../../src/destinations/definition.ts'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { Deployment } from './deployment.ts'

test('a stand-in publishes delayed jobs on time, and moves neither them nor their queue beside a large queue', () => {
  const queueOf = (name: string) => [`$queue/${name}`, { ...queueDefaults, filter: name, node: 'a' }] as const
  let standIn: FleetBroker | undefined
  const site = new Deployment(['a', 'b', 'c'], {
    destinations: new Map(['archive', 'jobs'].map(queueOf)),
    keeps: { segmentBytes: 2 ** 20, checkpointBytes: 2 ** 20, cacheBytes: 2 ** 20, reserveBytes: 0 },
    withStandIn: (broker) => void (standIn = broker),
  })
  site.devices.length = 0
  site.begin()
  const publisher = site.client('a', 'publisher')
  site.publish(publisher, 'archive', Array<string>(20).fill('x'.repeat(100_000)))
  const worker = site.client('c', 'worker')
  site.subscribe(worker, '$queue/jobs')
  const dueMs = Array.from({ length: 12 }, (_, job) => {
    site.publish(publisher, `$delayed/${8 + job}/jobs`, [String(job)])
    return site.time.now() + (8 + job) * 1000
  })
  site.crash('a')
  const phases = new Set<string>()
  const lateMs = dueMs.map((ms, job) => {
    site.until(() => {
      const moving = ['jobs', 'archive'].filter((name) => standIn?.destinations.moves.has(`$queue/${name}`))
      if (site.machine('b').broker.parts.delayed.size > 0) moving.push('delayed')
      if (moving.length > 0) phases.add(moving.join(' and '))
      return worker.texts.includes(String(job))
    }, 60_000)
    return site.time.now() - ms
  })
  expect([...phases]).toEqual(['jobs', 'archive', 'delayed'])
  // A delay is rounded up to a whole second.
  expect(Math.max(...lateMs)).toBeLessThan(2000)
})
