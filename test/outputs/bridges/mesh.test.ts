import { cpSync } from 'node:fs'
import { expect, test } from 'vitest'
import { temporaryFolder } from '../../support/broker.ts'
import { bySize } from '../../support/size.ts'
import { eventually, numbers, partsOf, scriptedRemote, startSite, watch } from './kit.ts'

const pairs = ['01', '02', '10', '12', '20', '21']

const topologies: [key: string, links: string[]][] = [
  ['both', ['01', '02', '12']],
  ['out', pairs],
  ['in', pairs],
  ['both', pairs],
  ['out', ['01', '12', '20']],
  ['in', ['01', '12', '20']],
]

test.each(topologies.slice(0, bySize(3, Infinity)))(
  'a message arrives once at three brokers with `%s` between %j',
  async (key, links) => {
    const sites = [await startSite(), await startSite(), await startSite()]
    // Each broker has the topics under a prefix of its own.
    const own = (at: number) => links.filter((link) => Number(link[0]) === at).map((link) => Number(link[1]))
    for (const [at, site] of sites.entries()) {
      const bridge = (to: number) => ({
        url: sites[to]!.url,
        [key]: '#',
        localPrefix: `${at}/`,
        remotePrefix: `${to}/`,
      })
      await site.reload(
        undefined,
        partsOf({ bridges: Object.fromEntries(own(at).map((to) => [`b${to}`, bridge(to)])) }),
      )
    }
    for (const [at, { retained }] of sites.entries())
      for (const to of own(at)) await eventually(() => retained(`$SYS/broker/connection/b${to}/state`)).toBe('1')
    const watchers = await Promise.all(sites.map(({ port }) => watch(port)))
    const counts = () => watchers.map(({ got }) => got.length)
    // Copies on longer paths arrive during the later rounds.
    for (let round = 1; round <= 4; round++) {
      for (const [at, site] of sites.entries())
        for (const qos of [0, 1, 2] as const) site.publish(`${at}/from/${at}`, 'x', { qos, retain: round === 2 })
      await eventually(() => Math.min(...counts())).toBeGreaterThanOrEqual(9 * round)
    }
    for (const [at, site] of sites.entries())
      for (const to of own(at)) await eventually(() => site.outputs.get(`b${to}`)).toMatchObject({ lagMessages: 0 })
    expect(counts()).toEqual([36, 36, 36])
  },
)

test('after a rewind, the remote broker gets messages with an id again', async () => {
  const [remote, other, local] = [await startSite(), await scriptedRemote(), await startSite()]
  const there = await watch(remote.port)
  await local.reload(
    undefined,
    partsOf({ bridges: { b: { url: remote.url, out: 'a' }, c: { url: other.url, out: 'a' } } }),
  )
  local.publish('a', 'x')
  await local.shows({ sent: 1 })
  await local.outputs.rewind('b', 'earliest')
  await there.has(['a x', 'a x'])
})

test('an incoming message that is published again on another topic leaves', async () => {
  const remote = await startSite()
  const local = await startSite({ url: remote.url, in: 'ask', out: 'answer' })
  const [here, there] = [await watch(local.port, 'ask'), await watch(remote.port, 'answer')]
  await local.connected()
  remote.publish('ask', 'x')
  await here.has(['ask x'])
  await here.client.publishAsync('answer', 'x', { qos: 1, properties: here.packets[0]!.properties! })
  await there.has(['answer x'])
})

test('a loop that makes the topic longer ends', async () => {
  const [one, two] = [await startSite(), await startSite()]
  await one.configure({ url: two.url, out: '#', remotePrefix: 'a/' })
  await two.configure({ url: one.url, out: '#' })
  one.publish('t', 'x')
  await one.shows({ deadLetters: 1, lagMessages: 0 })
})

test('brokers from one disk image keep the messages of each other', async () => {
  const remote = await startSite()
  const bridge = (clientId: string) => ({ url: remote.url, clientId, both: 'a/#' })
  const image = await startSite(bridge('image'))
  await image.connected()
  await image.node.close()
  const clone = (clientId: string) => {
    const data = temporaryFolder()
    cpSync(image.data, data, { recursive: true })
    return startSite(bridge(clientId), { data })
  }
  const [one, two] = [await clone('one'), await clone('two')]
  for (const site of [one, two]) await site.connected()
  const seen = await watch(one.port)
  await two.outputs.pause('b')
  for (const n of numbers(3)) for (const site of [one, two]) site.publish('a/b', n)
  await one.shows({ sent: 3 })
  await two.shows({ sent: 3 })
  await seen.has([...numbers(3), ...numbers(3)].map((n) => `a/b ${n}`))
})

test('clones with the default client ID end up with a session each, also after a restart', async () => {
  const remote = await startSite()
  const bridge = { url: remote.url, both: 'a/#' }
  const image = await startSite(bridge)
  await image.connected()
  await image.node.close()
  const folders = numbers(3).map(() => temporaryFolder())
  for (const data of folders) cpSync(image.data, data, { recursive: true })
  const { sessions } = remote.node.broker.parts
  const online = () => [...sessions.values()].flatMap(({ clientId, connection }) => (connection ? clientId : [])).sort()
  const sites = await Promise.all(folders.map((data) => startSite(bridge, { data })))
  await eventually(online).toHaveLength(3)
  const ids = online()
  await Promise.all(sites.map(({ node }) => node.close()))
  await eventually(online).toEqual([])
  const [one, ...others] = await Promise.all(folders.map((data) => startSite(bridge, { data })))
  await eventually(online).toEqual(ids)
  const watchers = await Promise.all(others.map(({ port }) => watch(port)))
  await eventually(() => ids.filter((id) => sessions.get(id)!.subscriptions.size > 0)).toEqual(ids)
  one!.publish('a/b', 'x')
  for (const watcher of watchers) await watcher.has(['a/b x'])
})

test.each([0x80, 0x83, 'close'] as const)(
  'a broker that answers a user property in CONNECT with %s gets none',
  async (answer) => {
    const remote = await scriptedRemote()
    remote.connack = ({ properties }) =>
      !properties?.userProperties ? {} : answer === 'close' ? answer : { reasonCode: answer }
    const local = await startSite({ url: remote.url, out: 'a' })
    local.publish('a', 'x')
    await local.shows({ sent: 1 })
    expect(remote.of('connect').at(-1)!.protocolVersion).toBe(5)
  },
)
