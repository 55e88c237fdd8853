import { expect, test } from 'vitest'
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
