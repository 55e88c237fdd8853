// @run full
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { godwit } from '../../cli/godwit.ts'
import { Cluster, Node } from '../../support/cluster.ts'
import { Load } from '../../support/load.ts'
import { freePort, temporary } from '../../support/program.ts'

async function succeeds(...words: string[]): Promise<string> {
  const { code, out, err } = await godwit(['cluster', ...words])
  expect(code, err).toBe(0)
  return out.trim()
}

test('a key rotation of three nodes under load loses no message', { tags: ['full'], timeout: 300_000 }, async () => {
  const cluster = await Cluster.start(['a', 'b'])
  const a = cluster.node('a')
  const directory = ['--cluster', a.identity!]
  const ports = { link: await freePort(), client: await freePort() }
  const c = new Node('c', a.place, ports, join(temporary(), 'c'), undefined, [], a.env)
  c.seeds = [a.linkAddress]
  const joinCommand = ['join', a.linkAddress, '--data', c.data]
  await succeeds(...joinCommand, '--node', 'c', '--join-token', await succeeds('token', ...directory))
  await cluster.add(c)

  const load = await Load.start(cluster.nodes)
  onTestFinished(() => load.kill())
  for (const step of ['prepare', 'switch', 'finish']) {
    await load.untilAcknowledged(100)
    await succeeds('rotate-key', step, ...directory)
    await cluster.untilConnected()
  }
  for (const node of cluster.nodes) {
    await load.untilAcknowledged(100)
    await node.stop()
    await node.start()
    await cluster.untilConnected()
  }
  await load.untilAcknowledged(100)
  expect(await load.findErrors()).toEqual([])
  expect(await succeeds('rotate-key', 'status', ...directory)).toBe('a\tup to date\nb\tup to date\nc\tup to date')
})
