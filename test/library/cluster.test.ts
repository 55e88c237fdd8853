import { join } from 'node:path'
import { expect, test } from 'vitest'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { freePort, godwit, temporary } from '../support/program.ts'
import { Collected, connect, latch, start, textOf, watch } from './support.ts'

test('a subscription gets the messages and jobs of another node', { tags: ['slow'] }, async () => {
  const directory = join(temporary(), 'cluster')
  await initCluster(directory)
  const [first, second] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const queues = { jobs: { filter: 'jobs/#', node: 'a', retrySeconds: 0 } }
  const a = (await start({}, { queues, cluster: { directory, node: 'a', listen: first } })).broker
  await a.publishAsync({ topic: 't', payload: 'kept', retain: true })
  const b = (await start({}, { queues, cluster: { directory, node: 'b', listen: second, join: [first] } })).broker
  const got = await watch(b, 't')
  await got.until(1)
  const client = await connect(a)
  await client.publishAsync('t', 'new', { qos: 2 })
  expect(await got.until(2)).toEqual(['t=kept', 't=new'])

  const jobs = new Collected<string>()
  await b.subscribe('$queue/jobs', (job) => {
    jobs.add(textOf(job))
    if (jobs.items.length === 1) throw new Error('once')
  })
  await client.publishAsync('jobs/1', 'x', { qos: 1 })
  expect(await jobs.until(2)).toEqual(['jobs/1=x', 'jobs/1=x'])
  await expect.poll(async () => (await a.queues.peek('jobs')).items).toEqual([])
})

test('a drain loses no confirmed message of the program, and closes its broker', { tags: ['slow'] }, async () => {
  const directory = join(temporary(), 'cluster')
  await initCluster(directory)
  const [first, second, admin] = [await freePort(), await freePort(), await freePort()].map(
    (port) => `127.0.0.1:${port}`,
  )
  const a = (await start({}, { cluster: { directory, node: 'a', listen: first } })).broker
  const got = await watch(a, 't')
  const cluster = { directory, node: 'b', listen: second, join: [first] }
  const { broker, folder } = await start({}, { admin: { listen: admin }, cluster })
  // A new node accepts a client when it knows the subscriptions of the others.
  await watch(broker, 'ready')
  const failed = new Collected<Error>()
  broker.on('failed', ({ error }) => failed.add(error))
  const drain = godwit(['cluster', 'drain', '--data', join(folder, 'data')]).code

  const confirmed: string[] = []
  while (broker.publish({ topic: 't', payload: String(confirmed.length), qos: 1 })) {
    confirmed.push(`t=${confirmed.length}`)
    await got.until(confirmed.length)
  }
  expect([await drain, (await failed.until(1))[0]!.message]).toEqual([0, expect.stringContaining('drained')])
  expect(got.items).toEqual(confirmed)
  await expect(broker.publishAsync({ topic: 't', payload: '' })).rejects.toThrow('closed')
})

test('a drain lets a slow listener finish the messages that were acknowledged', { tags: ['slow'] }, async () => {
  const directory = join(temporary(), 'cluster')
  await initCluster(directory)
  const [first, second, admin] = [await freePort(), await freePort(), await freePort()].map(
    (port) => `127.0.0.1:${port}`,
  )
  await start({}, { cluster: { directory, node: 'a', listen: first } })
  const cluster = { directory, node: 'b', listen: second, join: [first] }
  const { broker, folder, logged } = await start({}, { admin: { listen: admin }, cluster })
  const { opened, open } = latch()
  const got = new Collected<string>()
  await broker.subscribe('t', (message) => (got.add(textOf(message)), opened))
  const client = await connect(broker)
  for (const payload of ['1', '2', '3']) await client.publishAsync('t', payload, { qos: 1 })
  client.on('close', open)
  expect(await godwit(['cluster', 'drain', '--data', join(folder, 'data')]).code).toBe(0)
  expect(got.items).toEqual(['t=1', 't=2', 't=3'])
  expect(logged.items.filter(({ filter }) => filter === 't')).toEqual([])
})
