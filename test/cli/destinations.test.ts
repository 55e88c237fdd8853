import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { parsePosition } from '../../src/cli/support/destinations/position.ts'
import { createBroker } from '../../src/index.ts'
import { temporaryFolder } from '../support/broker.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'
import { lastColumn, patient, publish, received, shell, subscriber } from './destinations.ts'

test('queues creates, changes, shows, purges and deletes a queue', async () => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  expect(await run('queues add jobs --filter job/# --priorities --max-bytes 1K')).toContain('was created')
  expect(await run('queues add jobs --max-messages 3 --prefetch 5 --unset max-bytes')).toContain('was changed')
  expect(await run('queues add jobs --last-value', 2)).toContain('--last-value: cannot be combined')
  expect(await run('queues add jobs --ack-seconds soon', 2)).toContain('--ack-seconds: must be a number of seconds')
  expect(await run('queues add a/b', 2)).toContain('A name must have')
  await publish(broker, 'job/a', '1', '9', '5')
  expect(await run('queues ls')).toMatch(/^jobs\tjob\/#\t3\t\d+\t0\t0\tfull\tapi\talone\t0$/m)
  expect(lastColumn(await run('queues peek $queue/jobs --payload'))).toBe('PAYLOAD,9,5,1')

  expect(await received(await subscriber(broker, 'worker', '$queue/jobs'))).toBe('9')
  await expect.poll(() => run('queues show jobs'), patient).toContain('worker\talone\t-\t3\t5\n')
  expect(await run('queues show jobs')).not.toContain('maxBytes')
  expect(lastColumn(await run('queues peek jobs --limit 1'))).toBe('CONSUMER,worker')
  expect(await run('metrics')).toContain('godwit_source_inflight_messages\tsource=$queue/jobs\t3')
  expect(await run('why worker job/a')).toContain('stored in $queue/jobs for this client or another consumer')
  expect((await broker.run(['why', 'worker', 'other'])).out).toContain('its only subscription does not match')
  expect(await broker.node.api.call('GET', '/v1/subscriptions')).toMatchObject({ total: 1 })
  expect(await run('subs match job/a')).toMatch(/\$queue\/jobs.*online/)
  expect(await run('queue peek jobs', 4)).toContain('see godwit queues')

  expect(await run('queues purge jobs', 2)).toContain('--yes')
  expect(await run('queues purge jobs --yes')).toBe('3 messages were deleted\n')
  await run('queues rm jobs --yes')
  expect(await run('queues show jobs', 4)).toContain('there is no queue "jobs"')
})

test('streams reads, trims and replays a stream, and moves its groups', async () => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  await run('streams add log --filter log/# --max-age 7d')
  await run('streams add log --no-compress')
  expect(JSON.parse(await run('streams show log --json'))).toMatchObject({
    settings: { maxAge: '7d', compress: false },
  })
  await publish(broker, 'log/a', 'a', 'b', 'c')
  await publish(broker, 'log/b', 'd')
  expect(lastColumn(await run('streams peek log --from 2 --payload'))).toBe('PAYLOAD,c,d')
  await run('streams rewind log billing --by 1', 4)
  expect(await run('streams reset log billing --to latest')).toContain('offset 4,')
  expect(await run('streams rewind log billing --by 1')).toContain('offset 3,')
  expect(await run('streams rewind log billing --by 10m')).toContain('offset 0,')
  expect(await run('streams trim log --before 1h --yes')).toBe('0 messages were deleted\n')
  expect(await run('streams trim log --before 1 --yes')).toBe('1 message was deleted\n')
  expect(await run('streams offsets log --no-headers')).toMatch(/^billing\t[01]\t3\t0\t0\n$/)
  expect(await run('metrics')).toContain('godwit_group_lag_messages\tgroup=$share/billing/$stream/log\t3')

  const lamp = await subscriber(broker, 'lamp', 'log/b')
  expect(await run('streams replay log lamp --since 1h')).toBe('1 message was replayed to lamp\n')
  expect(await received(lamp)).toBe('d')
  expect(await run('streams replay log nobody --since 1h', 4)).toContain('no session')
  expect(await run('streams replay none lamp --since 1h', 4)).toContain('no stream')

  await subscriber(broker, 'member', '$share/audit/$stream/log')
  expect(await run('streams rm log --group audit --yes', 5)).toContain('has active members')
  expect(await run('streams offsets log --no-headers')).toMatch(/^audit.*\nbilling.*\n$/)
  await run('streams rm log --group billing --yes')
  expect(await run('streams offsets log --no-headers')).toBe('audit\t4\t0\t0\t1\n')
  expect(await run('streams rm log --yes')).toBe('stream log was deleted with 3 messages\n')
})

