import { expect, onTestFinished, test, vi } from 'vitest'
import { Broker } from '../../../src/broker/broker.ts'
import { itemsPerStep } from '../../../src/base/util/steps.ts'
import { Deployment } from './deployment.ts'

const persistent = { clean: false, expirySeconds: 10_000 }

test(
  '3,000 clients of a failed node get their sessions in 7 s, although a sync takes 20 ms',
  { tags: ['full'] },
  () => {
    const networkConditions = { latencyMs: [0.5, 1], syncMs: [20, 20], spikeProbability: 0 } as const
    const site = new Deployment(['a', 'b', 'c'], { keeps: { reserveBytes: 0 }, networkConditions }).begin()
    const ids = Array.from({ length: 3000 }, (_, at) => `device-${at}`)
    const before = ids.map((id) => site.dial('a', id, persistent))
    site.run(1000)
    for (const client of before) client.subscribe(client.id, 1)
    site.run(1000)
    for (const client of before) client.disconnect()
    const backend = site.client('b', 'backend')
    for (const [at, id] of ids.entries()) {
      backend.publish(id, id, 1)
      if (at % 500 === 499) site.until(() => backend.acked.length > at)
    }

    site.destroy('a')
    const dial = (id: string, at: number) => site.dial(at % 2 === 0 ? 'b' : 'c', id, persistent)
    let clients = ids.map(dial)
    for (let second = 0; second < 7; second++) {
      site.run(1000)
      clients = clients.map((client, at) => (client.state === 'closed' ? dial(client.id, at) : client))
    }
    expect(clients.flatMap(({ texts }) => texts)).toEqual(ids)
  },
)

test('a client whose node has failed waits for the takeover, and needs no second connection', () => {
  const site = new Deployment(['a', 'b', 'c']).begin()
  site.client('a', 'meter', persistent).disconnect()
  site.run(500)
  site.crash('a', 'kill')
  site.run(500)
  const client = site.dial('b', 'meter', persistent)
  site.until(() => client.state !== 'new')
  expect(client).toMatchObject({ reason: 0, present: true })
})

test.for([true, false])('a client waits 45 s for the takeover of a stopped node (it follows: %s)', (follows) => {
  const site = new Deployment(['a', 'b', 'c'], { temporaryRefusals: 'code', limits: { connectSeconds: 120 } }).begin()
  site.client('a', 'meter', persistent).disconnect()
  site.run(500)
  site.machine('a').stop()
  if (!follows) site.database.rows.delete('a')
  site.run(500)
  const client = site.dial('b', 'meter', persistent)
  site.run(44_500)
  expect(client.state).toBe(follows ? 'connected' : 'new')
  site.run(1000)
  if (!follows) expect(client.reason).toBe(0x88)
})

test('a broker restores few sessions in each step, and a stand-in moves 600 of them in two seconds', () => {
  const site = new Deployment(['a', 'b', 'c'], { keeps: { reserveBytes: 0 } }).begin()
  const clients = Array.from({ length: 600 }, (_, at) => site.dial('a', `device-${at}`, persistent))
  site.run(1000)
  for (const client of clients) client.disconnect()
  site.run(500)
  const sizes = [0]
  vi.spyOn(Broker.prototype, 'restore').mockImplementationOnce(function (this: Broker, recovered) {
    for (const _ of this.restoreInSteps(recovered)) sizes.push(this.sessions.size)
    sizes.push(this.sessions.size)
  })
  onTestFinished(() => void vi.restoreAllMocks())

  site.crash('a', 'kill')
  site.until(() => sizes.length > 1)
  site.until(() => site.machine('b').broker.sessions.size > 10)
  site.run(2000)
  expect(Math.max(...sizes.slice(1).map((size, at) => size - sizes[at]!))).toBe(itemsPerStep)
  expect(site.machine('b').broker.sessions.size + site.machine('c').broker.sessions.size).toBeGreaterThanOrEqual(600)
})
