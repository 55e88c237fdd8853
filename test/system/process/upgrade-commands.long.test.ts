import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster, type Node } from '../../support/cluster.ts'
import { main } from '../../support/program.ts'
import { buildRelease, format12Release, hasRelease, release080 } from '../../support/releases.ts'

const sleepers = ['sleeper-1', 'sleeper-2', 'sleeper-3']
const update = {
  topic: 'devices/%c/update',
  payload: '{"job":7}',
  answerTopic: 'results/%c',
  answerIf: 'payload.job == 7',
  succeedsIf: 'payload.ok',
  stopAfterFailures: 2,
  devicesPerMinute: 6000,
}
const slow = { topic: 'devices/%c/slow', payload: 'off', devicesPerMinute: 1 }

test.skipIf(!hasRelease(format12Release))(
  'the open commands of 0.7.0 continue after the upgrade, under the rules of this release',
  { timeout: 300_000 },
  async () => {
    const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(format12Release) }
    const node = (await Cluster.start(['a'], () => place)).node('a')
    const awake = ['done', 'installing', 'silent', 'unacknowledged']
    const [done] = await Promise.all(awake.map((id) => wake(node, id, id !== 'unacknowledged')))
    for (const id of sleepers) await (await wake(node, id)).leave()
    await expect.poll(() => node.ask('/v1/devices')).toMatchObject({ items: { length: 7 } })
    const updating = await send(node, [...awake, ...sleepers], update)
    await expect.poll(() => done!.got).toEqual([update.payload])
    await done!.answer(true)
    const before = {
      done: 'answered succeeded',
      installing: 'acknowledged open',
      silent: 'acknowledged open',
      unacknowledged: 'sent open',
      ...Object.fromEntries(sleepers.map((id) => [id, 'waiting open offline'])),
    }
    await expect.poll(() => outcomesOf(node, updating)).toEqual(before)
    const switching = await send(node, sleepers, slow)

    await node.stop()
    node.main = main
    await node.start()
    expect(await node.ask(updating)).toMatchObject({ ...update, stopped: false })
    expect(await node.ask(switching)).toMatchObject(slow)
    expect(await outcomesOf(node, updating)).toEqual(before)

    // The first stage has two devices, and only one device has a result.
    const woken = await Promise.all(sleepers.map((id) => wake(node, id)))
    const [installing, silent, unacknowledged] = await Promise.all(awake.slice(1).map((id) => wake(node, id)))
    const ofSleepers = async (path: string): Promise<string[]> => {
      const outcomes = await outcomesOf(node, path)
      return sleepers.map((id) => outcomes[id]!).sort()
    }
    const held = 'waiting open rate'
    await expect.poll(() => unacknowledged!.got).toEqual([update.payload])
    await expect.poll(() => ofSleepers(switching)).toEqual(['acknowledged succeeded', held, held])
    await expect.poll(() => ofSleepers(updating)).toEqual([held, held, held])

    await installing!.answer(true)
    await expect.poll(() => ofSleepers(updating)).toEqual(['acknowledged open', 'acknowledged open', held])
    await Promise.all([silent!.answer(false), unacknowledged!.answer(false)])
    await expect.poll(() => node.ask(updating)).toMatchObject({ stopped: true })
    expect(await outcomesOf(node, updating)).toMatchObject({
      done: 'answered succeeded',
      installing: 'answered succeeded',
      silent: 'answered failed error-answer',
      unacknowledged: 'answered failed error-answer',
    })
    expect([installing!.got, silent!.got]).toEqual([[], []])
    expect(woken.flatMap(({ got }) => got).sort()).toEqual([slow.payload, update.payload, update.payload])
  },
)

test.skipIf(!hasRelease(release080))(
  'the stored rollouts of 0.8.0 continue after the upgrade, and can be paused',
  { timeout: 300_000 },
  async () => {
    const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(release080) }
    const cluster = await Cluster.start(['a', 'b'], () => ({ ...place }))
    const [a, b] = [cluster.node('a'), cluster.node('b')]
    const patient = { timeout: 30_000 }
    for (const id of sleepers) await (await wake(a, id)).leave()
    const broken = await wake(a, 'broken')
    await expect.poll(() => a.ask('/v1/devices'), patient).toMatchObject({ items: { length: 4 } })
    const rollout = { ...update, stopAfterFailures: 1 }
    const stopped = await send(a, ['broken', ...sleepers], rollout)
    await expect.poll(() => broken.got, patient).toEqual([update.payload])
    await broken.answer(false)
    const afterStop = { stopped: true, statuses: { failed: 1, 'not-sent': 3 } }
    await expect.poll(() => a.ask(stopped), patient).toMatchObject(afterStop)
    const open = await send(a, sleepers, rollout)

    await expect.poll(() => b.ask(open).catch(() => {}), patient).toBeDefined()
    await Promise.all(cluster.nodes.map((node) => node.stop()))
    for (const node of cluster.nodes) node.main = main
    await Promise.all(cluster.nodes.map((node) => node.start()))
    await cluster.untilConnected()
    const first = await wake(b, sleepers[0]!)
    await expect.poll(() => first.got, patient).toEqual([update.payload])

    expect(await a.ask(stopped)).toMatchObject({ ...afterStop, resumable: false })
    await expect(a.ask(`${stopped}/resume`, 'POST')).rejects.toThrow('--remaining-in')
    await expect.poll(() => b.ask(`${open}/pause`, 'POST').catch(() => {}), patient).toMatchObject({ paused: true })
    await first.answer(true)
    const others = await Promise.all(sleepers.slice(1).map((id) => wake(a, id)))
    await expect.poll(() => a.ask(open), patient).toMatchObject({ statuses: { succeeded: 1 }, reasons: { rate: 2 } })
    await a.ask(`${open}/resume`, 'POST')
    await expect.poll(() => others.flatMap(({ got }) => got), patient).toEqual([update.payload, update.payload])
  },
)

/** Connects a device with a clean session. */
async function wake({ url }: Node, clientId: string, acknowledges = true) {
  const client = await connectAsync(url, { clientId, reconnectPeriod: 0 })
  onTestFinished(() => void client.end(true))
  const got: string[] = []
  client.on('error', () => {}).on('message', (_, payload) => got.push(String(payload)))
  if (!acknowledges) client.handleMessage = () => {}
  await client.subscribeAsync(`devices/${clientId}/+`, { qos: 1 })
  return {
    got,
    leave: () => client.endAsync(),
    answer: (ok: boolean) => client.publishAsync(`results/${clientId}`, JSON.stringify({ job: 7, ok }), { qos: 1 }),
  }
}

/** @returns the path of the command */
async function send(node: Node, devices: readonly string[], request: object): Promise<string> {
  const { id } = await node.ask<{ id: string }>('/v1/commands', 'POST', { to: { devices }, ...request })
  return `/v1/commands/${id}`
}

/** The state, result and reason of each device. */
async function outcomesOf(node: Node, path: string): Promise<Record<string, string>> {
  const { items } = await node.ask<{ items: Record<string, string>[] }>(`${path}/devices`)
  return Object.fromEntries(
    items.map(({ id, state, result, reason }) => [id!, [state, result, reason].join(' ').trim()] as const),
  )
}
