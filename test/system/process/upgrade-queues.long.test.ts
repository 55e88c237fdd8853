// AMQP queues in a cluster with one node of the previous release.
import amqplib, { type ConfirmChannel } from 'amqplib'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster, type Node } from '../../support/cluster.ts'
import { main } from '../../support/program.ts'
import { buildRelease, hasRelease, previousRelease } from '../../support/releases.ts'

const patient = { timeout: 30_000 }
const quorum = { 'x-queue-type': 'quorum' }
const short = { 'x-max-length': 2, 'x-overflow': 'reject-publish' }

test.skipIf(!hasRelease(previousRelease)).each([
  ['new', 'old'],
  ['old', 'new'],
])('confirmed messages survive a drain of the %s node to the %s one', { timeout: 200_000 }, async (...names) => {
  const cluster = await startCluster(names)
  const [from, to] = [cluster.node(names[0]), cluster.node(names[1])]
  const [near, far] = [await channelTo(from), await channelTo(to)]
  await near.assertQueue('jobs', { arguments: quorum })
  await near.assertQueue('short', { arguments: short })
  await cluster.untilConsistent()
  await far.assertQueue('jobs', { arguments: quorum })

  const confirmed = { jobs: [] as string[], short: [] as string[] }
  let count = 0
  const send = async (channel: ConfirmChannel, queue: keyof typeof confirmed, priority = 0): Promise<boolean> => {
    const text = `${count++}`
    const error = await new Promise((resolve) =>
      channel.sendToQueue(queue, Buffer.from(text), { persistent: true, priority }, resolve),
    )
    if (!error) confirmed[queue].push(text)
    return !error
  }
  const sendJobs = async (channel: ConfirmChannel): Promise<void> => {
    for (const priority of [0, 9, 0, 9]) expect(await send(channel, 'jobs', priority)).toBe(true)
  }
  for (const channel of [near, far]) {
    await sendJobs(channel)
    expect(await send(channel, 'short')).toBe(true)
  }
  expect(await send(near, 'short')).toBe(false)
  await cluster.untilConsistent()
  expect(await send(far, 'short')).toBe(false)
  await sendJobs(far)

  expect(await from.ask('/v1/cluster/drain', 'POST', {})).toMatchObject({ remaining: 0 })
  await sendJobs(far)
  await to.stop()
  to.main = main
  await to.start()
  const consumer = await channelTo(to)
  for (const [queue, texts] of Object.entries(confirmed)) {
    const received: string[] = []
    await consumer.consume(queue, (message) => received.push(String(message!.content)), { noAck: true })
    await expect.poll(() => received.toSorted(), patient).toEqual(texts.toSorted())
  }
})

test.skipIf(!hasRelease(previousRelease))(
  'the old node accepts further routing keys while the new one is down',
  { timeout: 200_000 },
  async () => {
    const cluster = await startCluster(['old', 'new'])
    const old = cluster.node('old')
    const channel = await channelTo(old)
    await channel.assertQueue('copies')
    await cluster.untilConsistent()
    await cluster.node('new').kill()
    const linked = async () => (await old.status()).nodes.filter(({ version }) => version > 0)
    await expect.poll(linked, patient).toMatchObject([{ node: 'old' }])
    channel.sendToQueue('missing', Buffer.from('copied'), { CC: ['copies'] })
    await channel.waitForConfirms()
    expect(await channel.get('copies')).toMatchObject({ content: Buffer.from('copied') })
  },
)

async function startCluster(names: string[]): Promise<Cluster> {
  const oldMain = await buildRelease(previousRelease)
  const placeOf = (name: string) => ({ host: '127.0.0.1', commandPrefix: [], main: name === 'old' ? oldMain : main })
  return Cluster.start(names, placeOf, ['--listen', 'amqp://127.0.0.1:0'])
}

async function channelTo({ program }: Node): Promise<ConfirmChannel> {
  const connection = await amqplib.connect(/amqp:\/\/127\.0\.0\.1:\d+/.exec(program.out.text)![0])
  // The nodes stop while their clients are connected.
  connection.on('error', () => {})
  onTestFinished(() => connection.close().catch(() => {}))
  return connection.createConfirmChannel()
}
