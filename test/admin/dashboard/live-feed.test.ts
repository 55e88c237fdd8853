import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { LiveFeed, maxViewers } from '../../../src/admin/dashboard/live-feed.ts'
import type { LiveSample } from '../../../src/admin/api/dashboard.ts'
import { godwit } from '../../cli/godwit.ts'
import type { TestBroker } from '../../support/broker.ts'
import { Cluster } from '../../support/cluster.ts'
import { RawClient } from '../../support/raw.ts'
import { liveEvents, openLink } from './kit.ts'

function feedOf(nodes: readonly string[]) {
  const timers = new Set<() => void>()
  const sampleOf = vi.fn((node: string) =>
    node === 'silent' ? new Promise<never>(() => {}) : Promise.resolve({ links: [] } as unknown as LiveSample),
  )
  const every = (_: number, run: () => void) => {
    timers.add(run)
    return () => timers.delete(run)
  }
  const feed = new LiveFeed({ clock: { every, wall: () => 0 }, nodes: () => nodes, sampleOf })
  const view = (isLoggedIn = () => true) => {
    const viewer = { send: vi.fn<(data: string) => void>(), end: vi.fn(), onClose: vi.fn<(run: () => void) => void>() }
    feed.add(viewer, () => Promise.resolve(isLoggedIn()))
    return viewer
  }
  const tick = async () => {
    await nextTurn()
    for (const run of timers) run()
    await nextTurn()
  }
  return { timers, sampleOf, view, tick }
}

test('samples once for all viewers, and only while there are any', async () => {
  const { timers, sampleOf, view, tick } = feedOf(['a'])
  expect(timers.size).toBe(0)
  const viewers = Array.from({ length: maxViewers }, () => view())
  expect(view().end).toHaveBeenCalled()
  await tick()
  expect(sampleOf).toHaveBeenCalledTimes(2)
  for (const { send, onClose } of viewers) {
    expect(send).toHaveBeenCalledTimes(2)
    onClose.mock.lastCall![0]()
  }
  expect(timers.size).toBe(0)
})

test('continues without a silent node, until the log-in expires', async () => {
  const { sampleOf, view, tick } = feedOf(['a', 'silent'])
  let isLoggedIn = true
  const { send, end } = view(() => isLoggedIn)
  await tick()
  await tick()
  isLoggedIn = false
  await tick()
  expect(send).toHaveBeenCalledTimes(3)
  expect(JSON.parse(send.mock.lastCall![0])).toMatchObject({ nodes: [{ node: 'a' }], unreachable: ['silent'] })
  expect(sampleOf.mock.calls.flat()).toEqual(['a', 'silent', 'a', 'a', 'a'])
  expect(end).toHaveBeenCalled()
})

test('a login link shows the traffic and topics of all nodes', { tags: ['full'], timeout: 600_000 }, async () => {
  const cluster = await Cluster.start(['a', 'b'])
  const { url, cookie } = await openLink((await godwit(['dashboard', '--data', cluster.node('a').data])).out)
  const other = await openLink((await godwit(['dashboard', '--data', cluster.node('b').data])).out)
  expect(other.cookie.split('=')[0]).not.toBe(cookie.split('=')[0])
  const connect = (node: string) =>
    RawClient.connect({ port: cluster.node(node).ports.client } as TestBroker, 4, { clientId: node, clean: false })
  const [writer, reader] = [await connect('a'), await connect('b')]
  await reader.subscribe('x/#', 1)
  await cluster.untilConsistent()
  const topics = async () => (await fetch(`${url}/v1/topics?parent=x`, { headers: { cookie } })).json()
  await topics()

  let messages = 0
  for await (const [a, b] of liveEvents(url, cookie)) {
    const stats = [a?.rates.messagesIn, a?.links[0]?.messagesOut, a?.eventLoop.utilization, b?.commits?.p99Ms]
    if (stats.every((figure = 0) => figure > 0)) break
    await writer.publish('x/y', '1', { qos: 1, messageId: ++messages }).expect('puback')
  }
  expect(await topics()).toMatchObject({ items: [{ topic: 'x/y', messages, subscribers: 1 }] })
})
