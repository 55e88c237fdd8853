import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { AuthFiles } from '../../support/auth.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { eventually, outputNode } from '../../support/stored-outputs.ts'
import { breakingProxy, watch } from './kit.ts'

type Site = Awaited<ReturnType<typeof outputNode>>

const usual = '$SYS/broker/connection/b/state'
const urlOf = ({ node }: Site): string => node.listeners[0]!.url

/** The retained messages of these topics. */
function states({ node }: Site, topics = [usual, 's']): Record<string, string> {
  const messages = topics.flatMap((topic) => node.broker.parts.retained.get(topic) ?? [])
  return Object.fromEntries(messages.map((message) => [message.topic.name, Buffer.from(message.payload()).toString()]))
}

test('a stored bridge keeps its state while it is blocked, and loses it at its removal', async () => {
  const site = await outputNode({ connectors: { far: { to: urlOf(await outputNode({})) } } })
  await site.stored.create('b', { connector: 'far', out: ['t', usual] })
  await eventually(() => states(site)).toEqual({ [usual]: '1' })
  await site.reload({ connectors: {} })
  await eventually(() => states(site)).toEqual({ [usual]: '0' })
  await site.reload()
  await eventually(() => states(site)).toEqual({ [usual]: '1' })
  await eventually(() => site.outputs.get('b')).toMatchObject({ lagMessages: 0 })
  expect(await site.stored.remove('b')).toEqual({ unsent: 0 })
  await eventually(() => states(site)).toEqual({})
})

test.each<[string, (b: object) => object, object]>([
  ['no bridge', () => ({}), {}],
  ['no state', (b) => ({ bridges: { b: { ...b, state: 'off' } } }), {}],
  ['another topic', (b) => ({ bridges: { b: { ...b, stateTopic: 's' } } }), { s: '1' }],
  ['another name', (b) => ({ bridges: { c: { ...b, stateTopic: usual } } }), { [usual]: '1' }],
  ['another kind', () => ({ outputs: { b: { filter: 't', to: 'topic', topic: "'u'" } } }), {}],
])('a reload or restart with %s leaves no former state', { tags: ['slow'] }, async (_, change, expected) => {
  const b = { url: urlOf(await outputNode({})), out: 't' }
  const first = await outputNode({ bridges: { b } })
  await eventually(() => states(first)).toEqual({ [usual]: '1' })
  await first.reload({ bridges: {}, ...change(b) })
  await eventually(() => states(first)).toEqual(expected)
  await first.reload()
  await eventually(() => states(first)).toEqual({ [usual]: '1' })
  await first.node.close()
  const second = await outputNode(change(b), first.files)
  await eventually(() => states(second)).toEqual(expected)
})

test('in a cluster, the state stays until no node has the bridge', async () => {
  const directory = join(temporaryFolder(), 'identity')
  await initCluster(directory)
  const bridges = { b: { url: urlOf(await outputNode({})), out: 't', stateTopic: 's' } }
  const start = (node: string, seed?: string) =>
    outputNode({ bridges, cluster: { directory, node, listen: '127.0.0.1:0', ...(seed && { join: [seed] }) } })
  const a = await start('a')
  const b = await start('b', a.node.cluster!.address)
  const claims = () => [a, b].map(({ node }) => node.broker.destinations.outputNodes.nodesOf('b').length)
  await eventually(claims).toEqual([2, 2])
  await a.reload({ bridges: {} })
  await eventually(() => b.outputs.get('b')).toMatchObject({ state: 'running', node: 'b' })
  await eventually(() => [states(a), states(b)]).toEqual([{ s: '1' }, { s: '1' }])
  await b.reload({ bridges: {} })
  await eventually(() => [states(a), states(b)]).toEqual([{}, {}])
})

test.each(['disconnected', 'blocked'])('after a crash, the state of a %s bridge is 0', async (how) => {
  const first = await outputNode({ connectors: { far: { to: urlOf(await outputNode({})) } } })
  await first.stored.create('b', { connector: 'far', out: ['t'] })
  await eventually(() => states(first)).toEqual({ [usual]: '1' })
  const { store } = first.node.broker.parts
  await new Promise<void>((resolve) => store.whenDurable(store.sync(), resolve))
  const files = new AuthFiles()
  const filter = (path: string): boolean => !/(lock|\.sock)$/.test(path)
  cpSync(join(first.files.folder, 'data'), join(files.folder, 'data'), { recursive: true, filter })
  const { url: to } = await breakingProxy(0, () => 0)
  const second = await outputNode({ connectors: how === 'blocked' ? {} : { far: { to } } }, files)
  await eventually(() => states(second)).toEqual({ [usual]: '0' })
})

test.each([
  ['local', '', {}],
  ['local', 'site/', {}],
  ['both', '', { s: '0' }],
  ['both', 'site/', { s: '0' }],
])('with state %s and the prefix "%s", no 1 stays on the remote broker', async (state, prefix, expected) => {
  const remote = await outputNode({})
  const b = { url: urlOf(remote), out: '#', state, stateTopic: 's', remotePrefix: prefix || undefined }
  const there = await watch(Number(new URL(b.url).port))
  const site = await outputNode({ bridges: { b } })
  await eventually(() => there.got).toContain(`${prefix}s 1`)
  await site.reload({ bridges: {} })
  await eventually(() => states(remote, ['s', 'site/s'])).toEqual(expected)
})
