import { join } from 'node:path'
import { expect, test } from 'vitest'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { freePort, temporary } from '../support/program.ts'
import { Collected, connect, start, textOf, watch } from './support.ts'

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
