import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster, type Node } from '../../support/cluster.ts'
import { main } from '../../support/program.ts'
import { buildRelease, hasRelease, release080 } from '../../support/releases.ts'

const fleetSize = 40
const everybody = { devices: Array.from({ length: fleetSize }, (_, at) => `pump-${at}`) }
const patient = { timeout: 30_000 }
const jobs = { running: 7, stopped: 8 }
type Device = Awaited<ReturnType<typeof connect>>

test.skipIf(!hasRelease(release080)).each([[['a']], [['a', 'b', 'c']]])(
  'a running rollout of 0.8.0 finishes after the upgrade, and a stopped one continues with remainingIn: nodes %j',
  { timeout: 300_000 },
  async (names) => {
    const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(release080) }
    const cluster = await Cluster.start(names, () => place)
    const { nodes } = cluster
    const first = nodes[0]!
    const devices = await Promise.all(
      Array.from({ length: fleetSize }, (_, at) => connect(nodes[at % nodes.length]!, at)),
    )
    const reached = (job: number): Device[] => devices.filter(({ got }) => got.includes(job))
    const expectOnAll = async (path: string, expected: object): Promise<void> => {
      for (const node of nodes) await expect.poll(() => node.ask(path), patient).toMatchObject(expected)
    }
    await expectOnAll('/v1/devices', { items: { length: fleetSize } })

    const stopped = await send(first, jobs.stopped, 1)
    await expect.poll(() => reached(jobs.stopped).length, patient).toBe(1)
    await reached(jobs.stopped)[0]!.answer(jobs.stopped, false)
    await expectOnAll(stopped, { stopped: true, statuses: { failed: 1 } })

    // Under the rule of 0.8.0, one success admits two more devices, so the upgrade finds a half-filled stage.
    const running = await send(first, jobs.running, 2)
    await expect.poll(() => reached(jobs.running).length, patient).toBe(2)
    await reached(jobs.running)[0]!.answer(jobs.running, true)
    await expectOnAll(running, { statuses: { succeeded: 1, delivered: 3 } })

    // A round trip proves that the node has the PUBACK, so no device gets the command again.
    for (const { client } of reached(jobs.running)) await client.publishAsync('ping', '', { qos: 1 })
    await Promise.all(nodes.map((node) => node.stop()))
    await expect.poll(() => devices.some(({ client }) => client.connected), patient).toBe(false)
    for (const node of nodes) node.main = main
    await Promise.all(nodes.map((node) => node.start()))
    await cluster.untilConnected()
    await expect.poll(() => devices.every(({ client }) => client.connected), patient).toBe(true)
    await expectOnAll(stopped, { stopped: true, stopAfterFailures: 1, statuses: { failed: 1, succeeded: 0 } })
    await expectOnAll(running, { stopped: false, stopAfterFailures: 2, answerWithin: 3600 })

    for (const device of devices) await device.succeedFromNow(jobs.running)
    await expectOnAll(running, { statuses: { succeeded: fleetSize } })
    expect(reached(jobs.stopped)).toHaveLength(1)

    for (const device of devices) await device.succeedFromNow(jobs.stopped)
    // 0.8.0 has stored the stop as a final result for each device, and published its events.
    await expect(first.ask(`${stopped}/resume`, 'POST', {})).rejects.toThrow('--remaining-in')
    const rest = await send(first, jobs.stopped, 1, { remainingIn: stopped.split('/').at(-1) })
    await expectOnAll(rest, { statuses: { failed: 0, succeeded: fleetSize - 1 } })
    for (const device of devices) expect(device.got.toSorted()).toEqual([jobs.running, jobs.stopped])
  },
)

/** Connects a device that returns after a restart of its node, and answers each job once. */
async function connect({ url }: Node, number: number) {
  const clientId = `pump-${number}`
  const client = await connectAsync(url, { clientId, reconnectPeriod: 200, reconnectOnConnackError: true })
  onTestFinished(() => void client.end(true))
  const got: number[] = []
  const [answered, automatic] = [new Set<number>(), new Set<number>()]
  const answer = async (job: number, ok: boolean): Promise<void> => {
    if (answered.has(job)) return
    answered.add(job)
    await client.publishAsync(`results/${clientId}/${job}`, JSON.stringify({ job, ok }), { qos: 1 })
  }
  client.on('error', () => {})
  client.on('message', (_, payload) => {
    const job = Number(payload)
    got.push(job)
    if (automatic.has(job)) void answer(job, true)
  })
  await client.subscribeAsync(`devices/${clientId}/+`, { qos: 1 })
  const succeedFromNow = async (job: number): Promise<void> => {
    automatic.add(job)
    if (got.includes(job)) await answer(job, true)
  }
  return { client, got, answer, succeedFromNow }
}

/** @returns the path of the command */
async function send(node: Node, job: number, stopAfterFailures: number, to: object = everybody): Promise<string> {
  const { id } = await node.ask<{ id: string }>('/v1/commands', 'POST', {
    to,
    topic: `devices/%c/${job}`,
    payload: String(job),
    answerTopic: `results/%c/${job}`,
    answerIf: `payload.job == ${job}`,
    succeedsIf: 'payload.ok',
    answerWithin: 3600,
    stopAfterFailures,
  })
  return `/v1/commands/${id}`
}
