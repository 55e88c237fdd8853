import { expect, test } from 'vitest'
import type { DestinationItem } from '../../../src/admin/api/destinations.ts'
import { continueSearch, newSearch, type PeekQuery } from '../../../src/admin/web/devices/message-search.ts'

const pump = { id: 'p1', client: 'p1' }
const streams = (...names: string[]) => names.map((name) => ({ name, filter: '#' }))
const message = (offset: number): DestinationItem => ({
  offset,
  at: new Date(offset).toISOString(),
  topic: 't',
  qos: 0,
  bytes: 0,
})

test.each([
  ['z/door', 'z/+', true],
  ['z/door', 'z/door/#', true],
  ['a/+/door', 'a/1/#', true],
  ['z/door/#', 'z/+/state', true],
  ['$aws/door', '$aws/#', true],
  ['$aws/door', '#', false],
  ['z/door', 'z/+/+', false],
  ['z/door', '+', false],
  ['z/door', 'z/window', false],
])('the reports on %s can be in a stream of %s: %s', (topic, filter, isSearched) => {
  const all = [
    { name: 'one', filter },
    { name: 'list', filters: ['x', { topic: filter, match: {} }] },
    { name: 'none' },
  ]
  const { pending } = newSearch({ id: 'door', topics: [topic] }, all)
  expect(pending.map(({ name }) => name).sort()).toEqual(isSearched ? ['list', 'one'] : [])
})

test.each([
  [pump, { name: 's', publisher: 'p1', user: '' }],
  [
    { ...pump, user: 'p1' },
    { name: 's', publisher: 'p1', user: 'p1' },
  ],
  [
    { ...pump, user: 'ann', tenant: 'acme' },
    { name: 's@acme', publisher: 'p1', user: 'ann' },
  ],
  [
    { id: 'ann', user: 'ann', client: 'random' },
    { name: 's', user: 'ann' },
  ],
  [
    { id: 'door', client: 'hub', topics: ['z/door'] },
    { name: 's', filter: 'z/door' },
  ],
])('the device %j is searched with %j', (device, query) => {
  expect(newSearch(device, streams('s', 's@acme', 's@other')).pending).toEqual([{ ...query, newest: true, limit: 10 }])
})

test('a long search pauses and continues, and neither it nor a failure hides other streams', async () => {
  const search = { scanned: 100, remaining: 0, unknownPublisher: 1, unreadable: 0 }
  const peek = ({ name, cursor = '0' }: PeekQuery) => {
    if (name === 'broken') return Promise.reject(new Error('no node'))
    if (name === 'small') return Promise.resolve({ items: [message(9), message(1)], total: 2, unreachable: ['b'] })
    const page = cursor === '15' ? { items: [message(5)] } : { items: [], next: String(Number(cursor) + 1) }
    return Promise.resolve({ ...page, total: 0, search })
  }
  const paused = await continueSearch(newSearch(pump, streams('large', 'broken', 'small')), peek)
  expect(paused).toMatchObject({
    pending: [{ name: 'large', cursor: '10' }],
    messages: [{ offset: 9 }, { offset: 1 }],
    problems: ['Stream broken: no node', 'Stream small: node b is not responding.'],
  })
  expect(await continueSearch(paused, peek)).toMatchObject({
    pending: [],
    messages: [{ offset: 9 }, { offset: 5, stream: 'large' }, { offset: 1 }],
    lacksPublishers: true,
  })
})

test('a search ends at ten messages, and has a message once that two filters find', async () => {
  const items = Array.from({ length: 10 }, (_, at) => message(10 - at))
  const search = newSearch({ id: 'door', topics: ['z/door', '+/door'] }, streams('s'))
  const found = await continueSearch(search, () => Promise.resolve({ items, total: 10, next: 'more' }))
  expect(found).toMatchObject({ pending: [], messages: items })
})