test.each([
  ['queue', '$queue/jobs'],
  ['stream', '$share/g/$stream/jobs'],
])('dlq replay returns a letter to its %s', async (kind, filter) => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  await run(`${kind}s add jobs --max-deliveries 1`)
  const failing = await subscriber(broker, 'failing', filter)
  await publish(broker, `$${kind}/jobs`, 'x')
  await received(failing)
  await failing.drop()
  await expect.poll(() => run('dlq ls'), patient).toContain(`too-many-attempts\t${filter}`)
  expect(await run('dlq show 0')).toMatch(/\nworker\tfailing\ndetail\tthe worker's connection was lost/)
  for (const words of ['dlq ls', `dlq ls --${kind} jobs`])
    expect(await run(words)).toMatch(/\tWORKER\tDETAIL\n.*\tfailing\tthe worker's connection/)
  expect(await run('dlq replay 0')).toBe(`message 0 was sent to $${kind}/jobs\n`)
  expect(await received(await subscriber(broker, 'worker', filter))).toBe('x')
  expect(await run('dlq ls --no-headers')).toBe('')
})

test('the library has the same operations, and their results survive a restart', async () => {
  const config = join(temporaryFolder(), 'godwit.yaml')
  writeFileSync(config, "data: data\nqueues: { jobs: { filter: 'a/#' } }")
  const options = { config, listen: 'tcp://127.0.0.1:0' }
  let broker = await createBroker(options)
  onTestFinished(() => broker.close())
  await expect(broker.queues.set('jobs')).rejects.toMatchObject({ code: 'configured' })
  await expect(broker.queues.delete('jobs')).rejects.toMatchObject({ code: 'configured' })
  for (const name of ['log', 'gone']) await broker.streams.set(name, { filter: 'a/#', maxAge: '1d' })
  for (const payload of 'abcd') broker.publish({ topic: 'a/1', payload, qos: 1 })
  await broker.streams.reset('log', 'g', 'latest')
  await broker.streams.rewind('log', 'g', { messages: 2 })
  await broker.streams.trim('log', 1)
  expect(await broker.streams.list()).toMatchObject({ total: 2, items: [{ name: 'gone' }, { name: 'log' }] })
  await broker.streams.delete('gone')
  await broker.close()

  broker = await createBroker(options)
  const { queues, streams } = broker
  const first = await streams.peek('log', { limit: 2 })
  const second = await streams.peek('log', { cursor: first.next })
  expect([first, second].map(({ items }) => items.map(({ payload }) => String(payload)).join())).toEqual(['b,c', 'd'])
  expect((await streams.offsets('log')).items).toMatchObject([{ group: 'g', offset: 2, lag: 2 }])
  expect(await streams.get('gone')).toBeUndefined()
  expect((await queues.list()).items).toMatchObject([{ name: 'jobs', origin: 'configuration' }])
  expect(await queues.purge('jobs')).toEqual({ messages: 4 })
})

test('store and backup count the messages in the segments of a stream', async () => {
  const data = temporaryFolder()
  const broker = await createBroker({ data, listen: 'tcp://127.0.0.1:0' })
  onTestFinished(() => broker.close())
  await broker.streams.set('log', { filter: 'a', compress: true })
  for (let count = 0; count < 40; count++) broker.publish({ topic: 'a', payload: 'x'.repeat(10_000), qos: 1 })
  await expect.poll(async () => (await broker.streams.get('log'))?.storedBytes, patient).toBeLessThan(300_000)
  await broker.close()
  expect((await godwit(['store', 'ls', data])).out).toContain('0 messages queued (0 B), 40 in streams and outputs')
  expect((await godwit(['store', 'verify', data])).code).toBe(0)
  const backup = await godwit(['backup', 'create', temporaryFolder(), '--data', data])
  expect((await godwit(['backup', 'verify', backup.out.trim()])).out).toMatch(
    /no damage found: 0 sessions, 0 queued messages, 40 messages in streams and outputs/,
  )
})

test('positions without a zone are in local time', () => {
  vi.setSystemTime(new Date(2030, 0, 31, 15))
  onTestFinished(() => void vi.useRealTimers())
  for (const [text, day, hour] of [
    ['14:00', 31, 14],
    ['16:00', 30, 16],
    ['2h', 31, 13],
    ['2030-01-05', 5, 0],
    ['2030-01-05 09:00', 5, 9],
  ] as const)
    expect(parsePosition(text)).toBe(new Date(2030, 0, day, hour).toISOString())
  for (const text of ['25:00', '2030-02-30', '99999999d', '-1', ''])
    expect(() => parsePosition(text)).toThrow('It must be')
})
