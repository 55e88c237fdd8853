import { expect, test } from 'vitest'
import { Deployment, queue } from './deployment.ts'

/** Node c has a queue, and has just stopped. */
function pooled(): Deployment {
  const site = new Deployment(['a', 'b', 'c'], { destinations: new Map([[queue[0], { ...queue[1], node: 'c' }]]) })
  site.database.isPooled = true
  site.begin().load(5)
  site.deliver()
  site.machine('c').stop()
  return site
}

function startUntilClaim(site: Deployment, withinMs: number): void {
  const row = () => site.database.rows.get('c')!
  const { holder } = row()
  site.restart('c')
  site.until(() => row().holder !== holder && row().standIn === undefined, withinMs)
}

test.for([
  ['its claim', 5000],
  ['it has read its store', 100],
] as const)('behind a pooler, the others get the queue of a node that always crashes after %s', ([step, pauseMs]) => {
  const site = pooled()
  for (const endMs = site.time.now() + 45_000; site.time.now() < endMs; site.run(pauseMs)) {
    startUntilClaim(site, 25_000)
    if (step !== 'its claim') site.until(() => site.machine('c').isUp)
    site.crash('c')
  }
  expect(site.ready.some(({ broker }) => broker.destinations.hosted.has(queue[0]))).toBe(true)
  site.restart('c')
  site.load(2)
  site.deliver(25_000)
})

test('behind a pooler, a start does not wait after a stop or a crash, or if no other node runs', () => {
  const site = pooled()
  const ends = [
    () => {},
    () => [site.run(6000), site.crash('c')],
    () => [site.crash('a'), site.crash('b'), site.crash('c'), site.run(3500)],
  ]
  for (const end of ends) {
    end()
    expect(() => startUntilClaim(site, 1500)).not.toThrow()
  }
})
