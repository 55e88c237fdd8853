import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { RetainedAdmin } from '../../src/admin/messages/retained.ts'
import { adminServices } from '../../src/admin/services.ts'
import type { RetainedItem, RetainedSearch } from '../../src/admin/api/retained.ts'
import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'

const content = { payload: 'x', encoding: 'utf8', qos: 0 } as const

async function started(topics: readonly string[]) {
  const { node, ...broker } = await startBroker()
  const retained = new RetainedAdmin(adminServices(node.broker))
  for (const topic of topics) await retained.set(topic, undefined, content)
  const pages = async (search: RetainedSearch, limit: number, payload = false): Promise<RetainedItem[][]> => {
    const all: RetainedItem[][] = []
    let cursor: string | undefined
    do {
      const page = await retained.list(search, { limit, cursor }, payload)
      all.push(page.items)
      cursor = page.next
    } while (cursor !== undefined)
    return all
  }
  return { retained, pages, node, ...broker }
}

const long = (end: string): string => `long/${'é😀'.repeat(4000)}${end}`

describe('pages', () => {
  const topics = ['a', 'a!', 'a/b', 'a/b/c', 'b', 'ä', long('1'), long('2'), long('2/3'), 'z'].sort()
  for (const limit of [1, 2, 3, 10])
    test(`of ${limit} contain each message once, sorted by topic`, async () => {
      const { retained, pages } = await started(topics)
      expect((await pages({ filter: '#' }, limit)).flat().map(({ topic }) => topic)).toEqual(topics)
      const { total, items } = await retained.list({ filter: 'a/#' }, { limit: 1 }, false)
      expect([total, items.map(({ topic }) => topic)]).toEqual([3, ['a']])
    })

  test('end after 1 MiB of payload', async () => {
    const { retained, pages } = await started([])
    for (const topic of ['a', 'b', 'c', 'd', 'e'])
      await retained.set(topic, undefined, { ...content, payload: 'x'.repeat(600_000) })
    expect((await pages({ filter: '#' }, 1000, true)).map((items) => items.length)).toEqual([2, 2, 1])
    expect((await pages({ filter: '#' }, 1000)).map((items) => items.length)).toEqual([5])
  })

  test('a cursor that is none is refused', async () => {
    const { retained } = await started([])
    await expect(retained.list({ filter: '#' }, { limit: 1, cursor: '?' }, false)).rejects.toThrow('cursor: ')
  })
})

test('messages of a tenant have topics as its clients see them', async () => {
  const { retained, pages, node } = await started(['lamp/1'])
  await retained.set('lamp/2', 'north', content)
  expect(node.broker.retained.get('$tenant/north/lamp/2')).toBeDefined()
  const topics = async (search: RetainedSearch) => (await pages(search, 10)).flat().map(({ topic }) => topic)
  expect(await topics({ filter: '#' })).toEqual(['lamp/1'])
  expect(await topics({ filter: '#', tenant: 'north' })).toEqual(['lamp/2'])
  expect(retained.get('lamp/2', 'north', true)).toMatchObject({ topic: 'lamp/2', tenant: 'north', payload: 'x' })
  expect(() => retained.get('lamp/2', undefined, false)).toThrow('no retained message')
  expect(() => retained.get('lamp/1', 'north', false)).toThrow('no retained message')
  for (const topic of ['$SYS/a', '', 'a/#'])
    await expect(retained.set(topic, 'north', content)).rejects.toThrow('topic: ')
})

test('messages are deleted in parts, and only those that match', async () => {
  const { retained, node } = await started(['a', 'a/1', 'a/2', 'a/3', 'b'])
  const first = await retained.removeAll({ filter: 'a/#' }, { limit: 3 })
  expect(first).toMatchObject({ deleted: 3, next: expect.any(String) as string })
  expect(await retained.removeAll({ filter: 'a/#' }, { limit: 3, cursor: first.next })).toEqual({ deleted: 1 })
  expect(Array.from(node.broker.retained.all(), ({ topic }) => topic.name)).toEqual(['b'])
})

test('ages count from the last change', async () => {
  const { retained, pages, node } = await started(['old'])
  const { clock } = node.broker.parts
  const nowMs = clock.now()
  node.broker.retained.tick(nowMs - 100_000)
  await retained.set('new', undefined, content)
  node.broker.retained.tick(nowMs)
  const topics = async (search: object) =>
    (await pages({ filter: '#', ...search }, 10)).flat().map(({ topic }) => topic)
  expect(await topics({ olderSeconds: 90 })).toEqual(['old'])
  expect(await topics({ newerSeconds: 90 })).toEqual(['new'])
})

test('ages continue after each restart', async () => {
  const data = temporaryFolder()
  const first = await startBroker({ data })
  const { retained: store, clock } = first.node.broker.parts
  const admin = new RetainedAdmin(adminServices(first.node.broker))
  const setting = admin.set('old', undefined, content)
  store.tick(clock.now() - 1_000_000)
  await setting
  await admin.set('new', undefined, content)
  await first.node.close()
  for (const _ of [1, 2]) {
    const { node } = await startBroker({ data })
    expect(await topicsOf(node.broker, { olderSeconds: 900 })).toEqual(['old'])
    expect(await topicsOf(node.broker, { newerSeconds: 900 })).toEqual(['new'])
    node.broker.parts.store.retainedChanged('old')
    await node.close()
  }
})

test('a message that 0.7.0 has stored without its time never counts as new', async () => {
  const data = temporaryFolder()
  cpSync(join(import.meta.dirname, '../store/golden/format-12'), data, { recursive: true })
  for (const _ of [1, 2]) {
    const { node } = await startBroker({ data })
    const [all, dated] = [await topicsOf(node.broker, {}), await topicsOf(node.broker, { newerSeconds: 1e10 })]
    expect(dated.length).toBeLessThan(all.length)
    for (const topic of all) node.broker.parts.store.retainedChanged(topic)
    await node.close()
  }
})

test('the golden store of format 13 has the time of each message', async () => {
  const data = temporaryFolder()
  cpSync(join(import.meta.dirname, '../store/golden/format-13'), data, { recursive: true })
  const { broker } = (await startBroker({ data })).node
  const all = await topicsOf(broker, {})
  expect(all).not.toEqual([])
  expect(await topicsOf(broker, { newerSeconds: 1e10 })).toEqual(all)
})

async function topicsOf(broker: FleetBroker, search: Partial<RetainedSearch>): Promise<string[]> {
  const admin = new RetainedAdmin(adminServices(broker))
  return (await admin.list({ filter: '#', ...search }, { limit: 1000 }, false)).items.map(({ topic }) => topic)
}
