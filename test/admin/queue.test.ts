import { expect, test } from 'vitest'
import type { Accepted } from '../../src/admin/api/messages.ts'
import type { AdminProblem } from '../../src/admin/http/problem.ts'
import { QueueAdmin } from '../../src/admin/sessions/queue.ts'
import { adminServices } from '../../src/admin/services.ts'
import { SessionAdmin } from '../../src/admin/sessions/sessions.ts'
import type { QueueItem, QueueSearch } from '../../src/admin/api/queue.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'

const skipInvalid = { dryRun: false, skipInvalid: false }

async function openQueue(data: string): Promise<{ broker: TestBroker; queue: QueueAdmin }> {
  const broker = await startBroker({ data })
  return {
    broker,
    queue: new QueueAdmin(
      adminServices(broker.node.broker),
      new SessionAdmin(adminServices(broker.node.broker), 'alone'),
    ),
  }
}

async function all(queue: QueueAdmin, search: Partial<QueueSearch>, payload: boolean): Promise<QueueItem[][]> {
  const pages: QueueItem[][] = []
  for (let from: number | undefined = 0; from !== undefined;) {
    const page = await queue.list({ id: 'reader' }, { from, ...search }, 1000, payload)
    pages.push(page.items)
    from = page.next
    search = { ...search, from: from ?? 0 }
  }
  return pages
}

test('a queue that is only on disk is read in pages, and purged by topic', async () => {
  const data = temporaryFolder()
  const first = await openQueue(data)
  const properties = { sessionExpiryInterval: 1000 }
  const reader = await RawClient.connect(first.broker, 5, { clientId: 'reader', clean: false, properties })
  await reader.disconnect()
  const filler = 'x'.repeat(20_000)
  const messages = Array.from({ length: 200 }, (_, at) => ({ topic: `t/${at % 2}`, payload: `${at} ${filler}` }))
  expect(await first.queue.add({ id: 'reader' }, messages, skipInvalid)).toMatchObject({ accepted: 200, refused: [] })
  await first.broker.node.close()

  const { broker, queue } = await openQueue(data)
  const pages = await all(queue, {}, true)
  expect(pages.length).toBeGreaterThan(3)
  expect(pages.flat().map(({ topic, state, payload }) => [topic, state, payload!.split(' ')[0]])).toEqual(
    messages.map(({ topic }, at) => [topic, 'queued', String(at)]),
  )
  const { parts } = broker.node.broker
  expect(pages.flat().every(({ ageSeconds }) => ageSeconds !== undefined && ageSeconds < parts.clock.now())).toBe(true)
  const options = { inflight: false, dryRun: false }
  expect(await queue.purge({ id: 'reader' }, { from: 0, filter: 't/0' }, options)).toEqual({ purged: 100, inflight: 0 })
  expect((await all(queue, {}, false)).flat().map(({ topic }) => topic)).toEqual(Array(100).fill('t/1'))
})

test('messages that the client may not receive, or that are not valid, are refused', async () => {
  const { broker, queue } = await openQueue(temporaryFolder())
  await RawClient.connect(broker, 5, { clientId: 'reader' })
  const receives = ({ name }: { name: string }) => name !== 'secret'
  broker.node.broker.sessions.get('reader')!.rights = { receives, receivesAll: () => false } as never
  const payload = '1'
  const messages = [{ topic: 'a', payload }, { topic: 'a/#', payload }, { payload }, { topic: 'b', payload: 1 }, 7]
  const adding = queue.add({ id: 'reader' }, [...messages, { topic: 'secret', payload }], skipInvalid)
  await expect(adding).rejects.toMatchObject({ status: 400 })
  const answer = await adding.catch((problem: AdminProblem) => problem.fields as Accepted)
  expect([answer.accepted, answer.refused.map(({ index }) => index)]).toEqual([0, [1, 2, 3, 4, 5]])
  expect(answer.refused.at(-1)!.reason).toBe('topic: the client is not authorized to receive "secret"')
  await expect(queue.list({ id: 'reader' }, { from: 0, filter: '$share/g/a' }, 1, false)).rejects.toThrow('filter: ')
})
