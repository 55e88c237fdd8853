import { expect, test } from 'vitest'
import { api } from '../../src/admin/api/index.ts'
import { localCalls } from '../../src/admin/http/requests.ts'
import { startAdministered } from './administered.ts'
import { lastColumn, letterIds, publish, shell } from './destinations.ts'

test('peek and dlq ls search, and say what they could not test', async () => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  await run('streams add log --filter m/+')
  await run('queues add jobs --filter m/+ --max-messages 2 --overflow dead-letter')
  await publish(broker, 'm/1', '11', '12', '13')
  await publish(broker, 'm/2', '14')
  for (const [flags, found] of [
    ['--topic m/1 --last 2', '12,13'],
    ['--topic m/1 --last 2 --limit 1', '12'],
    ['--key m/1 --newest', '13,12,11'],
    ['--where payload>11 --from 2', '13,14'],
    ['--publisher publisher --since 1h --limit 1', '11'],
    ['--until 1h', ''],
    ['--message-id 1', ''],
    ['--user ann', ''],
  ])
    expect(lastColumn(await run(`streams peek log --payload --no-headers ${flags}`)), flags).toBe(found)
  expect(lastColumn(await run('queues peek jobs --payload -t m/2'))).toBe('PAYLOAD,14')
  expect(letterIds(await run('dlq ls --where payload==12 --publisher publisher'))).toBe('ID,1')

  await localCalls(() => broker.node.api)(api.streams.add, { name: 'log', topic: 'm/3', payload: 'text' })
  expect(await run('streams peek log --publisher other')).toContain('the publisher of at least 1 message is not known')
  expect(await run('streams peek log --where payload.n==1')).toContain('at least 5 messages could not be evaluated')
  await run('streams peek log --newest --last 1', 2)
})

test('the stream of a tenant is searched by the topics that its clients see', async () => {
  const broker = await startAdministered()
  const call = localCalls(() => broker.node.api)
  const name = 'log@north'
  await call(api.streams.set, { name })
  for (const topic of ['m/1', 'm/2']) await call(api.streams.add, { name, topic, payload: '' })
  for (const query of [{ filter: '+/2' }, { filter: '$tenant/north/m/2' }, { key: 'm/2' }, { where: 'topic == "m/2"' }])
    expect((await call(api.streams.peek, { name, ...query })).items).toMatchObject([{ offset: 1 }])
})
