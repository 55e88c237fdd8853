import { describe, expect, test } from 'vitest'
import { finish } from '../../../src/base/util/steps.ts'
import { defaultMemoryLimit, limitsWithin } from '../../../src/node/config/memory.ts'
import { defaultLimits, type Limits } from '../../../src/clients/limits/limits.ts'
import { memoryForClients, memoryForQueues } from '../../../src/sessions/memory-for-clients.ts'
import { MiB } from '../../../src/base/util/units.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'

// The sessions of a user divide its share.

/** Takes one more item. False: it is refused. */
type Take = (cluster: TestCluster, client: TestClient, name: string) => boolean

const subscribe: Take = (cluster, client, name) => {
  cluster.subscribe(client, name, 1)
  return client.granted === 1
}

const retain: Take = (cluster, client, name) => {
  const before = client.acked.length
  client.publish(name, 'x', 1, { retain: true })
  cluster.until(() => client.acked.length > before)
  return client.acked.at(-1)!.reason < 0x80
}

const totals: [string, Partial<Limits>, Take][] = [
  ['sessionBytes', { sessionBytes: 30_000 }, subscribe],
  ['retainedMessages', { retainedMessages: 100 }, retain],
  ['retainedBytes', { retainedBytes: 20_000 }, retain],
]

describe.each([false, true])('with log-ins: %s', (logIns) => {
  test.each(totals)(
    'a client cannot take the rest of %s by connecting again, or after a restart',
    (_, limits, take) => {
      const cluster = new TestCluster(['a'], { limits, logIns })
      let names = 0
      const takeAll = (id: string): number => {
        const client = cluster.client('a', id, { clean: false, expirySeconds: 999, username: 'ann' })
        let count = 0
        while (count < 500 && take(cluster, client, `t/${1000 + names++}`)) count++
        return count
      }
      expect([takeAll('culprit') > 50, takeAll('culprit')]).toEqual([true, 0])
      cluster.crash('a')
      cluster.restart('a')
      expect([takeAll('culprit'), takeAll('bystander') > 5]).toEqual([0, true])
    },
  )
})

test('a client gets its share of retained messages back when they are deleted or replaced by others', () => {
  const cluster = new TestCluster(['a'], { limits: { retainedMessages: 10 } })
  const [first, second] = [cluster.client('a', 'first'), cluster.client('a', 'second')]
  for (let at = 0; at < 10; at++) expect(retain(cluster, first, `t/${at}`)).toBe(at < 9)
  second.publish('t/0', '', 1, { retain: true })
  cluster.run(100)
  expect([retain(cluster, first, 'a'), retain(cluster, first, 'b')]).toEqual([true, false])
  for (let at = 1; at < 9; at++) retain(cluster, second, `t/${at}`)
  const uses = new Map<string, number>()
  const quota = cluster.machine('a').broker.sessions.quotas.all.find(({ key }) => key === 'limits.retainedMessages')!
  finish(quota.visitClients((key, amount) => uses.set(key, amount)))
  expect(Object.fromEntries(uses)).toEqual({ first: 1, second: 8 })
})

test.each([96, 128, 192, 256, 512, 1024, 16_384])('the totals fit into a container of %i MiB together', (mebibytes) => {
  const limitBytes = defaultMemoryLimit({ bytes: mebibytes * MiB, isGroupLimit: true })
  const { sessionBytes, retainedBytes } = limitsWithin(limitBytes, defaultLimits)
  expect(Math.min(sessionBytes!, retainedBytes!)).toBeGreaterThan(4 * MiB)
  expect(sessionBytes! + retainedBytes! + memoryForQueues(limitBytes)).toBeLessThanOrEqual(memoryForClients(limitBytes))
})
